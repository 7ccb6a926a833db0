"""Runs the parts that exist only on the leader: the controller, and the workers and services of `manager.leader`.

They are created after winning the election and all cancelled when leadership is lost. Nothing needs to survive, because
all their state is in the store."""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from manager.control.authorization import Authorizer
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.planner import Transaction
from manager.core.state import Changed, State, View
from manager.dispatcher.records import shift_down_times
from manager.dispatcher.reports import LatestReports
from manager.keys import trust
from manager.keys.ca import Authority, CAService
from manager.keys.sealer import Sealer
from manager.leader import api
from manager.leader.gc_tuning import GcTuner
from manager.leader.leader_proxy import LeaderProxy
from manager.leader.parts import LeaderParts, all_reconcilers
from manager.leader.reconcilers import Meter
from manager.leader.workers import workers
from manager.migrations import migrate
from manager.networks.allocator import check_network
from manager.notifications.watcher import report_manager_return
from manager.raft.liveness import responding_hosts
from manager.raft.membership import Membership
from manager.raft.role_manager import Resign, RoleManager
from manager.store import Change, Deposed, Fence, Leadership, Listing, Put, Records, StaleWrite, Store
from manager.store.schema import check_joining_manager
from pyswarm.errors import Unavailable
from pyswarm.host.spans import timed
from pyswarm.objects import KINDS, Kind, ManagerStatus, Node, Object, kind_of
from pyswarm.plumbing.clock import Clock, IdSource

log = logging.getLogger(__name__)

LEASE = 3.0
"""The minimum duration, in seconds, of the leadership lease, which lets a leader on a busy machine stall without being
replaced. If the leader's process or machine is found to be dead, it is replaced without waiting for the lease to expire
(`manager.raft.liveness`)."""
SINGLE_MANAGER_LEASE = 30.0
"""The duration of the leadership lease while the cluster has only one manager. It is longer than usual, because
renewing the lease is the largest cost of an idle manager."""


@dataclass(frozen=True, slots=True)
class LeaderContext:
    """The objects and settings that a manager needs whenever it acts as the leader. They belong to the manager process,
    and outlive changes of leadership."""

    store: Store
    sealer: Sealer
    authority: Authority
    clock: Clock
    ids: IdSource
    info: ManagerInfo
    excluded_subnets: Sequence[str]
    """The machine's subnets, which networks must not use."""
    proxies: Mapping[str, LeaderProxy]
    """The `LeaderProxy` of each gRPC service, by service name."""
    membership: Membership
    """The managers' Raft group."""
    docker_socket: Path
    """This manager's socket for Docker clients."""
    may_resign: bool = True
    """Whether this manager hands leadership to another manager when it is itself being demoted or removed."""
    publish: Callable[[int], None] = lambda revision: None
    """Receives the store revision up to which reads can be answered from memory (see `Controller`)."""
    writers: Mapping[str, Callable[[Records], Coroutine[None, None, None]]] = field(default_factory=dict)
    """Tasks of the manager process that write to the store, by name. They run while it leads."""
    is_upgrading: bool = False
    """Whether `pyswarm upgrade` is at work on this node, which explains the manager's restart."""


class ControllerStore:
    """Gives the certificate authority and `LeaderContext.writers` access to the store. All operations go through the
    leader's controller, because only the controller may write to the store."""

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
                    raise StaleWrite(
                        f"{kind_of(change.obj)} {change.obj.id} was changed meanwhile by another request"
                    )
                if isinstance(change, Put):
                    tx.put(change.obj)
                else:
                    tx.delete(change.obj)

        await self._controller.submit(write)
        return self._controller.state.revision


async def lead(context: LeaderContext, leadership: Leadership) -> bool:
    """Act as the leader until leadership is lost. Returns True if this manager gave up leadership because it is being
    demoted; the next leader then removes it from the Raft group. Raises any error that made leading impossible."""
    resigned = False
    reports = LatestReports()
    store = timed(context.store, {"commit": "store"})
    controller = Controller(
        store,
        State(context.ids),
        all_reconcilers(Meter(reports.stats), reports.proxies, context.excluded_subnets, reports.addresses),
        context.clock,
        leadership.fence,
        leadership.confirm,
        shift_down_times,
        leadership.one_member,
        context.publish,
    )
    info = _info_of_leader(context.info, controller)
    check = partial(check_network, exclude=context.excluded_subnets)
    parts = LeaderParts(
        controller,
        reports,
        ObjectFactory(check, context.sealer.seal, context.sealer.open),
        info,
        context.clock,
        context.ids,
        probe_hosts=responding_hosts,
        docker_socket=context.docker_socket,
    )
    records = ControllerStore(controller)
    roles = _role_manager(context, controller, leadership)
    services = {
        "Dispatcher": api.dispatcher_handlers(parts),
        "Control": Authorizer(api.control_handlers(parts), controller, context.clock, parts.withholding),
        "CA": api.ca_handlers(CAService(records, context.authority, context.clock, info.managers)),
        "Raft": api.raft_handlers(roles),
    }
    writers = {name: partial(write, records) for name, write in context.writers.items()}
    try:
        await migrate(store, leadership.fence, context.sealer, context.clock.now())
        async with asyncio.TaskGroup() as group:
            group.create_task(controller.run())
            await controller.loaded.wait()
            garbage = GcTuner()
            garbage.start()
            controller.observe(garbage.observe)
            if not context.is_upgrading:
                await controller.submit(lambda tx: report_manager_return(tx, context.info.node_id))
            predecessor_id = await controller.submit(lambda tx: _announce(tx, context.info.node_id))
            for name, worker in workers(parts, writers, predecessor_id).items():
                group.create_task(worker(), name=name)
            group.create_task(roles.run())
            controller.observe(lambda revision, changes: _notify_role_changes(roles, changes))
            for name, servicer in services.items():
                context.proxies[name].leader_is_self(servicer)
            log.info("this manager is now the leader")
            await leadership.lost()
            raise Deposed("the leadership lease expired, or another manager evicted this one")
    except* Unavailable as group:  # Deposed, or a write to the store timed out
        log.warning("this manager is no longer the leader: %s", group.exceptions[0])
    except* Resign:
        log.info("this manager is giving up leadership, because its node is being demoted")
        resigned = True
    finally:
        for proxy in context.proxies.values():
            proxy.resigned()
    return resigned


def _info_of_leader(info: ManagerInfo, controller: Controller) -> ManagerInfo:
    """Return `info` with the addresses of all managers, the leader's first."""
    own_addresses = info.managers()[0], info.join_addresses()[0]

    def addresses(choose: Callable[[ManagerStatus], str], first: str) -> Sequence[str]:
        found = sorted(
            (status.reachability == "unreachable", node.id, choose(status))
            for node in controller.state.view.nodes()
            if (status := node.manager_status) is not None and node.spec.role == "manager"
        )
        return tuple(dict.fromkeys((first, *(address for _, _, address in found if address))))

    return replace(
        info,
        managers=lambda: addresses(lambda status: status.api, own_addresses[0]),
        join_addresses=lambda: addresses(lambda status: status.addr, own_addresses[1]),
    )


def _role_manager(context: LeaderContext, controller: Controller, leadership: Leadership) -> RoleManager:
    """Create the RoleManager, which keeps Raft membership in line with the node records and updates their manager
    status."""

    async def nodes() -> Sequence[Node]:
        return await controller.read(lambda view: list(view.nodes()))

    async def write(changed: Sequence[Node]) -> None:
        await controller.submit(lambda tx: _note_members(tx, changed))

    async def set_single_manager(only: bool) -> None:
        await leadership.set_lease_ttl(SINGLE_MANAGER_LEASE if only else LEASE)

    own_node_id = context.info.node_id if context.may_resign else ""
    return RoleManager(
        context.membership,
        nodes,
        write,
        lambda: context.sealer.keys,
        context.clock,
        own_node_id=own_node_id,
        on_single_manager=set_single_manager,
        admit=lambda schema: check_joining_manager(controller.state.view.cluster, schema),
    )


def _notify_role_changes(roles: RoleManager, changes: Sequence[Changed]) -> None:
    """Notify the RoleManager of nodes that were added, removed or given another role."""

    def role(obj: Object | None) -> str:
        return obj.spec.role if isinstance(obj, Node) else ""

    if any(role(changed.before) != role(changed.after) for changed in changes):
        roles.check_soon()


def _note_members(tx: Transaction, changed: Sequence[Node]) -> None:
    """Update node records after the Raft membership or a manager's health has changed. `changed` holds the affected
    nodes with their newly observed status. A node that has left the Raft group has its certificate revoked."""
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


def _merged(current: ManagerStatus | None, observed: ManagerStatus | None) -> ManagerStatus | None:
    """Return a node's stored manager status (`current`), updated with the newly `observed` addresses, Raft id, etcd
    version and reachability. If either is None, return `observed`."""
    if current is None or observed is None:
        return observed
    return replace(
        current,
        addr=observed.addr or current.addr,
        raft_addr=observed.raft_addr,
        api=observed.api or current.api,
        raft_id=observed.raft_id,
        etcd_version=observed.etcd_version,
        reachability=observed.reachability,
    )


def _announce(tx: Transaction, node_id: str) -> str | None:
    """Record which manager is the leader, for `node ls`. Returns the previous leader's node, if it is another one."""
    predecessor_id = None
    for node in list(tx.view.nodes()):
        status = node.manager_status
        if status is not None and status.leader != (node.id == node_id):
            tx.put(replace(node, manager_status=replace(status, leader=node.id == node_id)))
            if status.leader:
                predecessor_id = node.id
    return predecessor_id
