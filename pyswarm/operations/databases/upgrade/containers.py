"""Derives a database's container for another version, and finds where its paths are stored. Does no I/O."""

import posixpath
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from pyswarm.docker.labels import ANONYMOUS
from pyswarm.objects import MountContent
from pyswarm.objects.anonymous_volumes import clean_path, mount_at
from pyswarm.specs import IMAGE_LABEL, ContainerSpec, Mount, ServiceSpec, TaskSpec, tag_of, with_container


@dataclass(frozen=True, slots=True)
class Place:
    """A directory in a volume, or in a node's directory."""

    volume: str
    """The volume's name, or the bind's source."""
    path: str
    """Normalized, from the volume's root."""


def with_server_of(spec: ServiceSpec, other: ServiceSpec) -> ServiceSpec:
    """Return the spec with the other's image, and with those of its settings that may depend on the version."""
    server = other.task.container
    mounts = _with_targets_in(spec.task.container.mounts, server.mounts)
    changed = with_container(with_settings_of(with_image_of(spec, other.task), other), mounts=mounts)
    changed = replace(changed, task=replace(changed.task, built_image=other.task.built_image))
    return with_image_label(changed, other.labels.get(IMAGE_LABEL, server.image))


def with_recorded_image(spec: ServiceSpec, data: Mount, recorded: MountContent) -> ServiceSpec:
    """Return the spec with the image that last opened the mount's database, and with the mount's path of that time."""
    mounts = (
        replace(each, target=recorded.target) if each == data else each for each in spec.task.container.mounts
    )
    earlier = with_container(spec, image=recorded.image, mounts=tuple(mounts))
    earlier = replace(earlier, task=replace(earlier.task, image_env=()))
    return with_image_label(earlier, tag_of(earlier))


def with_settings_of(spec: ServiceSpec, other: ServiceSpec) -> ServiceSpec:
    """Return the spec with those of the other's settings that may depend on the version."""
    server = other.task.container
    return with_container(
        spec,
        command=server.command,
        args=server.args,
        env=server.env,
        user=server.user,
        healthcheck=server.healthcheck,
    )


def list_changed_settings(old: ContainerSpec, new: ContainerSpec) -> list[str]:
    """Name the settings of `with_settings_of` that differ. A variable's value may be a password."""
    variables = sorted({entry.partition("=")[0] for entry in set(old.env) ^ set(new.env)})
    differs = {
        "the command": (old.command, old.args) != (new.command, new.args),
        "the user": old.user != new.user,
        "the health check": old.healthcheck != new.healthcheck,
    }
    return [*(name for name in differs if differs[name]), *(f"variable {name}" for name in variables)]


def with_image_of(spec: ServiceSpec, task: TaskSpec) -> ServiceSpec:
    """Return the spec with the task's image, and with what the managers have found out about that image."""
    placement = replace(spec.task.placement, image_platforms=task.placement.image_platforms)
    changed = replace(spec.task, placement=placement, image_env=task.image_env)
    return with_container(replace(spec, task=changed), image=task.container.image)


def with_image_label(spec: ServiceSpec, image: str) -> ServiceSpec:
    """A stack's service records its image as the Compose file names it, and a deploy compares that too."""
    return replace(spec, labels={**spec.labels, IMAGE_LABEL: image}) if IMAGE_LABEL in spec.labels else spec


def _with_targets_in(mounts: Sequence[Mount], others: Sequence[Mount]) -> tuple[Mount, ...]:
    """A volume may move to where `compose up` has given the image an anonymous one, which then gives way."""
    moved = [_with_target_in(mount, others) for mount in mounts]
    taken = {clean_path(mount.target) for mount in moved if mount not in mounts}
    return tuple(m for m in moved if ANONYMOUS not in m.volume_labels or clean_path(m.target) not in taken)


def _with_target_in(mount: Mount, others: Sequence[Mount]) -> Mount:
    """Return a volume's mount with the target that the same part of the volume has among the others."""
    targets = [other.target for other in others if is_same_part(other, mount)]
    return mount if not targets or mount.target in targets else replace(mount, target=targets[0])


def is_same_part(mount: Mount, other: Mount) -> bool:
    """Return whether both mount the same part of a named volume, or the same directory of a node."""
    return _is_lasting(mount) and _is_lasting(other) and _stored_at(mount) == _stored_at(other)


def _is_lasting(mount: Mount) -> bool:
    return mount.type in ("volume", "bind") and bool(mount.source)


def _stored_at(mount: Mount) -> Place:
    return Place(mount.source, clean_path(mount.volume_subpath))


def place_of(mounts: Iterable[Mount], path: str) -> Place | None:
    """Return where a container's path is stored, or None unless that is a writable bind or named volume."""
    mount = mount_at(mounts, path)
    if mount is None or mount.read_only or not _is_lasting(mount):
        return None
    below = posixpath.relpath(clean_path(path), clean_path(mount.target))
    return Place(mount.source, clean_path(f"{mount.volume_subpath}/{below}"))
