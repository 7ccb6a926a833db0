"""Which data a command would delete or leave behind, and which volumes it has to spare; pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterable

from pyswarm.docker.labels import KEPT_OF
from pyswarm.objects import SLOT_OF_LABEL, Service, Task, Volume
from pyswarm.specs import ServiceSpec

_ACTION = re.compile(r"\{\{.*?\}\}")
_SYSTEM_PATHS = ("/dev", "/proc", "/sys", "/run", "/var/run", "/etc", "/tmp", "/var/log", "/var/lib/docker")
"""Bind mounts below these give access to the node itself; they hold no data of the service."""


def mounted_names(services: Iterable[Service]) -> Callable[[str], bool]:
    """Return a test for whether a service mounts a volume of this name, now or when its tasks start again."""
    names: set[str] = set()
    patterns: list[re.Pattern[str]] = []
    for service in services:
        for mount in service.spec.task.container.mounts:
            if mount.type != "volume":
                continue
            if "{{" not in mount.source:
                names.add(mount.source)
            elif ".Task.ID" not in mount.source and ".Task.Name" not in mount.source:  # never mounted again
                patterns.append(re.compile(".+".join(map(re.escape, _ACTION.split(mount.source)))))
    return lambda name: name in names or any(pattern.fullmatch(name) for pattern in patterns)


def kept_by_down(volume: Volume, declared: Collection[str] | None, external: Collection[str]) -> str:
    """Return why `compose down -v` keeps a volume that has the project's label, or "" if it deletes the volume.
    `declared` are the volumes that the file's services use; None without a file."""
    labels = volume.spec.labels
    names = {volume.spec.name, labels.get(SLOT_OF_LABEL, volume.spec.name)}
    if KEPT_OF in labels:
        return f"it holds earlier data of {labels[KEPT_OF]}"
    if not names.isdisjoint(external):
        return "it is external"
    return "no service in the file uses it" if declared is not None and names.isdisjoint(declared) else ""


def anonymous_paths(spec: ServiceSpec, tasks: Iterable[Task]) -> list[str]:
    """Return the paths at which each task of a service gets an empty anonymous volume. The tasks report the image's."""
    mounts = spec.task.container.mounts
    declared = {posixpath.normpath(path) for task in tasks for path in task.status.image_volumes}
    uncovered = declared - {posixpath.normpath(each.target) for each in mounts}
    unnamed = (each for each in mounts if each.type == "volume" and not (each.source or each.read_only))
    return sorted(uncovered | {each.target for each in unnamed})


def bound_paths(spec: ServiceSpec) -> list[str]:
    """Return the directories of the node that a replicated service can write to. They do not move with its tasks."""
    if not spec.mode.kind.startswith("replicated"):
        return []
    binds = (each for each in spec.task.container.mounts if each.type == "bind" and not each.read_only)
    system = tuple(f"{path}/" for path in _SYSTEM_PATHS)
    return sorted({each.source for each in binds if not f"{each.source}/".startswith(system)} - {"/"})
