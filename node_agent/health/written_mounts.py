"""Finds the paths that tasks write to, and the mounts that hold them. Does no I/O."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from node_agent.storage.mounts import MountEntry
from pyswarm.objects import Task, TaskState, alive, volume_name
from pyswarm.objects.anonymous_volumes import generated_name, mounts_of, unwritten_paths
from pyswarm.plumbing.grouping import group_by

FAILURE_COUNTS = 600.0
"""Seconds for which a failed task still counts as a writer, since a full disk may be why it has failed."""
_SYSTEM = ("/proc/", "/sys/", "/dev/", "/run/")
_REMOVABLE_MEDIA = "/run/media/"
_NOT_DISKS = ("autofs", "overlay")
"""The types of mount that are not asked: one would mount something, and the other is a container's root."""


@dataclass(frozen=True, slots=True)
class Write:
    """A path on this machine that a service's tasks can write to."""

    service: str
    path: Path
    has_submounts: bool = False
    """Whether the tasks also get the mounts below the path."""


def list_writes(tasks: Iterable[Task], state: Path, now: float) -> frozenset[Write]:
    """Return the writable binds, volumes and layers of the tasks. `state` is the agent's state directory."""
    writers: list[Task] = []
    for own in group_by(tasks, lambda task: task.service_name).values():
        living = [task for task in own if alive(task.status.state)]
        writers += living or [task for task in own if _has_just_failed(task, now)]
    return frozenset(write for task in writers for write in _writes_of(task, state))


def _has_just_failed(task: Task, now: float) -> bool:
    ended_at = task.status.finished_at or task.status.timestamp
    return task.status.state == TaskState.FAILED and now - ended_at < FAILURE_COUNTS


def _writes_of(task: Task, state: Path) -> Iterator[Write]:
    service = task.service_name
    if not task.spec.container.read_only:
        yield Write(service, state / "tasks")
    volumes = [generated_name(task.layer or task.id, path) for path in unwritten_paths(task)]
    for mount in mounts_of(task):
        if mount.read_only:
            continue
        if mount.type == "bind":
            # A task that gets the whole machine inspects it, and does not keep data on all its disks.
            yield Write(service, Path(mount.source), not mount.bind_non_recursive and mount.source != "/")
        elif name := volume_name(task, mount):
            volumes.append(name)
    yield from (Write(service, state / "volumes" / name / "_data") for name in volumes)


def can_fill_up(mount: MountEntry) -> bool:
    """Return whether tasks may keep data on this mount."""
    is_system = f"{mount.point}/".startswith(_SYSTEM) and not mount.point.startswith(_REMOVABLE_MEDIA)
    return not (mount.read_only or is_system or mount.type in _NOT_DISKS)
