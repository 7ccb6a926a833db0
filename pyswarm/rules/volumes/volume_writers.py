"""Finds the changes that give a volume several writers, and the databases that have several servers. Does no I/O."""

import posixpath
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import SLOT_OF_LABEL, Reason, Service, Task, Volume
from pyswarm.rules.data.contents import place_of, server_contents
from pyswarm.rules.data.engines import SERVER_PROGRAMS
from pyswarm.rules.data.mounts import is_written
from pyswarm.rules.data.versions import list_data_directories
from pyswarm.rules.secrets.values import HIDDEN
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.tasks.states import running, wanted
from pyswarm.rules.volumes.directories import writes_within
from pyswarm.rules.volumes.volume_groups import needs_several_nodes
from pyswarm.specs import Mount, ServiceSpec, with_replicas
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_Files = tuple[str, str, tuple[str, ...]]


class Writer(NamedTuple):
    """A service's writable mount of a named volume, or of a node's directory with a database."""

    service: str
    volume: str
    """A volume's name, or a node's path."""
    subpath: str
    target: str
    program: tuple[str, ...]
    """Equal for two copies of a server, and different for a server and its backup sidecar."""
    tasks: int
    """How many of the service's tasks may have the same files at once."""
    is_remote: bool
    """Whether all nodes see the same files, as with NFS."""
    is_server: bool
    """Whether the service's image is known to run a database server on this mount."""
    constraints: frozenset[str] = frozenset()
    """For a node's path: where the service may run. Services on separate nodes have separate directories."""

    @property
    def files(self) -> _Files:
        """Return a key that is equal for the writers of the same files."""
        return self.volume, self.subpath, tuple(sorted(self.constraints))


def writers_of(spec: ServiceSpec, databases: Collection[str]) -> Iterator[Writer]:
    """Yield the service's writers. A job has none, because it ends. A stopped service keeps its writers, so that
    starting it again is no change. `databases` are the sources known to hold one: sharing any other bind is usual."""
    if spec.mode.kind not in ("replicated", "global") or (spec.standalone and spec.stopped):
        return
    most = spec.autoscale.max if spec.autoscale else spec.mode.replicas
    for mount in spec.task.container.mounts:
        kind = mount.volume_driver.options.get("type") if mount.volume_driver else None
        place, is_bind = place_of(mount), mount.type == "bind"
        is_shared = place.source in databases if is_bind else mount.type == "volume" and mount.source
        if not is_shared or not is_written(mount) or ".Task." in mount.source or kind == "tmpfs":
            continue
        name, is_remote = place.source.replace("{{.Service.Name}}", spec.name), kind not in (None, "none")
        tasks = 2 if spec.mode.kind == "global" else most
        if spec.volumes_per_slot and not is_bind:
            name, tasks = f"{name}.1", min(tasks, 1)
        elif not is_remote and needs_several_nodes(with_replicas(spec, 2)):  # one task on each node's disk
            tasks = min(tasks, 1)
        program = _identify_program(spec, mount)
        constraints = frozenset(spec.task.placement.constraints if is_bind else ())
        is_server = not list_own_words(spec) and place.target in list_data_directories(spec.task)
        yield Writer(
            spec.name, name, place.subpath, place.target, program, tasks, is_remote, is_server, constraints
        )


def _identify_program(spec: ServiceSpec, mount: Mount) -> tuple[str, ...]:
    container = spec.task.container
    image = posixpath.basename(container.image.partition("@")[0]).partition(":")[0]
    directories = (entry for entry in container.env if entry.startswith("PGDATA="))
    return image, mount.target, *list_own_words(spec), *directories


def list_own_words(spec: ServiceSpec) -> tuple[str, ...]:
    """Return the service's command, or nothing if it runs its image's own program, perhaps with other options."""
    words = (*(spec.task.container.command or ()), *(spec.task.container.args or ()))
    is_default = (
        not words or words[0].startswith(("-", HIDDEN)) or posixpath.basename(words[0]) in SERVER_PROGRAMS
    )
    return () if is_default else words


def mounts_volume(spec: ServiceSpec, volume: Volume) -> bool:
    if volume.node_path:
        return stack_of(spec) == stack_of(volume) and writes_within(
            spec.task.container.mounts, volume.node_path
        )
    name = volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name)
    is_inherited = volume.owner is not None and volume.owner.service == spec.name
    return is_inherited or any(mount.source == name for mount in spec.task.container.mounts)


def lasting_specs(services: Iterable[Service]) -> list[ServiceSpec]:
    return [service.spec for service in services if not (service.pending_delete or service.retiring)]


def added_writers(
    before: Collection[ServiceSpec],
    after: Collection[ServiceSpec],
    volumes: Collection[Volume],
    databases: Collection[str],
) -> list[Reason]:
    """Compare all services before and after a change, and return a reason for each volume that gets several writers.

    A reason names only services that the change touches, since its user may not see the others."""
    earlier, existing = _group_writers(before, volumes, databases), {spec.name for spec in before}
    with_data = {volume.spec.name for volume in volumes if volume.node_id or volume.scattered}
    reasons: list[Reason] = []
    for files, new in sorted(_group_writers(after, volumes, databases).items()):
        old, volume = earlier.get(files, []), new[0].volume
        (old_total, old_copies), (total, copies) = _count_tasks(old), _count_tasks(new)
        names = {writer.service for writer in new if writer not in old}
        is_used = old or volume in with_data or volume in databases or names & existing
        if _count_servers(old, databases) <= 1 < _count_servers(new, databases):
            code = Code.SECOND_DATABASE_SERVER
        elif old_copies <= 1 < copies or (is_used and old_total <= 1 < total):
            code = Code.SECOND_WRITER if is_used else Code.NEW_SHARED_VOLUME
        else:
            continue
        reasons.append(reason(code, volume=volume, service=", ".join(sorted(names))))
    return list(dict.fromkeys(reasons))


def _group_writers(
    specs: Collection[ServiceSpec], volumes: Iterable[Volume], databases: Collection[str]
) -> dict[_Files, list[Writer]]:
    """Group the writers by their files, without steps that end and files that every deploy ships."""
    per_node = {volume.spec.name for volume in volumes if volume.spec.per_node}
    steps = find_steps(specs)
    groups: dict[_Files, list[Writer]] = defaultdict(list)
    for spec in specs:
        shipped = per_node & {mount.source for mount in spec.task.container.mounts if mount.project_path}
        for writer in writers_of(spec, databases):
            if spec.name not in steps and writer.volume not in shipped:
                groups[writer.files].append(writer)
    return groups


def _count_tasks(writers: Iterable[Writer]) -> tuple[int, int]:
    """Return the number of writing tasks, and the most that run the same program."""
    counts = Counter[tuple[str, ...]]()
    for writer in {writer.service: writer for writer in writers}.values():  # it may mount the volume twice
        counts[writer.program] += writer.tasks
    return counts.total(), max(counts.values(), default=0)


def _count_servers(writers: Sequence[Writer], databases: Collection[str]) -> int:
    """Return how many database servers run on the writers' files. A backup sidecar is none."""
    by_image, _ = _count_tasks(writer for writer in writers if writer.is_server)
    _, copies = _count_tasks(writer for writer in writers if writer.volume in databases)
    return max(by_image, copies)


def shared_database(service: Service, tasks: Sequence[Task], services: Collection[Service]) -> Reason | None:
    """Return a problem if a task has a database's files, and another replica or a copy of the service has them too."""
    active = [task for task in tasks if running(task) and wanted(task)]
    databases = {c.target: c.source for task in active for c in server_contents(task.status.contents)}
    for own in writers_of(service.spec, databases.values()):
        if own.target not in databases:
            continue
        disks = [None if own.is_remote else task.node_id for task in active if not task.slot_volumes]
        if len(set(disks)) < len(disks) or any(_runs_copy(other, own, disks) for other in services):
            return reason(Code.DATABASE_SHARED, volume=own.volume)
    return None


def _runs_copy(service: Service, writer: Writer, node_ids: Collection[str | None]) -> bool:
    """Return whether another service runs the writer's program on the same files."""
    if service.spec.name == writer.service or service.spec.stopped or not lasting_specs([service]):
        return False
    if HIDDEN in writer.program:  # a viewer cannot tell two scripts apart
        return False
    if writer.volume.startswith("/") and service.path_nodes.get(writer.volume) not in node_ids:
        return False
    return any(
        other.tasks
        and (other.volume, other.subpath, other.program) == (writer.volume, writer.subpath, writer.program)
        for other in writers_of(service.spec, [writer.volume])
    )
