"""The rules for copying one volume's data into another, on the node that has both.

`manager.data.replacements` carries the copy out."""

import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.mounts import replica_volumes, shared_volumes
from manager.mounts.bound_directories import list_writing
from manager.mounts.volume_affinity import writers
from pyswarm.api.node_commands import CloneVolume
from pyswarm.docker.labels import KEPT_OF
from pyswarm.identity.mentions import mention
from pyswarm.objects import SLOT_OF_LABEL, Service, Task, Volume, VolumeMove
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.objects.volume_operations import Copy, Restore
from pyswarm.objects.volumes import writes_to
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.rules.tasks.states import holds_resources
from pyswarm.rules.volumes.directories import is_writing
from pyswarm.rules.volumes.kept_data import cause_of
from pyswarm.rules.volumes.volume_titles import mention_name
from pyswarm.specs import Mount
from pyswarm.status.phrases import Phrase, join, phrase
from pyswarm.status.reasons import move_failure, quote


def writing_services(view: View, volume: Volume) -> list[str]:
    """Return the names of the services whose next tasks would write to the volume."""
    return sorted(service.spec.name for service in list_writers(view, volume))


def mention_writers(view: View, volume: Volume) -> Phrase:
    return join(", ", sorted(map(mention, list_writers(view, volume))))


def list_writers(view: View, volume: Volume) -> list[Service]:
    base = volume.spec.labels.get(SLOT_OF_LABEL)
    services = [s for s in writers(view, base or volume.spec.name) if s.spec.volumes_per_slot == bool(base)]
    if volume.node_path:
        services = list_writing(view, volume)
    if owner := replica_volumes.owner(view, volume):
        services += [owner[0], *shared_volumes.sharers(view, volume, readers=False)]
    return [s for s in services if not (s.pending_delete or s.retiring)]


def writing_tasks(view: View, volume: Volume) -> list[Task]:
    """Return the tasks that may still write to the volume on its home node."""
    return [
        task
        for task in filter(holds_resources, view.tasks_of_node(volume.node_id))
        if (is_writing(task, volume.node_path) if volume.node_path else writes_to(task, volume.spec.name))
    ]


def source_obstacle(view: View, source: Volume) -> str:
    """Return why the volume cannot be copied to any other, or ""."""
    if source.node_path:
        return phrase("{} is a node's directory: restore one of its backups instead", mention_name(source))
    if not source.node_id or source.spec.driver.options:
        return phrase("the data of {} is not stored on a single node", mention_name(source))
    if services := mention_writers(view, source):
        return phrase(
            "{} can still write to {}: remove that mount or service first", services, mention_name(source)
        )
    return ""


def obstacle(view: View, source: Volume, target: Volume) -> str:
    """Return why `source` cannot be copied to `target` now, or ""."""
    if source.id == target.id:
        return "they are the same volume"
    if cause_of(source) == "overwritten":
        return "it has only some files: put them back with `pyswarm volume restore --path`"
    if target.scattered or target.spec.per_node or target.spec.driver.options:
        return phrase("the data of {} is not stored on a single node", mention_name(target))
    if problem := source_obstacle(view, source):
        return problem
    if source.move or target.move:
        return "one of them is being moved, restored or copied: wait for that to finish"
    for node_id in filter(None, (source.node_id, target.node_id)):
        if not view.is_ready(node_id):
            return f"node {view.hostname(node_id)} is unreachable"
    return ""


def started(source: Volume, target: Volume, now: float) -> Volume:
    """Return `target` with the copy started. Its services keep running until `source` is on its node."""
    return next(started_together([(source, target)], now))


def started_together(copies: Sequence[tuple[Volume, Volume]], now: float) -> Iterator[Volume]:
    """Yield the target of each (source, target) pair, with all copies started as one operation."""
    first_source, first_target = copies[0]
    node_id = first_target.node_id or first_source.node_id
    phase = "stopping" if all(source.node_id == node_id for source, _ in copies) else "copied"
    for source, target in copies:
        move = VolumeMove(to=node_id, group=first_target.id, phase=phase, since=now)
        move = move.with_operation(Copy(source.spec.name))
        yield replace(target, node_id=node_id, anywhere=False, move=move, trouble="", move_reason=None)


def awaits_source(view: View, target: Volume) -> bool:
    """Return whether the volume is to get a copy of one that is still moving, or is still written to."""
    source = view.by_name(Volume, copy.source) if isinstance(copy := target.operation, Copy) else None
    return source is not None and bool(source.move or writing_tasks(view, source))


def failure(view: View, name: str, node_id: str) -> str:
    """Return why the volume `name` can no longer be copied on this node, or ""."""
    source = view.by_name(Volume, name)
    if source is None:
        return phrase("volume {} was removed", name)
    if (source.move.to if source.move else source.node_id) != node_id:
        if cause := move_failure(source):
            return quote(cause)
        return phrase("{} did not reach node {}", mention_name(source), view.hostname(node_id))
    return source_obstacle(view, source)


def settled(source: Volume) -> Volume:
    """Return the source of a finished copy, whose data no longer counts as left behind."""
    return replace(source, uses=tuple(replace(use, left=None, settled=True) for use in source.uses))


def settled_source(view: View, target: Volume) -> Volume | None:
    """Return the source of the volume's finished copy, or of a restore that has brought left data to its service."""
    match target.operation:
        case Copy(name):
            source = view.by_name(Volume, name)
            return source and settled(source)
        case Restore(reference=reference):
            source = view.by_name(Volume, BackupReference.parse(reference).volume)
            if source is None or source.move is not None:
                return None
            successors = {use.left.argument("heir") for use in source.uses if use.left}
            return None if successors.isdisjoint(writing_services(view, target)) else settled(source)
        case _:
            return None


def mounted_part(view: View, name: str) -> str:
    """Return the part of a volume that services mount, such as `/`. A project's directory lies below that."""
    return posixpath.commonpath([clean_path(mount.volume_subpath) for mount in _mounts(view, name)] or ["/"])


def _mounts(view: View, name: str) -> list[Mount]:
    return [
        m
        for service in view.services_with_volume(name)
        for m in service.spec.task.container.mounts
        if m.source == name
    ]


def clone_command(view: View, target: Volume, source_name: str, scratch: str) -> CloneVolume:
    """Return the command that copies what services wrote in the source to where they look in the target."""
    source = view.by_name(Volume, source_name)
    if source is not None and not source.uses:  # a kept volume has the layout of its original
        source = view.by_name(Volume, source.spec.labels.get(KEPT_OF, ""))
    name = target.spec.labels.get(SLOT_OF_LABEL, target.spec.name)
    subpath = mounted_part(view, name)
    source_subpath = posixpath.commonpath([use.subpath for use in (source.uses if source else ())] or ["/"])
    if subpath == source_subpath and any(mount.project_path for mount in _mounts(view, name)):
        # Without their record, shipped files would count as a container's changes.
        subpath = source_subpath = "/"
    return CloneVolume(name=scratch, subpath=subpath, source=source_name, source_subpath=source_subpath)
