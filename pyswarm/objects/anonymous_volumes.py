"""Names the anonymous volumes that a replica keeps from one task to the next. Does no I/O.

An anonymous volume starts as its task's own, and is deleted with it. Once a task of a Compose-style stack has written
to it, it becomes an inherited volume: the agent reports it (`TaskStatus.written_volumes`), the managers record it as an
ordinary volume with a `Volume.owner`, and the replica's later tasks mount it by name (`Task.inherited_volumes`)."""

import hashlib
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from pyswarm.specs import ContainerSpec, Mount
lazy from pyswarm.objects.tasks import Task

ANONYMOUS = "com.docker.volume.anonymous"
"""Docker's label for anonymous volumes. `volume prune` removes the unused ones."""
OWNER_SERVICE_LABEL = "pyswarm.anonymous-volume.service"
"""On an inherited volume and its mounts: the name of its service."""
OWNER_REPLICA_LABEL = "pyswarm.anonymous-volume.replica"
"""On an inherited volume: its slot number, or its node's id for a global service."""
PATH_LABEL = "pyswarm.anonymous-volume.path"
"""On an inherited volume: where it is mounted."""
LEFT_ON_LABEL = "pyswarm.anonymous-volume.left-on"
"""On an inherited volume: the ids of the lost nodes on which its replica left earlier data, separated by spaces."""
RENEWED_LABEL = "pyswarm.anonymous-volume.renewed"
"""On a container and the volumes that it wrote: a counter that each `--renew-anon-volumes` raises."""
DISCARD_LABEL = "pyswarm.anonymous-volume.discard"
"""On a container: its service has `keep_anonymous_volumes: false`."""
HAND_OVER_LABEL = "pyswarm.anonymous-volume.hand-over"
"""On the container of a `pre_deploy` command: its service's first replica inherits the volumes that it writes to."""
SLOT = "{{.Task.Slot}}"
"""The placeholder in a volume's name that is replaced by each task's slot (replica) number."""
SHARED_SLOT = 1
"""The replica whose anonymous volumes `volumes_from` shares."""
GENERATED_NAME = re.compile(r"[0-9a-f]{64}|[0-9a-z]{25,64}-(?P<slot>[0-9]{1,9})(\.[0-9]+)?")
"""The name of a task's or a Compose project's anonymous volume. The operator of a stack cannot choose such a name."""


def clean_path(path: str) -> str:
    """Return the normalized absolute path. normpath by itself would keep two leading slashes."""
    return "/" + posixpath.normpath("/" + path).strip("/")


def generated_name(owner: str, path: str) -> str:
    """Return the name of the anonymous volume that a task or standalone container creates at a normalized path."""
    return hashlib.sha256(f"{owner} {path}".encode()).hexdigest()


def renewal_count(labels: Mapping[str, str]) -> int:
    """Return the value of `RENEWED_LABEL` in a container's or a volume's labels, or 0 if it is missing or invalid."""
    text = labels.get(RENEWED_LABEL, "")
    return int(text) if text.isdecimal() and len(text) < 10 else 0


def uncovered_paths(image_volumes: Iterable[str], mounts: Iterable[Mount]) -> list[str]:
    """Return the normalized paths of the image's volumes that no mount covers, sorted."""
    return sorted(set(map(clean_path, image_volumes)) - {clean_path(mount.target) for mount in mounts})


def writable_paths(image_volumes: Iterable[str], mounts: Sequence[Mount]) -> list[str]:
    """Return the normalized paths of a container's writable anonymous volumes, including its image's, sorted."""
    unnamed = {clean_path(mount.target) for mount in mounts if is_anonymous(mount) and not mount.read_only}
    return sorted(unnamed.union(uncovered_paths(image_volumes, mounts)))


def is_within(path: str, directory: str) -> bool:
    return posixpath.commonpath([clean_path(path), clean_path(directory)]) == clean_path(directory)


def mount_at(mounts: Iterable[Mount], path: str) -> Mount | None:
    """Return the innermost mount that has the path."""
    covering = (mount for mount in mounts if is_within(path, mount.target))
    return max(covering, key=lambda mount: len(clean_path(mount.target)), default=None)


def is_anonymous(mount: Mount) -> bool:
    return mount.type == "volume" and not mount.source


def is_inherited(task: Task, mount: Mount) -> bool:
    """Return whether `mounts_of` has given this mount the name of an inherited volume."""
    return mount.source in _inherited_names(task).values() or mount in task.shared_mounts


def shares_volumes(task: Task) -> bool:
    """Return whether other services mount the task's anonymous volumes, which then count as written from its start."""
    return task.slot == SHARED_SLOT and bool(task.spec.container.shared_with)


def sharing_partners(container: ContainerSpec) -> list[str]:
    """Return the names of the services on the other side of a `volumes_from`, in either direction."""
    return [*container.shared_with, *(source.service for source in container.volume_sources)]


def may_declare(task: Task, path: str) -> bool:
    """Return whether the task's spec or image has an anonymous volume at the path. Any path may, until the task's
    node has read the image."""
    status, mounts = task.status, task.spec.container.mounts
    declared = (
        *status.image_volumes,
        *status.written_volumes,
        *(m.target for m in mounts if is_anonymous(m)),
    )
    return not status.image_id or path in map(clean_path, declared)


def _inherited_names(task: Task) -> dict[str, str]:
    written = {path: generated_name(task.id, path) for path in task.status.written_volumes}
    return written | {path: name for path, name in task.inherited_volumes.items() if may_declare(task, path)}


def mounts_of(task: Task) -> Sequence[Mount]:
    """Return the task's mounts with the names of its inherited volumes, including its image's and shared ones."""
    mounts = task.spec.container.mounts
    if shared := {mount.target for mount in task.shared_mounts}:
        mounts = (*(m for m in mounts if clean_path(m.target) not in shared), *task.shared_mounts)
    if not task.inherited_volumes and not task.status.written_volumes:
        return mounts
    names = _inherited_names(task)

    def with_name(mount: Mount) -> Mount:
        if not is_anonymous(mount) or not (name := names.get(clean_path(mount.target))):
            return mount
        return replace(
            mount, source=name, volume_labels={**mount.volume_labels, OWNER_SERVICE_LABEL: task.service_name}
        )

    declared = uncovered_paths(names, mounts)
    return [with_name(mount) for mount in (*mounts, *(Mount(target=path) for path in declared))]


def unwritten_paths(task: Task) -> list[str]:
    """Return the paths of the task's anonymous volumes that are not inherited volumes yet."""
    return writable_paths(task.status.image_volumes, mounts_of(task))
