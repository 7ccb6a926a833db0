"""`pyswarm leave`: takes a node out of its cluster and removes the cluster's state from the machine. This is also the
first step to uninstall pyswarm.

A worker stops its containers and notifies a manager, so that it is marked Down immediately. A manager leaves only with
--force. It first demotes itself, which removes its Raft member and leaves the others a healthy quorum. If that is
impossible, because it is the last manager or the others lack a quorum, it leaves anyway and reports what remains to be
cleaned up.
"""

import asyncio
import contextlib
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from cli.interrupts import started_work
from cli.machine.volume_guard import POLL_INTERVAL, check_volumes
from cli.output.drain import show_drain
from cli.output.status_line import StatusLine
from manager.raft.addresses import voters
from node_admin.teardown import delete_state, forget, take_down
from pyswarm.api import Empty, methods
from pyswarm.api.methods import Unary
from pyswarm.client import Client
from pyswarm.errors import Conflict, Fatal, Locked, NotFound, PyswarmError, Removed, Unavailable, Unconfirmed
from pyswarm.host import clones, nodeconfig, presence, tmpfs
from pyswarm.host.daemons import choose_service_manager, stop, wait_until
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Node
from pyswarm.operations.dns_withdrawal import wait_until_withdrawn
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.nodes.held_images import name_images
from pyswarm.rules.volumes.kept_data import INFIX
from pyswarm.transport.leader_search import LeaderSearch
from pyswarm.transport.rpc import TLS, Stub, channel
lazy from node_admin.state_backups import set_aside
lazy from node_agent.images.store.image_store import ImageStore
lazy from node_agent.volumes.copies import COPIED
lazy from node_agent.volumes.store import is_empty

DEMOTE_TIMEOUT = 60.0
"""Seconds to wait for a leaving manager to become a worker. Only idle time counts: the timer does not run while the
node's daemons use the CPU or wait for the disk.
"""
SUCCESSOR_TIMEOUT = 60.0
"""Seconds for which the only voting manager waits for a promoted node to vote."""
NOTIFY_TIMEOUT = 5.0
"""Seconds that each manager has to acknowledge that this node has left."""


def leave(
    state: Path,
    run: Path,
    *,
    force: bool,
    purge: bool = False,
    abandon: bool = False,
    announce: Callable[[Sequence[str]], object] = list,
    confirm: Callable[[Sequence[str]], object] = list,
) -> Sequence[str]:
    """Take this node out of its cluster: stop the daemons, remove containers and networks, and delete the node's
    identity.

    Returns warnings for the user if the managers could not be notified. Raises Unconfirmed if this node is a manager
    and `force` is not set, or if services need its volumes (see `volume_guard.check_volumes`).

    Volumes, images and backups are deleted only with `purge`, which also needs `force` or `abandon` unless the leader
    confirms that the cluster can do without them.

    Before anything changes, `announce` is called with a warning for each volume that will be deleted or that services
    need, and for images that no other node has. It can cancel the operation by raising an exception. So can `confirm`,
    which gets a warning if the other managers would lose their quorum.
    """

    def check_losses(needed: Sequence[str]) -> None:
        warnings = [*needed, *(_volume_warnings(state) if purge else ())]
        if purge and needed and not (force or abandon):
            remedy = (
                "Nothing was changed. To keep the data, leave without `--purge`. To delete it, add `--force`"
            )
            raise Unconfirmed("\n".join((*warnings, remedy)))
        announce(warnings)

    try:
        config = nodeconfig.load(state)
    except NotFound:
        if actual := nodeconfig.find_state(run):  # its daemons still need `run`
            raise Conflict(t"{state} has no node: use `pyswarm --state-dir {actual} leave`") from None
        if not purge:
            raise
        check_losses(_unchecked_volumes(state, "this machine is in no cluster"))
        tmpfs.remove(run)
        delete_state(state, purge=True)
        return ()
    except Fatal:
        if not force:
            raise
        config = _recover_settings(state, run)
    if config.role == "manager" and not force:
        raise Unconfirmed(_manager_leave_error(config))
    clone = clones.is_clone(config.run)  # it must not resign or leave in the original's name
    resigns = config.role == "manager" and not clone and not nodeconfig.registration_problem(config).lasting
    successors = _wait_for_successors(config) if resigns else []
    if loss := _quorum_loss(successors or []):
        confirm([loss])
    needed: list[str] = []
    status = StatusLine(sys.stderr, SystemClock())
    if clone:
        needed = _unchecked_volumes(state, "this machine is a clone of another node") if purge else []
    elif any((state / "agent" / "volumes").glob("[!.]*/_data")):
        ask = partial(_call_leader, config, methods.HELD_VOLUMES)
        manager = config.role == "manager"
        needed = asyncio.run(
            check_volumes(ask, status, manager=manager, force=force, abandon=abandon, purge=purge)
        )
    if not clone and presence.is_directory(state / "agent" / "images"):
        needed += _image_warnings(config, purge=purge)
    check_losses(needed)
    dns: Sequence[str] = []
    if not clone and any((config.run / "agent" / "proxy").glob("*.pid")):  # only a proxy has visitors
        wait = partial(wait_until_withdrawn, partial(_call_leader, config, methods.WITHDRAW))
        dns = asyncio.run(show_drain(wait, status))
    has_others = set(config.managers) - {config.api_address} if successors is None else successors
    warnings: list[str] = []
    if has_others and not loss:  # otherwise the leader would refuse
        config = _resign(config, warnings)
    stop(config)
    take_down(config, purge=purge)
    if not clone:
        own = config.api_address if config.role == "manager" else ""
        with contextlib.suppress(PyswarmError):  # the managers then notice the missing heartbeats
            asyncio.run(_call_leader(config, methods.LEAVE, skip=own))
    # A manager that has resigned is a worker by now: its cluster lives on, and it must not keep that cluster's keys.
    if config.role == "manager" and not purge and (backup := set_aside(state)):
        warnings.append(
            f"the cluster's automatic backups stay, with its secrets: `pyswarm restore {backup}` brings it back, "
            f"and deleting {backup.parents[2]} erases it"
        )
    forget(config, purge=purge)
    return [*dns, *warnings]


def _unchecked_volumes(state: Path, why: str) -> list[str]:
    """Return a warning if a machine that has no leader to ask holds data."""
    return [f"cannot check whether services need these volumes ({why})"] if _volume_warnings(state) else []


def _image_warnings(config: NodeConfig, *, purge: bool) -> list[str]:
    try:
        held = asyncio.run(_call_leader(config, methods.HELD_IMAGES))
    except Removed:  # `node rm` has given its images up
        return []
    except PyswarmError as error:
        unknown = f"cannot check whether this node has the only copy of an image ({error})"
        return [unknown] if purge and _has_images(config.state) else []
    if not (images := (*held.copying, *held.staying)):
        return []
    return [
        f"this node has the only copy of {name_images(images)}: `pyswarm node update --availability drain --wait` "
        "copies images to another node"
    ]


def _has_images(state: Path) -> bool:
    agent = state / "agent"
    return bool(ImageStore(agent / "images", agent / "images-conf" / "manifests").images())


def _volume_warnings(state: Path) -> list[str]:
    """Return warnings about the data that `pyswarm leave --purge` would delete from this node."""
    root, warnings = state / "agent" / "volumes", list[str]()
    if points := len(list(root.glob(f"[!.]*{INFIX}*"))):
        warnings.append(f"--purge deletes this node's restore points ({points})")
    for data in sorted(root.glob("[!.]*/_data")):
        with contextlib.suppress(OSError):
            if INFIX not in data.parent.name and not is_empty(data):
                kind = "a replica" if data.with_name(COPIED).exists() else "possibly the only copy"
                warnings.append(f"--purge deletes volume {data.parent.name} ({kind})")
    return warnings


def _recover_settings(state: Path, run: Path) -> NodeConfig:
    """Replace the node's damaged settings file, and return the new settings.

    The agent keeps a copy of its settings in the directory `run`. That copy is used if it is readable; otherwise
    defaults are used.
    """
    config = nodeconfig.recovered(run) or NodeConfig(
        node_id="unknown",
        cluster_id="unknown",
        role="manager",
        state_dir=str(state),
        run_dir=str(run),
        service_manager=choose_service_manager(),
    )
    nodeconfig.save(config)
    return config


# ------------------------------------------------------------------------------------------ a manager


async def _other_managers(config: NodeConfig) -> list[Node] | None:
    """Return the other managers, including those that do not vote yet, or None if the leader does not answer."""
    with contextlib.suppress(PyswarmError):
        async with Client.local(config.socket, timeout=2 * NOTIFY_TIMEOUT) as client:
            return [n for n in await client.nodes() if n.spec.role == "manager" and n.id != config.node_id]


def _wait_for_successors(config: NodeConfig) -> list[Node] | None:
    """Return the other voters, or None if unknown. Waits while all others are joining: they lack the state."""
    deadline = time.monotonic() + SUCCESSOR_TIMEOUT
    others = asyncio.run(_other_managers(config)) if config.socket.exists() else None
    while others and not voters(others):
        if time.monotonic() >= deadline:
            raise Conflict(
                t"only this manager has the cluster's state: leave when `pyswarm node ls` shows "
                t"{others[0].hostname_or_id} as Reachable or, to erase the cluster, demote that node first"
            )
        time.sleep(POLL_INTERVAL)
        others = asyncio.run(_other_managers(config)) or others
    return None if others is None else voters(others)


def _quorum_loss(remaining: Sequence[Node]) -> str | None:
    """Return a warning if these voting managers have no quorum by themselves."""
    lost = [n for n in remaining if n.manager_status and n.manager_status.reachability != "reachable"]
    if not lost or 2 * len(lost) < len(remaining):
        return None
    names = ", ".join(sorted(n.hostname_or_id for n in lost))
    return (
        f"The managers would have no quorum ({names} cannot be reached): bring those back, or demote them, first. "
        "`--force` leaves anyway, and makes the swarm inaccessible until `pyswarm init --force-new-cluster`"
    )


def _manager_leave_error(config: NodeConfig) -> str:
    """Return the error for a manager that leaves without --force, modelled on Swarm's."""
    if (problem := nodeconfig.registration_problem(config)).lasting:
        return f"the cluster rejects this manager, which needs `--force` to leave: {problem.text}"
    text = "you are attempting to leave the swarm on a node that is participating as a manager. "
    if (others := asyncio.run(_other_managers(config))) is None:
        text += "The managers cannot be reached to check the quorum: run `pyswarm unlock` if they are locked"
        return text + ", or use `--force` to leave anyway. On the last manager, that erases the swarm's state"
    if not others:
        return text + (
            "Removing the last manager erases all current state of the swarm. Use `--force` to leave anyway"
        )
    text += f"Removing it leaves {len(others)} managers out of {len(others) + 1}. "
    advice = "Demote it first (`pyswarm node demote self`), or use `--force` to demote it and leave"
    return text + (_quorum_loss(voters(others)) or advice)


def _resign(config: NodeConfig, warnings: list[str]) -> NodeConfig:
    """Demote this manager and wait until it is a worker. Raises a refusal; other errors go to `warnings`."""
    try:
        asyncio.run(_demote_self(config))
        if failure := wait_until(
            config, lambda: nodeconfig.load(config.state).role == "worker", DEMOTE_TIMEOUT
        ):
            raise Unavailable(f"this manager was not demoted: {failure}")
    except PyswarmError as error:
        if isinstance(error, Conflict) and not isinstance(error, Locked):
            raise
        warnings.append(
            f"the other managers still count this node as a manager ({error}): on one of them, run "
            f"`pyswarm node demote {config.node_id}` and `pyswarm node rm {config.node_id}` or, "
            "if they have no quorum, `pyswarm init --force-new-cluster`"
        )
        return config
    return nodeconfig.load(config.state)


async def _demote_self(config: NodeConfig) -> None:
    async with Client.local(config.socket, timeout=2 * NOTIFY_TIMEOUT) as client:
        node = await client.get(Node, "self")
        await client.recording(started_work()).update(node, replace(node.spec, role="worker"))


# ------------------------------------------------------------------------------------------ any node


async def _call_leader[T](config: NodeConfig, method: Unary[Empty, T], *, skip: str = "") -> T:
    """Call the leader with this node's certificate, trying every manager except `skip`.

    If all fail, raises the last one's error."""
    tls = TLS(config.cert("ca.pem"), config.cert("node.pem"), config.cert("node.key"))
    failure: PyswarmError = Unavailable("this node knows no manager")
    search = LeaderSearch((*config.managers, *([config.api_address] if config.role == "manager" else [])))
    for address in search:
        if address == skip:
            continue
        stub = Stub(channel(config.grpc_target(address), tls=tls), NOTIFY_TIMEOUT)
        try:
            return await stub.unary(method, Empty())
        except PyswarmError as error:
            search.refused(error)
            failure = error
        finally:
            await stub.close()
    raise failure
