"""Decides what a checkpoint of a stack copies, and which older checkpoints it displaces. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from manager.core.state import View
from manager.data.volumes.copies import writing_services
from manager.data.volumes.groups import groups
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, recorded_stack, workload_of
from pyswarm.objects import Checkpoint, RestorePoint, Service, Volume
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.data.contents import contents_of_service, holds_database, server_contents
from pyswarm.rules.data.mounts import written_sources
from pyswarm.rules.tasks.states import is_global
from pyswarm.rules.volumes.generations import has_data
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_state import is_committed, on_its_way
from pyswarm.rules.volumes.volume_titles import bound_path

KEPT_CHECKPOINTS = 3
NO_DATABASE = "none of its volumes holds a database"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckpointPlan:
    """Each batch of volumes is on one node, and is copied from one snapshot."""

    databases: Sequence[Sequence[Volume]] = ()
    """Either all of these are copied, or there is no checkpoint: its files would be older than a database."""
    files: Sequence[Sequence[Volume]] = ()
    left_out: dict[str, str] = field(default_factory=dict[str, str])
    """The title of each volume that cannot be copied and the cause, by its name."""
    obstacle: str = ""

    @property
    def volumes(self) -> list[Volume]:
        return [volume for batch in (*self.databases, *self.files) for volume in batch]

    def without(self, failures: Mapping[str, str]) -> CheckpointPlan:
        """Return what remains if these volumes cannot be copied. `failures` has the causes, by name."""
        for volume in (volume for batch in self.databases for volume in batch):
            if volume.spec.name in failures:
                return CheckpointPlan(
                    obstacle=f"{title(volume)} cannot be copied: {failures[volume.spec.name]}"
                )
        files = ([volume for volume in batch if volume.spec.name not in failures] for batch in self.files)
        titles = {volume.spec.name: title(volume) for volume in self.volumes}
        left_out = {name: f"{titles.get(name, name)}: {cause}" for name, cause in failures.items()}
        return replace(self, files=list(filter(None, files)), left_out=self.left_out | left_out)

    def summarize(self) -> Checkpoint:
        left_out = tuple(sorted(self.left_out.values()))
        return Checkpoint(volumes=tuple(map(title, self.volumes)), left_out=left_out, obstacle=self.obstacle)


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


def plan_checkpoint(view: View, stack: str) -> CheckpointPlan:
    """Return the plan for the data that the stack's services write now."""
    services = _list_services(view, stack)
    writers = _find_writers(view, stack, services)
    written = sorted(filter(None, (view.get(Volume, id) for id in writers)), key=title)
    owners = list_database_services(view, stack)
    contents = [content for service in owners for content in contents_of_service(service)]
    for content in contents:
        if content.source.startswith("/") and holds_database([content]):
            return CheckpointPlan(
                obstacle=f"its database is in a node's directory, {content.source}, and not in a volume"
            )
    # A server's other volumes may have its log or its tablespaces.
    servers = {service.spec.name for service in owners if server_contents(contents_of_service(service))}
    owner_names = {service.spec.name for service in owners}
    databases = [
        volume
        for volume in written
        if (writers[volume.id] & owner_names and holds_database(volume.contents))
        or (writers[volume.id] & servers and volume.node_id)
    ]
    if not databases:
        return CheckpointPlan(obstacle=NO_DATABASE)
    own = {service.spec.name for service in services}
    obstacles = {
        volume.spec.name: obstacle
        for volume in written
        if (obstacle := _find_obstacle(view, stack, volume, writers[volume.id] - own))
    }
    files = {volume.id for volume in written if volume not in databases}
    return CheckpointPlan(
        databases=list(group_by(databases, lambda volume: volume.node_id).values()),
        files=sorted(groups(view, lambda volume: volume.id in files), key=lambda batch: title(batch[0])),
    ).without(obstacles)


def _find_writers(view: View, stack: str, services: Sequence[Service]) -> dict[str, set[str]]:
    """Return the names of all services that write to each volume which one of `services` writes, by the volume's id."""
    names = {name for service in services for name in written_sources(service.spec, "volume", "cluster")}
    mounted = filter(None, (view.by_name(Volume, name) for name in sorted(names)))
    writers = {
        volume.id: set(writing_services(view, volume))
        for volume in (*view.stack(stack).members(Volume), *mounted)
        if volume.node_id or volume.scattered or volume.contents  # any other has never been written
    }
    own = {service.spec.name for service in services}
    return {id: names for id, names in writers.items() if names & own}


def _find_obstacle(view: View, stack: str, volume: Volume, strangers: set[str]) -> str:
    home = view.node(volume.node_id)
    if stack_of(volume) != stack:  # a stack returns only its own data
        return "it is external"
    if any(not _is_one_off(view, name) for name in strangers):
        return "a service outside the stack writes to it too"
    if not volume.node_id or volume.spec.driver.options:
        return "its data is not on a single node's own disk"
    if home is None or not view.is_ready(home.id) or not has_data(volume):
        return "no reachable node has its data"
    # Until its commit, a replacement leaves the data as it is.
    if volume.move is not None and (volume.replacement is None or is_committed(volume)):
        return f"its data is {on_its_way(volume)}"
    return ""


def _is_one_off(view: View, name: str) -> bool:
    service = view.service_named(name)
    return service is not None and workload_of(service.spec) is ONE_OFF


def list_displaced(view: View, stack: str) -> list[RestorePoint]:
    """Return the checkpoints beyond `KEPT_CHECKPOINTS`.

    Repeated attempts at a release may each damage the data further, so the checkpoint before the first one stays."""
    checkpoints = [m for m in view.stack(stack).restore_points if m.kind == "checkpoint" and not m.removed_at]
    good = {old.number for old in view.revisions(stack) if old.state == "succeeded" and not old.automatic}
    last_good = max((point.revision for point in checkpoints if point.revision in good), default=0)
    protected = [point for point in checkpoints if point.revision == last_good][:1]
    others = [point for point in checkpoints if point not in protected]
    return others[: max(0, len(checkpoints) - KEPT_CHECKPOINTS)]
