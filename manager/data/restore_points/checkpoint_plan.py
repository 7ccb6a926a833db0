"""Decides what a checkpoint of a stack saves, and which older checkpoints it displaces. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from manager.core.state import View
from manager.data.restore_points.recording import list_unrecorded_binds
from manager.data.volumes.copies import list_writers
from manager.data.volumes.directories import Place, list_places
from manager.data.volumes.groups import groups
from manager.mounts.backup_series import destination_of
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import SLOT_OF_LABEL, Checkpoint, RestorePoint, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path, is_within
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.data.contents import contents_of_service, holds_database, server_contents
from pyswarm.rules.data.mounts import written_sources
from pyswarm.rules.tasks.states import is_global, lost
from pyswarm.rules.volumes.backup_rules import as_used_by, exclusion
from pyswarm.rules.volumes.directories import has_stand_in, is_recorded, list_wanted_paths
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_state import is_committed, on_its_way
from pyswarm.rules.volumes.volume_titles import bound_path
from pyswarm.specs import ServiceSpec

KEPT_CHECKPOINTS = 3
NOT_ON_OWN_DISK = "no task has found it on a node's own disk"

Batch = Sequence[Volume]
"""Volumes on one node that are saved from one snapshot."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckpointPlan:
    databases: Sequence[Batch] = ()
    files: Sequence[Batch] = ()
    """They are saved after the databases, which may refer to them."""
    migrates: bool = False
    """Whether a `pre_deploy` command follows, so that the checkpoint may cost what it must."""
    needed: frozenset[str] = frozenset()
    """The names of the volumes and directories without which the checkpoint is no way back."""
    backed_up: frozenset[str] = frozenset()
    """The names of the volumes that have a backup destination."""
    unsaved: dict[str, str] = field(default_factory=dict[str, str])
    """The title of each volume or directory that cannot be saved and the cause, by its name."""
    unseen: Sequence[Place] = ()
    """The nodes' directories that the migration may find files in, although no task has reported on them."""

    @property
    def volumes(self) -> list[Volume]:
        return [volume for batch in (*self.databases, *self.files) for volume in batch]

    @property
    def obstacles(self) -> list[str]:
        return sorted(text for name, text in self.unsaved.items() if name in self.needed)

    def insists_on(self, batch: Batch) -> bool:
        """Return whether the batch is saved even beyond the limits of a copy."""
        return self.migrates and not self.needed.isdisjoint(names_of(batch))

    def has_backups(self, batch: Batch) -> bool:
        return self.backed_up.issuperset(names_of(batch))

    def without(self, failures: Mapping[str, str]) -> CheckpointPlan:
        """Return what remains if these volumes cannot be saved. `failures` has the causes, by name."""

        def remaining(batches: Sequence[Batch]) -> list[Batch]:
            return list(
                filter(None, ([v for v in batch if v.spec.name not in failures] for batch in batches))
            )

        titles = {volume.spec.name: title(volume) for volume in self.volumes}
        unsaved = {name: f"{titles.get(name, name)}: {cause}" for name, cause in failures.items()}
        return replace(
            self,
            databases=remaining(self.databases),
            files=remaining(self.files),
            unsaved=self.unsaved | unsaved,
        )

    def summarize(self, *, is_accepted: bool) -> Checkpoint:
        """`is_accepted` says that a user prefers an incomplete checkpoint to none."""
        if self.obstacles and not is_accepted:
            return Checkpoint(obstacle="; ".join(self.obstacles))
        unseen = sorted({f"any files in {path}" for _, path in self.unseen})
        return Checkpoint(
            volumes=(*map(title, self.volumes), *unseen), left_out=tuple(sorted(self.unsaved.values()))
        )


def names_of(batch: Batch) -> list[str]:
    return [volume.spec.name for volume in batch]


def title(volume: Volume) -> str:
    return bound_path(volume) or display_name(volume)


def list_database_services(view: View, stack: str) -> list[Service]:
    """Return the stack's services that write to a database's files. Those of a global service belong to each node."""
    return [
        service
        for service in _list_services(view, stack)
        if not is_global(service) and holds_database(contents_of_service(service))
    ]


def _list_services(view: View, stack: str) -> list[Service]:
    members = view.stack(stack).members(Service)
    return [service for service in members if recorded_stack(service.spec) and not service.pending_delete]


def plan_checkpoint(view: View, stack: str, migrated: Sequence[ServiceSpec] = ()) -> CheckpointPlan:
    """Return the plan for the data that the stack's services write now. If `pre_deploy` commands follow, `migrated` has
    the deploy's services, whose data is saved too."""
    services = _list_services(view, stack)
    written = sorted(_list_written(view, stack, services, migrated), key=title)
    # A server's other volumes may have its log or its tablespaces.
    servers = {s.id for s in list_database_services(view, stack) if server_contents(contents_of_service(s))}
    databases = [
        volume
        for volume in written
        if holds_database(volume.contents)
        or any(writer.id in servers for writer in list_writers(view, volume))
    ]
    files = {volume.id for volume in written if volume not in databases}
    file_groups = sorted(groups(view, lambda volume: volume.id in files), key=lambda group: title(group[0]))
    needed = {v.spec.name for v in (written if migrated else databases) if not _is_optional(stack, v)}
    obstacles = {v.spec.name: cause for v in written if (cause := _find_obstacle(view, stack, v))}
    contents = [content for service in services for content in contents_of_service(service)]
    for directory in list_unrecorded_binds(view, stack):
        if directory.name not in list_wanted_paths([service.spec for service in services]):
            obstacles[directory.name] = "it has opted out"
        elif found := [content for content in contents if clean_path(content.source) == directory.name]:
            obstacles[directory.name] = NOT_ON_OWN_DISK
            if migrated or holds_database(found):
                needed.add(directory.name)
    recorded = {(volume.node_id, volume.node_path) for volume in written}
    paths = {
        path
        for path in list_wanted_paths(migrated) - obstacles.keys()
        if not is_recorded(view.directories(), stack, path)
    }

    def split(volumes: Sequence[Volume]) -> list[Batch]:
        """A volume that has opted out must not keep the others from being saved."""
        return list(group_by(volumes, lambda v: (v.node_id, _is_optional(stack, v))).values())

    return CheckpointPlan(
        databases=split(databases),
        files=[batch for group in file_groups for batch in split(group)],
        migrates=bool(migrated),
        needed=frozenset(needed),
        backed_up=frozenset(volume.spec.name for volume in written if destination_of(view, volume)),
        unseen=[place for place in list_places(view, migrated, paths) if place not in recorded],
    ).without(obstacles)


def _list_written(
    view: View, stack: str, services: Sequence[Service], migrated: Sequence[ServiceSpec]
) -> list[Volume]:
    """Return the volumes with data that one of these services writes, or will write."""
    specs, ids = (*(service.spec for service in services), *migrated), {service.id for service in services}
    names = {name for spec in specs for name in written_sources(spec, "volume", "cluster")}
    # A service that was removed gets its anonymous volumes back.
    returning = {spec.name for spec in migrated} - {service.spec.name for service in services}

    def is_written(volume: Volume) -> bool:
        if volume.scrub or has_stand_in(volume, view.directories()):
            return False
        if volume.is_unused:  # a service that is new, or was removed, finds its directory too
            is_covered = is_recorded(view.directories(), stack, volume.node_path)
            return volume.node_path in list_wanted_paths(migrated) and not is_covered
        if volume.owner and volume.owner.service in returning:
            return True
        is_named = volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name) in names
        return is_named or any(writer.id in ids for writer in list_writers(view, volume))

    mounted = filter(None, (view.by_name(Volume, name) for name in sorted(names)))
    volumes = {
        volume.id: as_used_by(volume, (service.spec for service in list_writers(view, volume)))
        for volume in (*view.stack(stack).members(Volume), *mounted)
    }
    written = [volume for volume in volumes.values() if _may_have_data(volume) and is_written(volume)]
    return [volume for volume in written if not any(_contains(other, volume) for other in written)]


def _contains(outer: Volume, inner: Volume) -> bool:
    """Return whether both stand for directories of one node, and the first has the other below it."""
    are_neighbours = bool(outer.node_path) and outer.node_id == inner.node_id
    return (
        are_neighbours and inner.node_path != outer.node_path and is_within(inner.node_path, outer.node_path)
    )


def _may_have_data(volume: Volume) -> bool:
    if options := volume.spec.driver.options:
        return bool(volume.uses) and options.get("type") != "tmpfs"
    return bool(volume.stored_on or volume.scattered)


def _is_optional(stack: str, volume: Volume) -> bool:
    """Return whether the volume has opted out, or a restore of the stack would not return it."""
    return stack_of(volume) != stack or exclusion(volume) in ("opted-out", "per-node")


def _find_obstacle(view: View, stack: str, volume: Volume) -> str:
    if stack_of(volume) != stack:  # a stack returns only its own data
        return "it is external"
    if not volume.node_id or volume.spec.driver.options:
        return "its data is not on a single node's own disk"
    return "no reachable node has its data" if lost(view.node(volume.node_id)) else ""


def find_unsettled(plan: CheckpointPlan) -> dict[str, str]:
    """Return, by name, why volumes can be saved only later. Until its commit, a replacement leaves data as it is."""
    return {
        volume.spec.name: f"its data is {on_its_way(volume)}"
        for volume in plan.volumes
        if volume.move is not None and (volume.replacement is None or is_committed(volume))
    }


def list_displaced(view: View, stack: str) -> list[RestorePoint]:
    """Return the checkpoints beyond `KEPT_CHECKPOINTS`.

    Repeated attempts at a release may each damage the data further, so the checkpoint before the first one stays."""
    checkpoints = [m for m in view.stack(stack).restore_points if m.kind == "checkpoint" and not m.removed_at]
    good = {old.number for old in view.revisions(stack) if old.state == "succeeded" and not old.automatic}
    last_good = max((point.revision for point in checkpoints if point.revision in good), default=0)
    protected = [point for point in checkpoints if point.revision == last_good][:1]
    others = [point for point in checkpoints if point not in protected]
    return others[: max(0, len(checkpoints) - KEPT_CHECKPOINTS)]
