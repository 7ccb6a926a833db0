"""Produces the warnings of `stack deploy` and `stack plan` about data that a service would lose when a task is replaced
or moved."""

from collections.abc import Iterable, Iterator

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.volumes.left_data import review
from manager.mounts import shared_volumes
from manager.scheduler import path_affinity
from manager.scheduler.volume_group import tmpfs_obstacles
from pyswarm.objects import Reason, Service
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.volumes.data_loss import anonymous_volume_warning, bound_paths, device_paths
from pyswarm.rules.volumes.volume_owners import display_name, inherited_at
from pyswarm.rules.volumes.volume_titles import describe_volume
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note
from pyswarm.status.phrases import phrase


def data_warnings(view: View, services: Iterable[Service]) -> Iterator[Reason]:
    """Yield lasting notes about data that the services of a deploy could lose. Data is at risk if it is in an anonymous
    volume, or in a writable bind mount of a service whose tasks may move to another node."""
    for service in services:
        name = service.spec.name
        yield from anonymous_volume_notes(view, [service])
        if note := _node_path_note(view, service):
            yield note
        for own, source in shared_volumes.kept_apart(view, service):
            text = (
                f"service {name} keeps its own data in {display_name(own)}, so `volumes_from` does not share that "
                f"path. To share it, mount a named volume there in {source}"
            )
            yield lasting_note(NoteCode.ANONYMOUS_VOLUME_UNSHARED, text, service=name, volume=own.spec.name)
        for volume, obstacle in tmpfs_obstacles(view, service):
            text = phrase(
                "service {} may not see the same files in tmpfs volume {} as other services: {}",
                name,
                volume,
                obstacle,
            )
            yield lasting_note(NoteCode.TMPFS_UNSHARED, text, service=name, volume=volume)


def anonymous_volume_notes(view: View, services: Iterable[Service]) -> Iterator[Reason]:
    for service in services:
        if note := anonymous_volume_warning(service.spec, view.tasks_of_service(service.id)):
            yield note


def notes_on_named_volumes(tx: Transaction, stack: str) -> list[str]:
    """Return a note for each anonymous volume that the staged changes give a name."""
    notes = (
        f"{inherited_at(source)} is copied into {describe_volume(target)}, and the service is stopped meanwhile"
        for source, target in review(tx.view, {stack}, tx.now).named
    )
    return list(dict.fromkeys(notes))


def _node_path_note(view: View, service: Service) -> Reason | None:
    paths = ", ".join(bound_paths(service.spec) + device_paths(service.spec, view.volumes()))
    if not paths or not _may_change_nodes(view, service):
        return None
    name = service.spec.name
    text = f"service {name}: {paths} does not move with its tasks to another node"
    shared = "If it is shared storage, set `x-pyswarm: {shared_binds: true}` on the service"
    if path_affinity.paths_of(view, service, service.spec.task):
        text = f"{text}, so the service stays on one node, even if that is drained or down. {shared}"
        return lasting_note(NoteCode.NODE_PATH_TIES_SERVICE, text, service=name, paths=paths)
    text = (
        f"{text}, so after a drain or a node failure they may start on an empty directory. Use a named volume, mount "
        f"the path read-only, or constrain the service to one node. {shared}"
    )
    return lasting_note(NoteCode.NODE_PATH_STAYS_BEHIND, text, service=name, paths=paths)


def _may_change_nodes(view: View, service: Service) -> bool:
    return sum(meets_placement(service.spec.task.placement, node) for node in view.nodes()) > 1
