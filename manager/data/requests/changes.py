"""Handles users' volume requests."""

from collections.abc import Sequence
from dataclasses import replace

from manager import query
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.moves.moves import with_new_move
from manager.data.replacements.restore_sources import source_named, sources
from manager.data.requests.restore_members import first_home, members_to_restore
from manager.data.volumes.groups import staged_group
from manager.data.volumes.operations import admit_operation, cancel_operations, refuse_if_committed
from manager.data.volumes.users import (
    eligible_nodes,
    is_data_missing,
    is_disk_awaited,
    move_group,
    stranded_service,
    users,
)
from manager.mounts.backup_series import destination_of, take_over_volume
from manager.mounts.bound_directories import require_stoppable
from manager.mounts.volume_affinity import (
    in_final_sync,
)
from manager.mounts.volume_generations import (
    copy_on,
    replaced_copy_on,
    started_anew,
    with_home,
    with_loaded_data,
    without_move,
)
from manager.scheduler.filters import node_reason
from manager.tasks.retry import retry_failed
from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Node, OtherData, Volume, VolumeMove
from pyswarm.objects.volume_operations import Move, Restore
from pyswarm.rules import validate
from pyswarm.rules.backups.reference import LATEST, BackupReference
from pyswarm.rules.backups.series import is_copy
from pyswarm.rules.tasks.states import live, lost
from pyswarm.rules.volumes.backup_rules import EXCLUSION_CAUSES, OPTED_OUT, exclusion
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL, holds_changed_file
from pyswarm.rules.volumes.generations import generation_of, has_data
from pyswarm.rules.volumes.group_settings import with_own_spec
from pyswarm.rules.volumes.left_data import left_on, with_left_on
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_titles import mention_name
from pyswarm.specs import VolumeSpec
from pyswarm.status import reasons
from pyswarm.status.phrases import phrase


def bind_volume(tx: Transaction, volume: Volume, node: str) -> Volume:
    """Set the volume's home node, which is the node that has its data. With "", the volume has no home and its tasks
    can start on any node. This cancels the operation that runs on its group.

    Raises NotFound for an unknown node, and Conflict if that operation has to finish."""
    node_id = query.find(tx.view, "node", node).id if node else ""
    move = volume.move
    is_arriving = move is not None and move.to == node_id and not isinstance(move.operation, Restore)
    if is_arriving and tx.view.is_ready(volume.node_id):
        raise Conflict(
            f"volume {volume.spec.name} is already moving to node {tx.view.hostname(node_id)}, which does not have "
            "all of its data yet: wait for the move to finish"
        )
    group = staged_group(tx.view, volume)
    cancel_operations(tx, group)
    for member in group:
        if member.id == volume.id or _shares_choice(tx.view, member, volume, node_id):
            _set_home(tx, member, node_id)
    if left_on(volume):
        _choose_for_replica(tx, volume, node_id)
    return tx.view.get(Volume, volume.id) or volume


def _shares_choice(view: View, member: Volume, named: Volume, node_id: str) -> bool:
    """Return whether a member of the group follows the volume whose home node a user sets.

    Only the named volume may start empty. A member without data on the node stays, and so its services wait."""
    if node_id != named.node_id:
        return _has_replica(named, node_id) and _has_replica(member, node_id)
    if named.other_data is None or member.other_data is None or is_data_missing(view, member):
        return False
    return member.other_data.node_id == named.other_data.node_id  # both keep their present data


def _set_home(tx: Transaction, before: Volume, node_id: str) -> None:
    """Set one volume's home node. `before` is its record from before its operation was cancelled."""
    volume = tx.view.get(Volume, before.id) or before
    if node_id == volume.node_id and (is_data_missing(tx.view, volume) or is_disk_awaited(tx.view, volume)):
        changed = started_anew(volume, node_id, tx.now)
    else:
        changed = with_home(volume, node_id, tx.now)
    changed = replace(
        changed, scattered=False, anywhere=not node_id, other_data=_other_data(tx.view, volume, changed)
    )
    # Earlier failures are settled, but a command that waits for the cancelled operation must see why it ended.
    failure = reasons.move_failure(volume) if before.move else None
    changed = with_left_on(reasons.with_move_failure(changed, failure, tx.now), ())
    if changed != volume:
        tx.put(changed)
    retry_if_data_was_missing(tx, volume)


def _has_replica(volume: Volume, node_id: str) -> bool:
    return bool(copy_on(volume, node_id) or replaced_copy_on(volume, node_id))


def retry_if_data_was_missing(tx: Transaction, volume: Volume) -> None:
    """Start the services whose tasks were rejected, without their restart delay, and even if they have given up."""
    if is_data_missing(tx.view, volume):
        for service in query.services_with_volume(tx.view, volume):
            retry_failed(tx, service)


def _other_data(view: View, before: Volume, after: Volume) -> OtherData | None:
    """Return the data that a user has passed over, perhaps by mistake, in setting the volume's home node."""
    if after.generation == before.generation:
        return None  # the user keeps the present data
    if before.spec.failover and copy_on(before, after.node_id) and lost(view.node(before.node_id)):
        return OtherData(node_id=before.node_id, went_back_to=after.started_from)  # as after a failover
    if after.other_data or _has_replica(before, after.node_id) or left_on(before):
        return after.other_data
    generation = generation_of(before).id
    left = (
        c
        for c in after.replaced_copies
        if (c.generation or before.id) == generation or copy_on(before, c.node_id)
    )
    # Data on a node that is down was given up knowingly.
    newest = max(
        (copy for copy in left if view.is_ready(copy.node_id)), key=lambda copy: copy.at, default=None
    )
    return newest and OtherData(node_id=newest.node_id)


def _choose_for_replica(tx: Transaction, chosen: Volume, node_id: str) -> None:
    """Apply the choice between an inherited volume's earlier and new data to its replica's other volumes."""
    owner = chosen.owner
    for other in list(tx.view.inherited_volumes(owner.service, owner.replica)) if owner else ():
        if other.id != chosen.id and left_on(other) and node_id in (other.node_id, *left_on(other)):
            refuse_if_committed(other)
            tx.put(with_left_on(with_home(without_move(other), node_id, tx.now), ()))


def move_volume(tx: Transaction, volume: Volume, node: str) -> Volume:
    """Start moving a volume's data to `node`. Its `move_group` moves with it. Naming the home node cancels a move.

    Raises NotFound if `node` is unknown. Raises Conflict if the volume's data is not assigned to any node, or if the
    source or target node is unavailable.
    """
    to = query.find(tx.view, "node", node)
    assert isinstance(to, Node), "a lookup of kind node returns a Node"
    name = volume.spec.name
    if not volume.node_id:
        raise Conflict(
            f"volume {name} has no home node to move from: it is a per-node volume, or no task has used it yet"
        )
    if not tx.view.is_ready(volume.node_id):
        host = tx.view.hostname(volume.node_id)
        raise Conflict(f"volume {name} cannot be copied: node {host}, which has its data, is unreachable")
    if reason := node_reason((), to):
        raise Conflict(f"volume {name} cannot move to node {to.description.hostname}: the node is {reason}")
    destination = volume.move.to if volume.move else volume.node_id
    if to.id == volume.node_id == destination:
        return volume
    if volume.node_path:
        raise Invalid(f"{volume.node_path} is a node's directory, which cannot move")
    group = move_group(tx.view, volume)
    admit_operation(tx, group, Move)
    if to.id == volume.node_id:
        cancel_operations(tx, group)
        return tx.view.get(Volume, volume.id) or volume
    # The data of stopped services may go ahead of a change to their constraints.
    is_running = any(
        live(task) for member in group for task in users(tx.view, member.spec.name, member.node_id)
    )
    if is_running and (reason := stranded_service(tx.view, group, to)):
        raise Conflict(phrase("volume {} cannot move to node {}: {}", name, to.description.hostname, reason))
    for each in group:
        tx.put(with_new_move(each, to.id, volume.id, tx.now))
    return tx.view.by_name(Volume, name) or volume


def request_backup(
    tx: Transaction,
    volume: Volume,
    *,
    take_over: bool = False,
    new_repository: bool = False,
    whole_stack: bool = False,
) -> Volume:
    """Request an immediate backup. Raises Conflict if no backup is configured or the home node is unreachable.

    `take_over` and `new_repository` apply to all volumes that are backed up together."""
    if not destination_of(tx.view, volume):
        raise _no_backup(volume)
    if volume.scrub:
        raise Conflict(f"volume {volume.spec.name} is not backed up until its copied data is scrubbed")
    if new_repository and not volume.spec.own_destination:
        raise Conflict(
            t"volume {volume.spec.name} uses the cluster's repository: an administrator can create it again with "
            t"`pyswarm backup --new-repository`"
        )
    if not tx.view.is_ready(volume.node_id):
        raise Conflict(f"volume {volume.spec.name} cannot be backed up: no reachable node has its data")
    stack = stack_of(volume) if whole_stack else ""
    for member in list(tx.view.stack(stack).members(Volume)) if stack else ():
        if destination_of(tx.view, member) and tx.view.is_ready(member.node_id):
            tx.put(replace(member, backups=replace(member.backups, asked=tx.now)))
    for each in staged_group(tx.view, volume):
        if each.id == volume.id or (destination_of(tx.view, each) and (take_over or new_repository)):
            if take_over and (each.id == volume.id or is_copy(each.backups.series)):
                each = take_over_volume(each)
            tx.put(replace(each, backups=replace(each.backups, asked=tx.now, new_repository=new_repository)))
    return tx.view.get(Volume, volume.id) or volume


def restore_volume(
    tx: Transaction,
    volume: Volume,
    snapshot: str,
    node: str,
    *,
    only: bool = False,
    admin: bool = False,
    backup_time: float = 0.0,
    backup_group: tuple[str, ...] = (),
) -> Volume:
    """Start restoring a volume from `snapshot`, a `BackupReference`. Tasks keep running until it is downloaded.

    Unless `only` is set, the other `members_to_restore` are restored to the same point in time. The data is
    restored on `node`. The default is the node that has the volume now, or else any node on which its services can run.
    An `admin` may give the id of a backup from outside the volume's stack.

    Raises Conflict if the volume has no backup configured, or if there is no suitable node.
    """
    name, reference = volume.spec.name, BackupReference.parse(snapshot)
    if reference.volume == name:
        reference = replace(reference, volume="")
    source = source_named(tx.view, volume, reference.volume)
    if not destination_of(tx.view, source):
        raise _no_backup(tx.view.get(Volume, source.id) or volume)
    members = [volume] if only else members_to_restore(tx.view, volume, reference.volume, backup_group)
    wanted = query.find(tx.view, "node", node).id if node else first_home([volume, *members])
    names = sources(tx.view, volume, reference.volume, members)
    group = [each for each in members if each.id in names]
    admit_operation(tx, [*group, *staged_group(tx.view, volume)], Restore)
    eligible = eligible_nodes(tx.view, group)
    to = tx.view.get(Node, wanted) or next(iter(eligible), None)
    if to is None:
        raise Conflict(
            f"volume {name} cannot be restored: no node can run its services; specify a node with --node"
        )
    in_use = tx.view.is_ready(volume.node_id) and users(tx.view, name, volume.node_id)
    hostname = to.description.hostname
    if reason := node_reason((), to):
        raise Conflict(
            f"volume {name} cannot be restored on node {hostname}: the node is {reason}; "
            "specify another node with --node"
        )
    # After the loss of all machines no node may fit the services, but restoring the data comes first
    if eligible and to not in eligible and not (in_use and to.id == volume.node_id):
        raise Conflict(
            phrase(
                "volume {} cannot be restored on node {}: {}; the volume's services can run on {}",
                name,
                hostname,
                stranded_service(tx.view, group, to),
                eligible[0].description.hostname,
            )
        )
    for member in members:
        if member.node_id not in ("", to.id) and not only:
            _refuse_split(tx.view, member, members, hostname)
    # A group always fetches first, so that no volume is replaced unless all backups are there.
    phase = "copying" if len(group) > 1 or (in_use and not in_final_sync(volume)) else "stopping"
    any_stack = tx.view.by_name(Volume, source.spec.name) is None or (admin and reference.snapshot != LATEST)
    for each in group:
        require_stoppable(tx.view, each)
        restore = Restore(
            reference=str(replace(reference, volume=names[each.id])),
            any_stack=any_stack,
            expected_time=backup_time,
            expected_group=() if only else backup_group,
        )
        move = VolumeMove(to=to.id, group=volume.id, phase=phase, since=tx.now).with_operation(restore)
        tx.put(
            replace(
                each, node_id=each.node_id or to.id, move=move, trouble="", move_reason=None, anywhere=False
            )
        )
        retry_if_data_was_missing(tx, each)
    return tx.view.get(Volume, volume.id) or volume


def record_loaded_volume(tx: Transaction, volume: Volume, node: str) -> Volume:
    """Record that a client has restored the volume on `node` from a backup file. Raises NotFound."""
    node_id = query.find(tx.view, "node", node).id
    refuse_if_committed(volume)
    loaded = with_left_on(with_loaded_data(without_move(volume), node_id, tx.now), ())
    tx.put(loaded)
    retry_if_data_was_missing(tx, volume)
    return loaded


def _refuse_split(view: View, volume: Volume, restored: Sequence[Volume], hostname: str) -> None:
    """Raise Conflict if a restore on another node would part volumes that a service reads together."""
    if staying := [other for other in staged_group(view, volume) if other not in restored]:
        name, other = mention_name(volume), mention_name(staying[0])
        raise Conflict(
            phrase(
                "volume {} cannot be restored on node {}: it must share a node with {}, which is not restored. Run "
                "`pyswarm volume move {} {}` first",
                name,
                hostname,
                other,
                name,
                hostname,
            )
        )


def _no_backup(volume: Volume) -> Conflict:
    if (excluded := exclusion(volume)) == "opted-out":
        return Conflict(f"volume {volume.spec.name} is not backed up: {OPTED_OUT}")
    advice = (
        "`pyswarm backup --to` covers all volumes on a schedule, and `pyswarm backup --volumes FILE` once"
    )
    return Conflict(
        f"volume {volume.spec.name} has no backups: {EXCLUSION_CAUSES[excluded] if excluded else advice}"
    )


def relabel_volume(tx: Transaction, volume: Volume, spec: VolumeSpec) -> Volume:
    """Give the volume the labels of `spec`. Raises Invalid if `spec` changes anything else."""
    if replace(spec, labels=volume.spec.labels) != volume.spec:
        raise Invalid(
            f"volume {display_name(volume)}: only its labels can be updated: deploy any other change"
        )
    validate.volume(spec)
    changed = replace(volume, spec=spec)
    tx.put(changed)
    return changed


def with_new_spec(volume: Volume, spec: VolumeSpec) -> Volume:
    """Return the volume with its spec replaced by `spec`. No data is moved.

    If the new spec turns on `per_node` (a separate volume on each node), the volume is no longer assigned to one node.
    An inherited volume becomes a named one.
    """
    volume = replace(volume, owner=None)
    if volume.spec.per_node == spec.per_node:
        released = holds_changed_file(volume) and UNTIL_CHANGED_LABEL not in spec.labels
        if not released:
            return with_own_spec(volume, spec)
    if spec.per_node:
        refuse_if_committed(volume)
        left = OtherData(node_id=volume.node_id) if has_data(volume) and not volume.spec.per_node else None
        volume = replace(with_home(volume, "", volume.meta.updated_at), other_data=left)
    return replace(with_own_spec(volume, spec), scattered=False)
