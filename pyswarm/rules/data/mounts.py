"""Says which mounts hold a service's data, and what follows from that for its tasks.

A spec shows where data may be. `pyswarm.rules.data.contents` adds what the nodes have found there."""

from collections.abc import Iterable, Sequence
from enum import Enum, auto

from pyswarm.objects import MountContent, Service, Task
from pyswarm.objects.anonymous_volumes import clean_path, is_within, uncovered_paths
from pyswarm.rules.data.contents import contents_of_service, place_of, server_contents
from pyswarm.rules.data.engines import CACHE_ENGINES
from pyswarm.specs import Mount, ServiceSpec


class _Path(Enum):
    MACHINE = auto()
    """Every machine provides it itself, so there is nothing to inspect, save or move."""
    SETTINGS = auto()
    """Users keep settings and scratch files there. Those are worth saving, but count as data only if they are a
    database."""
    DATA = auto()


_MACHINE_PATHS = (
    *("/dev", "/proc", "/sys", "/run", "/var/run", "/var/log", "/boot"),
    *("/bin", "/sbin", "/lib", "/lib64", "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib64", "/usr/libexec"),
    *("/etc/localtime", "/etc/timezone", "/etc/machine-id"),
    *("/usr/share/zoneinfo", "/usr/share/ca-certificates"),
    *("/var/lib/docker", "/var/lib/containerd", "/var/lib/dbus", "/var/lib/pyswarm/agent"),
)
_PATHS = {
    "/run/media": _Path.DATA,  # removable disks
    **dict.fromkeys(_MACHINE_PATHS, _Path.MACHINE),
    **dict.fromkeys(("/etc", "/tmp"), _Path.SETTINGS),
}
"""What a node has at and below these paths. The first match counts, and all other paths are data."""
_SCRATCH_TARGETS = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/cache", "/var/log", "/var/lib/docker")
"""Where a container keeps the files that it can do without after a restart."""
_SCRATCH_NAMES = frozenset({"cache", ".cache", "log", "logs", "tmp", "node_modules", ".next", ".venv"})
"""The directories in which apps keep such files."""


def _classify(source: str) -> _Path:
    path = clean_path(source)
    if path in ("/", "/etc", "/usr", "/var", "/var/lib"):  # a task that gets so much inspects the machine
        return _Path.MACHINE
    return next((kind for top, kind in _PATHS.items() if f"{path}/".startswith(f"{top}/")), _Path.DATA)


def is_machine_path(source: str) -> bool:
    """Return whether a node's path has none of its users' files."""
    return _classify(source) is _Path.MACHINE


def is_system_path(source: str) -> bool:
    """Return whether a bind mount of this path gives access to the node itself, rather than holding data."""
    return _classify(source) is not _Path.DATA


def is_scratch_path(target: str) -> bool:
    """Return whether a normalized path in a container is one for caches, logs or temporary files."""
    is_below_scratch = any(is_within(target, top) for top in _SCRATCH_TARGETS)
    return is_below_scratch or not _SCRATCH_NAMES.isdisjoint(target.split("/"))


def is_worth_keeping(content: MountContent) -> bool:
    """Return whether a user would miss what a mount holds. Images also declare their caches as volumes."""
    return content.has_content and (not is_scratch_path(content.target) or bool(server_contents([content])))


def is_lasting_database(content: MountContent) -> bool:
    """Return whether the mount holds a database without which its service runs on wrong data."""
    database = content.database
    return database is not None and database.engine not in CACHE_ENGINES and is_worth_keeping(content)


def file_binds(mounts: Iterable[Mount]) -> list[Mount]:
    """Return the binds of users' files and directories, including the read-only ones."""
    return [mount for mount in mounts if mount.type == "bind" and not is_machine_path(mount.source)]


def is_written(mount: Mount) -> bool:
    """Return whether a task can leave files in the mount that outlast it."""
    if mount.type == "bind":
        return not mount.read_only and not is_machine_path(mount.source)
    return not mount.read_only and mount.type in ("volume", "cluster")


def inspected_mounts(mounts: Sequence[Mount], image_volumes: Iterable[str]) -> list[Mount]:
    """Return the mounts about which a node reports: the written ones, with those that only the image declares."""
    return [
        *filter(is_written, mounts),
        *(Mount(target=path) for path in uncovered_paths(image_volumes, mounts)),
    ]


def written_sources(spec: ServiceSpec, *types: str) -> set[str]:
    """Return the names of the volumes and the node paths that a service can write to, or those of these types."""
    mounts = (mount for mount in spec.task.container.mounts if not types or mount.type in types)
    return {place_of(mount).source for mount in mounts if is_written(mount) and mount.source}


def share_data(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Return whether both services write to the same volume or directory."""
    return not written_sources(one).isdisjoint(written_sources(other))


def may_hold_data(task: Task) -> bool:
    """Return whether the task has a place for data, even an empty one. Its status must list the image's volumes."""
    mounts = inspected_mounts(task.spec.container.mounts, task.status.image_volumes)
    has_place = any(mount.type != "bind" or not is_system_path(mount.source) for mount in mounts)
    return has_place or bool(server_contents(task.status.contents))


def database_sources(service: Service) -> list[str]:
    """Return the named volumes and node paths in which the service has a database server's files."""
    return [content.source for content in server_contents(contents_of_service(service)) if content.source]
