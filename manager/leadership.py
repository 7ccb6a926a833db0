"""What exists only on the leading manager: the controller, the dispatcher, the control service, as one scope.

Winning the election makes it, losing the lead cancels it whole: nothing of it survives, since all that it
knows is in the store.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from manager.allocator import Allocator, check_network
from manager.control.auth.authorization import Guard
from manager.control.service import Control, ManagerInfo
from manager.control.stacks import Builder
from manager.controller import Controller
from manager.dispatcher.assignments import Tracker
from manager.dispatcher.broker import LogBroker
from manager.dispatcher.machines import SilentMachines
from manager.dispatcher.records import still_down
from manager.dispatcher.service import Dispatcher
from manager.gc_tuning import Garbage
from manager.keys import trust
from manager.keys.ca import Authority, CAService
from manager.keys.sealer import Sealer
from manager.leader_proxy import LeaderProxy
from manager.orchestrator import Meter, reconcilers
from manager.planner import Transaction
from manager.raft.liveness import answering
from manager.raft.membership import Membership
from manager.raft.role_manager import Resign, RoleManager
from manager.scheduler.scheduler import Scheduler
from manager.state import Changed, State, View
from manager.store import Change, Deposed, Fence, Leadership, Listing, Put, StaleWrite, Store
from manager.volumes.backups import BackupScheduler
from manager.volumes.copy import Locks
from manager.volumes.mover import VolumeMover
from manager.volumes.replicator import VolumeReplicator
from pyswarm.clock import Clock, IdSource
from pyswarm.errors import Unavailable
from pyswarm.host.spans import timed
from pyswarm.objects import KINDS, Kind, ManagerStatus, Node, Object, kind_of

log = logging.getLogger(__name__)

LEASE = 3.0
"""Seconds that the lead outlasts silence, at least: for a manager that is held up on a busy machine. One that is gone
loses it sooner (`manager.raft.liveness`)."""
LONE_LEASE = 30.0
"""The same while there is no other manager that could take over: a sign of life costs an idle machine more than all
else that a manager does."""


@dataclass(frozen=True, slots=True)
class LeaderContext:
    """What the process lends to its times of leading."""

    store: Store
    sealer: Sealer
    authority: Authority
    clock: Clock
    ids: IdSource
    info: ManagerInfo
    excluded_subnets: Sequence[str]
    """Subnets of the machine that networks must not take."""
    proxies: Mapping[str, LeaderProxy]
    """By the name of their service."""
    membership: Membership
    """The managers' Raft group."""
    docker_socket: Path
    """This manager's own, for Docker's clients."""
    may_resign: bool = True
    """Whether this manager leaves the lead to another one when it is to be taken out of the group itself."""
    publish: Callable[[int], None] = lambda revision: None
    """See `Controller`."""


class ControllerStore:
    """The part of a store that the CA needs, through the leader's controller: the only writer stays one."""

    def __init__(self, controller: Controller) -> None:
        self._controller = controller

    async def list(self, kind: Kind | None = None) -> Listing:
        def read(view: View) -> Listing:
            found = view.objects() if kind is None else view.all(KINDS[kind])
            return Listing(tuple(found), self._controller.state.revision)

        return await self._controller.read(read)

    async def get(self, kind: Kind, id: str) -> Object | None:
        return await self._controller.read(lambda view: view.get(kind, id))

    async def commit(self, changes: Sequence[Change], fence: Fence | None = None) -> int:
        def write(tx: Transaction) -> None:
            for change in changes:
                current = tx.view.get(kind_of(change.obj), change.obj.id)
                if (current.meta.version if current is not None else 0) != change.obj.meta.version:
                    raise StaleWrite(f"{kind_of(change.obj)} {change.obj.id} was changed meanwhile")
                if isinstance(change, Put):
                    tx.put(change.obj)
                else:
                    tx.delete(change.obj)

        await self._controller.submit(write)
        return self._controller.state.revision


async def lead(context: LeaderContext, leadership: Leadership) -> bool:
    """Lead until the lead is lost; or given up, so that another manager takes this one out of Raft: then True.
    Raises what made leading impossible."""
    resigned = False
    meter = Meter()
    deciding = (
        *(timed(each, {"plan": "orchestration"}) for each in reconcilers(meter)),
        timed(Allocator(context.excluded_subnets), {"plan": "allocation"}),
        timed(Scheduler(), {"plan": "scheduling"}),
    )
    store = timed(context.store, {"commit": "store"})
    controller = Controller(
        store,
        State(context.ids),
        deciding,
        context.clock,
        leadership.fence,
        leadership.confirm,
        still_down,
        leadership.one_member,
        context.publish,
    )
    broker = LogBroker(context.ids)
    tracker = timed(Tracker(), {"collect": "assignments", "changed": "assignments"})
    info = _info_of_leader(context.info, controller)
    dispatcher = Dispatcher(
        controller,
        tracker,
        broker,
        context.clock,
        context.ids,
        info.managers,
        context.sealer.open,
        answering,
        context.docker_socket,
    )
    meter.stats = dispatcher.stats
    check = partial(check_network, exclude=context.excluded_subnets)
    builder = Builder(check, context.sealer.seal, context.sealer.open)
    control = Control(controller, dispatcher, broker, builder, context.clock, info)
    ca = CAService(ControllerStore(controller), context.authority, context.clock, info.managers)
    roles = _role_manager(context, controller, leadership)
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(controller.run())
            await controller.loaded.wait()
            garbage = Garbage()
            garbage.start()
            controller.observe(garbage.observe)
            await controller.submit(lambda tx: _announce(tx, context.info.node_id))
            group.create_task(dispatcher.watch_heartbeats())
            group.create_task(SilentMachines(controller, answering).run())
            locks = Locks(asyncio.Lock)
            for part in (VolumeMover, VolumeReplicator, BackupScheduler):
                group.create_task(
                    part(controller, broker, context.clock, context.ids, locks, context.sealer.open).run()
                )
            group.create_task(roles.run())
            controller.observe(lambda revision, changes: _roles_noticed(roles, changes))
            guard = Guard(control, controller, context.clock)
            for name, handler in {
                "Dispatcher": dispatcher,
                "Control": guard,
                "CA": ca,
                "Raft": roles,
            }.items():
                context.proxies[name].leader_is_self(handler)
            log.info("this manager leads")
            await leadership.lost()
            raise Deposed("the lease on the lead ran out")
    except* Unavailable as group:  # Deposed, or a store that has not answered a write
        log.warning("this manager leads no more: %s", group.exceptions[0])
    except* Resign:
        log.info("this manager gives up the lead: its node is not to be a manager any more")
        resigned = True
    finally:
        for proxy in context.proxies.values():
            proxy.resigned()
    return resigned


def _info_of_leader(info: ManagerInfo, controller: Controller) -> ManagerInfo:
    """With the addresses of all managers, the leader's own before the others."""
    own = info.managers()[0], info.join_addresses()[0]

    def addresses(choose: Callable[[ManagerStatus], str], first: str) -> Sequence[str]:
        found = sorted(
            (status.reachability == "unreachable", node.id, choose(status))
            for node in controller.state.view.nodes()
            if (status := node.manager_status) is not None and node.spec.role == "manager"
        )
        return tuple(dict.fromkeys((first, *(address for _, _, address in found if address))))

    return replace(
        info,
        managers=lambda: addresses(lambda status: status.api, own[0]),
        join_addresses=lambda: addresses(lambda status: status.addr, own[1]),
    )


def _role_manager(context: LeaderContext, controller: Controller, leadership: Leadership) -> RoleManager:
    """Who keeps Raft's members those that the nodes' records ask for, and the records true."""

    async def nodes() -> Sequence[Node]:
        return await controller.read(lambda view: list(view.nodes()))

    async def write(changed: Sequence[Node]) -> None:
        await controller.submit(lambda tx: _note_members(tx, changed))

    async def alone(only: bool) -> None:
        await leadership.outlast(LONE_LEASE if only else LEASE)

    own = context.info.node_id if context.may_resign else ""
    return RoleManager(
        context.membership, nodes, write, lambda: context.sealer.keys, context.clock, own=own, alone=alone
    )


def _roles_noticed(roles: RoleManager, changes: Sequence[Changed]) -> None:
    """Tell of nodes that came, went, or are to have another role."""

    def role(obj: Object | None) -> str:
        return obj.spec.role if isinstance(obj, Node) else ""

    if any(role(changed.before) != role(changed.after) for changed in changes):
        roles.noticed()


def _note_members(tx: Transaction, changed: Sequence[Node]) -> None:
    """Write what is known of the managers' health; who is a member no more loses the right to be one."""
    for seen in changed:
        node = tx.view.get(Node, seen.id)
        if node is None or node.spec.role != seen.spec.role:
            continue
        if node.manager_status is not None and seen.manager_status is None and tx.view.cluster is not None:
            tx.put(trust.revoked(tx.view.cluster, node, tx.now))
            node = replace(node, **trust.NO_CERTIFICATE)
        tx.put(
            replace(node, manager_status=_merged(node.manager_status, seen.manager_status), role=seen.role)
        )


def _merged(now: ManagerStatus | None, seen: ManagerStatus | None) -> ManagerStatus | None:
    """The health that was seen, with the rest as it is now."""
    if now is None or seen is None:
        return seen
    return replace(
        now,
        addr=seen.addr or now.addr,
        api=seen.api or now.api,
        raft_id=seen.raft_id,
        etcd_version=seen.etcd_version,
        reachability=seen.reachability,
    )


def _announce(tx: Transaction, node_id: str) -> None:
    """Write down who leads, for `node ls`."""
    for node in list(tx.view.nodes()):
        status = node.manager_status
        if status is not None and status.leader != (node.id == node_id):
            tx.put(replace(node, manager_status=replace(status, leader=node.id == node_id)))
