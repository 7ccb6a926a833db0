"""Handles the request to copy one volume's data into another."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from manager import query
from manager.core.free_names import check_free
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.requests.changes import move_volume
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.groups import restore_group, staged_group
from manager.data.volumes.operations import admit_operation
from manager.mounts import replica_volumes
from manager.mounts.bound_directories import require_stoppable
from manager.services.desired import update_service
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, NotFound
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.identity.workloads import keeps_anonymous_volumes
from pyswarm.objects import Object, Volume, VolumeOwner
from pyswarm.objects.anonymous_volumes import clean_path, renewal_count, unwritten_paths
from pyswarm.objects.volume_operations import Copy
from pyswarm.rules.tasks.states import age_order
from pyswarm.rules.volumes.kept_data import cause_of, find_removed, is_of_same_time, select_kept
from pyswarm.rules.volumes.volume_owners import display_name, inherited_volume
from pyswarm.rules.volumes.volume_titles import mention_name
from pyswarm.specs import VolumeSpec
from pyswarm.status.phrases import phrase


def copy_volume(
    tx: Transaction, source: Volume, ref: str, visible: Callable[[Object], bool], *, only: bool = False
) -> Volume:
    """Start copying `source` into the volume `ref`, and return that volume. Raises NotFound or Conflict.

    Kept data returns to its volume together with the data that the rest of the group had at the same moment."""
    is_removed = ref == source.spec.labels.get(KEPT_OF) and tx.view.by_name(Volume, ref) is None
    try:
        target = recreate(tx, source, visible) if is_removed else query.find(tx.view, "volume", ref, visible)
    except NotFound:
        if (target := _record_unwritten(tx, ref, visible)) is None:
            raise
    assert isinstance(target, Volume), "a lookup of kind volume returns a Volume"
    if target.owner and not replica_volumes.owner(tx.view, target) and tx.view.get(Volume, target.id):
        target = _record_unwritten(tx, ref, visible) or target  # `ref` also names superseded volumes
    if target.operation == Copy(source.spec.name):
        return target  # the request for another member has started this copy
    copies = [(source, target), *(() if only else _find_kept_together(tx.view, source, target, visible))]
    for data, member in copies:
        require_stoppable(tx.view, member)
        if problem := volume_copies.obstacle(tx.view, data, member):
            raise Conflict(
                phrase(
                    "volume {} cannot be copied to {}: {}", mention_name(data), mention_name(member), problem
                )
            )
    admit_operation(tx, staged_group(tx.view, target), Copy)
    for (data, _), member in zip(copies, volume_copies.started_together(copies, tx.now), strict=True):
        move_volume(tx, data, member.node_id)
        tx.put(member)
    return tx.view.get(Volume, target.id) or target


def recreate(tx: Transaction, kept: Volume, visible: Callable[[Object], bool]) -> Volume:
    """Return a new record, not yet stored, for the removed volume whose data this is. Raises Conflict."""
    name = kept.spec.labels[KEPT_OF]
    check_free(tx.view, Volume, name)
    removed = find_removed([kept]) or find_removed(filter(visible, select_kept(tx.view.volumes(), name)))
    if removed is None:  # only its node knew it
        labels = stack_labels(stack_of(kept)) if stack_of(kept) else {}
        removed = Volume(id="", spec=VolumeSpec(name=name, labels=labels))
    # A replica that runs without the volume has to be restarted.
    unwritten = removed.owner and _record_unwritten(tx, display_name(removed), visible)
    return unwritten or replace(removed, id=tx.view.new_id())


def _find_kept_together(
    view: View, source: Volume, target: Volume, visible: Callable[[Object], bool]
) -> Iterator[tuple[Volume, Volume]]:
    """If `source` is kept data of `target`, yield (kept volume, member) for other members' data of that time."""
    if not source.kept_at or source.spec.labels.get(KEPT_OF) != target.spec.name:
        return
    cause, at = cause_of(source), source.kept_at
    same_time = [v for v in view.volumes() if is_of_same_time(cause, v.kept_at, at) and visible(v)]
    # Several replicas may have been kept. The source's node has to be reachable anyway.
    same_time.sort(key=lambda kept: (abs(kept.kept_at - at), kept.node_id != source.node_id))
    for member in restore_group(view, target):
        candidates = [kept for kept in same_time if kept.spec.labels.get(KEPT_OF) == member.spec.name]
        if candidates and member.id != target.id:
            yield candidates[0], member


def _record_unwritten(tx: Transaction, ref: str, visible: Callable[[Object], bool]) -> Volume | None:
    """Return a new inherited volume for `SERVICE[.REPLICA]:PATH`, if that replica has not written to the path yet.

    The service is restarted, so that the replica mounts it."""
    replica, _, path = ref.partition(":")
    name, _, slot = (replica, "", "1") if tx.view.service_named(replica) else replica.rpartition(".")
    service, path = tx.view.service_named(name), clean_path(path)
    if service is None or not visible(service) or not keeps_anonymous_volumes(service.spec):
        return None
    tasks = (t for t in tx.view.tasks_of_service(service.id) if t.slot and str(t.slot) == slot)
    task = max((t for t in tasks if path in unwritten_paths(t)), key=age_order, default=None)
    if task is None:
        return None
    renewed, id = renewal_count(service.spec.task.container.labels), tx.view.new_id()
    owner = VolumeOwner(service=name, replica=slot, path=path, renewed=renewed)
    volume = inherited_volume(f"{name}-{id}", stack_of(service), owner)
    update_service(tx, service, service.spec, force=True)
    return replace(volume, id=id, node_id=task.node_id)
