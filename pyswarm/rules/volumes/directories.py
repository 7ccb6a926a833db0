"""Says which of the nodes' directories hold a service's data. Does no I/O.

The managers keep a volume record with a `node_path` for each, so that it has backups and restore points like a volume.
No task mounts that volume, and it never moves. A bound file counts as a directory here."""

import json
from collections.abc import Iterable, Sequence
from contextlib import suppress

from pyswarm.api.node_commands import PathSize
from pyswarm.docker.human import decimal_size
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Task, TaskState, Volume
from pyswarm.objects.anonymous_volumes import clean_path, is_within
from pyswarm.rules.data.mounts import is_machine_path
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.specs import Mount, ServiceSpec

NO_BACKUP_LABEL = "pyswarm.bind.no-backup"
"""On a service: a JSON list with the targets of the mounts that have `backup: false`."""
OPT_OUT = (
    "To leave it out, set `x-pyswarm: {backup: false}` on its mount, "
    f"or give its services the label {BACKUP_LABEL}=false"
)
MEASURE_TIMEOUT = 4.0
"""Seconds for which a notice waits for `MeasurePath`."""


def written_path(mount: Mount) -> str | None:
    """Return the node's path that a task writes through a bind or an `o: bind` volume, unless it is the machine's."""
    source = mount.source if mount.type == "bind" else bound_device(mount.volume_driver)
    return None if mount.read_only or not source or is_machine_path(source) else clean_path(source)


def written_paths(mounts: Iterable[Mount]) -> set[str]:
    return set(filter(None, map(written_path, mounts)))


def _has_opted_out(spec: ServiceSpec) -> bool:
    return "false" in (spec.labels.get(BACKUP_LABEL), spec.task.container.labels.get(BACKUP_LABEL))


def _opted_out_paths(spec: ServiceSpec) -> set[str]:
    """Return the written paths whose mounts have `backup: false`."""
    container = spec.task.container
    mounts = [mount for mount in container.mounts if mount.volume_labels.get(BACKUP_LABEL) == "false"]
    with suppress(KeyError, ValueError, TypeError):
        targets = json.loads(spec.labels[NO_BACKUP_LABEL])
        mounts += [mount for mount in container.mounts if clean_path(mount.target) in targets]
    return written_paths(mounts)


def is_recorded(volumes: Iterable[Volume], stack: str, path: str) -> bool:
    """Return whether one of the volumes stands for a stack's path, or for a directory above it."""
    own = (v for v in volumes if v.node_path and not v.is_unused and stack_of(v) == stack)
    return any(is_within(path, volume.node_path) for volume in own)


def has_stand_in(volume: Volume, directories: Iterable[Volume]) -> bool:
    """Return whether the volume has `o: bind`, and is saved through the record of its directory."""
    device = bound_device(volume.spec.driver)
    return bool(device) and is_recorded(directories, stack_of(volume), device)


def list_wanted_paths(specs: Sequence[ServiceSpec]) -> set[str]:
    """Return the paths that these services write to, except those that have opted out.

    A mount opts its path out. A service's label speaks only for that service, since others may keep data there."""
    paths = written_paths(m for spec in specs if not _has_opted_out(spec) for m in spec.task.container.mounts)
    return paths.difference(*map(_opted_out_paths, specs))


def writes_within(mounts: Iterable[Mount], directory: str) -> bool:
    """Return whether one of the mounts binds the directory or a part of it."""
    return any(is_within(path, directory) for path in written_paths(mounts))


def may_write(mounts: Iterable[Mount], directory: str) -> bool:
    """Like `writes_within`, but a bind of a directory above it counts too."""
    return any(is_within(path, directory) or is_within(directory, path) for path in written_paths(mounts))


def is_writing(task: Task, directory: str) -> bool:
    """Return whether the task has a container that can change the directory on its node."""
    has_container = TaskState.READY < task.status.state <= TaskState.RUNNING
    return has_container and may_write(task.spec.container.mounts, directory)


def announce(path: str, host: str, size: PathSize | None) -> str:
    """Return the notice that precedes a directory's first backup."""
    amount = decimal_size(size["size"]) if size else "size unknown"
    if size and not size["is_whole"]:
        amount = f"at least {amount}"
    return f"backups now include {path} on node {host} ({amount}). {OPT_OUT}"
