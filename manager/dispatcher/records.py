"""Updates the stored node and task records when an agent registers, reports a status or misses its heartbeats."""

from collections.abc import Callable, Iterable
from dataclasses import replace

from manager.core.planner import Transaction
from manager.data.restore_points.removal import delete_volume
from manager.dispatcher import registration
from manager.dispatcher.clones import with_clone_finding
from manager.mounts import replica_volumes
from manager.mounts.mount_contents import record_contents
from manager.mounts.volume_affinity import local_volumes
from manager.networks.data_path import addressing, claims
from manager.nodes.survivors import keep_survivors
from manager.stacks.purging import is_purged
from pyswarm.api import SessionRequest
from pyswarm.errors import PermissionDenied, Removed
from pyswarm.objects import (
    Finding,
    ManagerStatus,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Task,
    TaskState,
    TaskStatus,
    TaskStatusUpdate,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_node_reason
from pyswarm.transport.rpc import Peer


def register(
    tx: Transaction, request: SessionRequest, peer: Peer, is_silent: Callable[[str], bool] = lambda id: False
) -> Node:
    """Store a node's registration. `is_silent` tells whether a node has missed its heartbeats. Raises
    `claims.Refusal` if the node's address or tunnel key belongs to another node."""
    node = tx.view.get(Node, peer.node_id)
    if node is None:
        raise Removed
    state = NodeState.DISCONNECTED if request.going_down else NodeState.READY
    since = tx.now if node.status.state != state else node.status.since
    why = reason(Code.SHUTTING_DOWN) if request.going_down else None
    changed = replace(
        node,
        description=with_clone_finding(request.description, node.clone_finding),
        status=with_node_reason(
            NodeStatus(state=state, addr=request.addr, since=since, boot_id=request.boot_id), why
        ),
        data_path_addr=request.data_path_addr,
        manager_status=_manager_status(node, request),
        addresses=addressing.classify(node, request, peer.address),
    )
    changed, *displaced = addressing.assign(tx.view, node, changed)
    for other in displaced:
        tx.put(other)
    others = (other for other in tx.view.nodes() if other.id != node.id)
    for other in claims.claim_address(others, node, changed, peer.address, is_silent):
        tx.put(other)
    claims.claim_key(tx.view, node, changed)
    if changed != node:
        tx.put(changed)
    if node.status.state == NodeState.DOWN and state == NodeState.READY:
        keep_survivors(tx, node.id, frozenset(request.running_tasks))
    return changed


def update_description(tx: Transaction, description: NodeDescription, peer: Peer) -> None:
    """Store the description that a registered node has sent, and leave its status as it is."""
    node = tx.view.get(Node, peer.node_id)
    if node is None:
        return
    description = claims.with_address_finding(with_clone_finding(description, node.clone_finding), node)
    if node.description != description:
        changed = replace(node, description=description)
        claims.claim_key(tx.view, node, changed)
        tx.put(changed)


def mark_refused(tx: Transaction, node_id: str, reported: NodeDescription, finding: Finding) -> None:
    """Record why the node was refused, and its version. A node that has never registered also gets its host name."""
    if node := tx.view.get(Node, node_id):
        hostname = node.description.hostname or reported.hostname
        description = replace(node.description, hostname=hostname, engine_version=reported.engine_version)
        if (changed := claims.with_finding(replace(node, description=description), finding)) != node:
            tx.put(changed)


def _manager_status(node: Node, request: SessionRequest) -> ManagerStatus | None:
    """Return the node's `ManagerStatus`, updated with the API and join addresses that its agent sent in `request`.

    For a worker, or if the agent sent no API address, the status is returned unchanged.
    """
    if node.spec.role != "manager" or not request.api_addr:
        return node.manager_status
    return replace(node.manager_status or ManagerStatus(), addr=request.join_addr, api=request.api_addr)


def mark_down(
    tx: Transaction, node_id: str, why: Code = Code.HEARTBEAT_FAILURE, *, answers: bool = False
) -> None:
    node = tx.view.get(Node, node_id)
    if node is not None and node.status.state != NodeState.DOWN:
        status = replace(node.status, state=NodeState.DOWN, since=tx.now, answers=answers)
        tx.put(replace(node, status=with_node_reason(status, reason(why))))


def mark_restarting(tx: Transaction, node_id: str) -> None:
    """Record that the node's agent is restarting. This goes into the store rather than the leader's memory, because the
    leader may restart at the same time."""
    node = tx.view.get(Node, node_id)
    if node is not None and node.status.state == NodeState.READY:
        tx.put(replace(node, status=replace(node.status, restarting_since=tx.now)))


def shift_down_times(tx: Transaction, clock_jump: float) -> None:
    """Correct the stored times at which nodes went down, after the leader's clock jumped forward by `clock_jump`
    seconds.

    Otherwise those nodes would seem to have been down for longer, and their services would be started from volume
    replicas on other nodes too early. A node that is merely cut off might then still be writing to the same volumes,
    because it stops its tasks only after a timeout on its own clock (`node_agent.fence`)."""
    for node in list(tx.view.nodes()):
        if node.status.state == NodeState.DOWN:
            tx.put(replace(node, status=replace(node.status, since=node.status.since + clock_jump)))
    for volume in list(tx.view.volumes()):
        if (home := volume.removed_home) is not None and home.id == volume.node_id:
            tx.put(replace(volume, removed_home=replace(home, down_since=home.down_since + clock_jump)))


def mark_left(tx: Transaction, node_id: str) -> None:
    node = tx.view.get(Node, node_id)
    going_down = node is not None and node.status.state == NodeState.DISCONNECTED
    mark_down(tx, node_id, Code.SHUT_DOWN if going_down else Code.LEFT_CLUSTER)


def report(tx: Transaction, updates: Iterable[TaskStatusUpdate], peer: Peer) -> None:
    for update in updates:
        task = tx.view.get(Task, update.task_id)
        if task is None:
            continue
        if task.node_id != peer.node_id:
            raise PermissionDenied(f"task {task.id} is not assigned to node {peer.node_id}")
        status = merged(task.status, registration.sanitized(update.status, len(task.endpoint.ports)))
        if status != task.status:
            reported = replace(task, status=status)
            tx.put(reported)
            # In the same transaction, so that no successor is created or placed without them.
            for volume in replica_volumes.new_records(tx.view, reported, task.status.written_volumes):
                tx.put(volume)
                if is_purged(tx.view, task):
                    delete_volume(tx, volume)
            for volume in replica_volumes.changed_files(tx.view, reported):
                tx.put(volume)
            # From its first start on, a volume may have data that an empty directory must not stand in for.
            has_started = bool(status.started_at) and not task.status.started_at
            for volume in local_volumes(tx.view, reported) if has_started else ():
                if volume.stored_on != volume.node_id:
                    tx.put(replace(volume, stored_on=volume.node_id))
            for volume in replica_volumes.taken_over(tx.view, reported) if has_started else ():
                tx.put(volume)
            has_new_volumes = status.written_volumes != task.status.written_volumes
            if has_started or has_new_volumes or reported.status.contents != task.status.contents:
                record_contents(tx, reported)


def merged(old: TaskStatus, new: TaskStatus) -> TaskStatus:
    """Return the task status to store, given the stored status (`old`) and the one that the agent reported (`new`).

    A report of an earlier lifecycle state is ignored. Once a task has exited, all reports are ignored except those with
    the state REMOVE or ORPHANED. Written volumes count in any report: a node that returns may have news of them."""
    ended = TaskState.RUNNING < old.state < TaskState.REMOVE and new.state < TaskState.REMOVE
    status = old if ended or new.state < old.state else new
    if old.written_volumes == new.written_volumes:
        return status
    written = tuple(dict.fromkeys((*old.written_volumes, *new.written_volumes)))
    return replace(status, written_volumes=written[: registration.MAX_IMAGE_VOLUMES])
