"""Describes what a change does to volumes and their data."""

from collections.abc import Iterator, Sequence

from manager import query
from manager.core.effects import Draft, list_names, quote_name
from manager.core.staged import Staged, list_removed_previews, list_removed_services
from manager.core.state import View
from pyswarm.docker import human
from pyswarm.identity.mentions import about
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import keeps_anonymous_volumes
from pyswarm.objects import SLOT_OF_LABEL, Service, Volume
from pyswarm.objects.volume_operations import Copy, Load, Move, Restore
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.tasks.states import live
from pyswarm.rules.volumes.data_loss import anonymous_paths, mounted_names
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_groups import mounts_device
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.phrases import Phrase, phrase


def describe_deletions(staged: Staged) -> Iterator[Draft]:
    restorable = {volume.id for volume in staged.deleted(Volume) if not is_kept(volume)}
    for volume in sorted([*staged.deleted(Volume), *_list_of_previews(staged)], key=display_name):
        if mounts_device(volume.spec):
            yield Draft("goes", _title(volume))
            yield Draft("stays", phrase("The data in the device or share that {} mounts", quote_name(volume)))
        elif volume.id in restorable:
            yield Draft(
                "goes",
                phrase("{}, whose data stays as a restore point for seven days", _title(volume)),
                volume,
            )
        else:
            yield Draft("goes", phrase("{} and its data on all nodes, for good", _title(volume)), volume)
        if volume.backups.at:
            yield Draft("stays", phrase("The backups of {}, at their destination", quote_name(volume)))


def describe_kept_data(staged: Staged) -> Iterator[Draft]:
    """Name the volumes that outlast their stack or a service."""
    removed = list_removed_services(staged)
    if not removed and not staged.removed_stacks:
        return
    is_mounted, owners = mounted_names(removed), {service.spec.name for service in removed}
    going = {volume.id for volume in _list_of_previews(staged)}
    for volume in sorted(staged.view.volumes(), key=display_name):
        if volume.id in going or volume.is_scratch or is_kept(volume) or volume.node_path:
            continue
        is_of_stack = stack_of(volume) in staged.removed_stacks
        is_inherited = volume.owner is not None and volume.owner.service in owners
        if is_of_stack or is_inherited or is_mounted(volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name)):
            yield Draft("stays", _title(volume), volume)


def describe_discarded_data(staged: Staged) -> Iterator[Draft]:
    """Name the anonymous volumes that end with their tasks, and so have no record."""
    for service in list_removed_services(staged):
        tasks = list(filter(live, staged.view.tasks_of_service(service.id)))
        if tasks and not keeps_anonymous_volumes(service.spec):
            for path in anonymous_paths(service.spec, tasks):
                text = f"The anonymous volume of `{service.spec.name}` at `{path}`, whose data becomes a restore point"
                yield Draft("goes", about(text, service))


def describe_transfers(staged: Staged) -> Iterator[Draft]:
    """Describe the moves and restores that begin."""
    view, begun = staged.view, list[Volume]()
    for before, volume in staged.changed(Volume):
        if volume is None:
            continue
        move, name = volume.move, quote_name(volume)
        earlier = before and before.move
        if move is None and earlier:
            yield Draft("changes", phrase("The move or restore of {} is cancelled", name))
        if move is None or move == earlier or isinstance(move.operation, Load):
            continue
        begun.append(volume)
        target = view.hostname(move.to)
        if isinstance(move.operation, Move):
            yield Draft("changes", phrase("{} moves to `{}`", _title(volume), target), volume)
            continue
        data = _describe_source(staged, move.operation)
        yield Draft("changes", phrase("{} gets the data of {}, on `{}`", _title(volume), data, target))
        if before and view.is_ready(before.node_id):
            yield Draft("stays", phrase("The present data of {}, as a restore point", name), volume)
    if services := _list_services(view, begun):
        is_restore = any(volume.gets_new_data for volume in begun)
        reason = "for a restart with the restored data" if is_restore else "for the last step of the copy"
        yield Draft("pauses", phrase("{}, {}", list_names(services), reason))


def _describe_source(staged: Staged, operation: Restore | Copy) -> Phrase | str:
    if isinstance(operation, Restore):
        saved_at = operation.expected_time
        return "the backup" + (f" of {human.ago(saved_at, staged.tx.now).lower()}" if saved_at else "")
    source = staged.view.by_name(Volume, operation.source)
    if source and is_kept(source):
        return f"the restore point of {human.ago(source.kept_at, staged.tx.now).lower()}"
    return quote_name(source) if source else "another volume"


def describe_new_homes(staged: Staged) -> Iterator[Draft]:
    """Describe the volumes that get another home node without their present data, as in a failover."""
    view = staged.view
    rehomed = [(old, new) for old, new in staged.updated(Volume) if new.node_id not in ("", old.node_id)]
    for before, volume in rehomed:
        replica = next((copy for copy in before.copies if copy.node_id == volume.node_id), None)
        data = (
            f"its replica of {human.ago(replica.at, staged.tx.now).lower()}" if replica else "no data copied"
        )
        target = view.hostname(volume.node_id)
        yield Draft("changes", phrase("{} continues on `{}`, with {}", _title(volume), target, data))
    for node_id, volumes in group_by(
        (old for old, _ in rehomed if old.node_id), lambda old: old.node_id
    ).items():
        text = phrase(
            "The data of {} on `{}`, which is no longer used", list_names(volumes), view.hostname(node_id)
        )
        yield Draft("stays", text)
    if services := _list_services(view, [volume for _, volume in rehomed]):
        yield Draft("changes", phrase("The tasks of {} start there", list_names(services)))


def _title(volume: Volume) -> Phrase:
    if is_kept(volume):
        return phrase("{} {}", "Checkpoint" if volume.is_checkpoint else "Replaced data", quote_name(volume))
    return phrase("{} {}", "Anonymous volume" if volume.owner else "Volume", quote_name(volume))


def _list_of_previews(staged: Staged) -> list[Volume]:
    """Return the volumes that `manager.releases.preview_cleanup` deletes after this change."""
    stacks = (staged.view.stack(preview.stack) for preview in list_removed_previews(staged))
    return [volume for stack in stacks for volume in stack.members(Volume)]


def _list_services(view: View, volumes: Sequence[Volume]) -> list[Service]:
    services = (service for volume in volumes for service in query.services_with_volume(view, volume))
    return [service for service in services if not (service.spec.stopped or service.pending_delete)]
