"""Names the anonymous volumes that a replica keeps from one task to the next. Does no I/O.

An anonymous volume starts as its task's own, and is deleted with it. Once a task of a Compose-style stack has written
to it, the agent keeps it and reports that (`TaskStatus.written_volumes`). The managers then record it as an ordinary
volume, and the replica's later tasks mount it by name (`Task.kept_volumes`)."""

from __future__ import annotations

import hashlib
import posixpath
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from pyswarm.specs import Mount

if TYPE_CHECKING:
    from pyswarm.objects.tasks import Task

SERVICE_LABEL = "pyswarm.anonymous-volume.service"
"""On a kept volume and its mounts: the name of its service."""
REPLICA_LABEL = "pyswarm.anonymous-volume.replica"
"""On a kept volume: its slot number, or its node's id for a global service."""
PATH_LABEL = "pyswarm.anonymous-volume.path"
"""On a kept volume: where it is mounted."""
RENEWED_LABEL = "pyswarm.anonymous-volume.renewed"
"""On a container and the volumes that it wrote: the time of the last `--renew-anon-volumes`, which sorts as text."""
DISCARD_LABEL = "pyswarm.anonymous-volume.discard"
"""On a container: its service has `keep_anonymous_volumes: false`."""


def clean_path(path: str) -> str:
    """Return the normalized absolute path. normpath by itself would keep two leading slashes."""
    return "/" + posixpath.normpath("/" + path).strip("/")


def generated_name(owner: str, path: str) -> str:
    """Return the name of the anonymous volume that a task or standalone container creates at a normalized path."""
    return hashlib.sha256(f"{owner} {path}".encode()).hexdigest()


def is_anonymous(mount: Mount) -> bool:
    return mount.type == "volume" and not mount.source


def is_kept(mount: Mount) -> bool:
    """Return whether `mounts_of` has given this mount the name of a kept volume."""
    return SERVICE_LABEL in mount.volume_labels


def mounts_of(task: Task) -> Sequence[Mount]:
    """Return the task's mounts with the names of its kept volumes, including those that only its image declares."""
    mounts = task.spec.container.mounts
    if not task.kept_volumes and not task.status.written_volumes:
        return mounts
    names = {path: generated_name(task.id, path) for path in task.status.written_volumes}
    names.update(task.kept_volumes)

    def with_name(mount: Mount) -> Mount:
        if not is_anonymous(mount) or not (name := names.get(clean_path(mount.target))):
            return mount
        return replace(
            mount, source=name, volume_labels={**mount.volume_labels, SERVICE_LABEL: task.service_name}
        )

    declared = sorted(names.keys() - {clean_path(mount.target) for mount in mounts})
    return [with_name(mount) for mount in (*mounts, *(Mount(target=path) for path in declared))]


def unwritten_paths(task: Task) -> list[str]:
    """Return the paths of the task's anonymous volumes that are not kept yet."""
    mounts = {clean_path(mount.target): mount for mount in mounts_of(task)}
    declared = set(map(clean_path, task.status.image_volumes)) - mounts.keys()
    return sorted(
        declared | {path for path, mount in mounts.items() if is_anonymous(mount) and not mount.read_only}
    )
