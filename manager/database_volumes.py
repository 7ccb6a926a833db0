"""Records on a volume that it holds a database, so that this is still known when its tasks are gone. Does no I/O."""

from __future__ import annotations

from dataclasses import replace

from manager.planner import Transaction
from manager.state import View
from pyswarm.objects import Task, Volume, volume_name
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.specs import ServiceSpec


def record_databases(tx: Transaction, task: Task) -> None:
    """Mark the volumes in which the task's agent has found a database."""
    for mount in task.spec.container.mounts:
        if mount.read_only or mount.target not in task.status.database_paths:
            continue
        volume = tx.view.by_name(Volume, volume_name(task, mount))
        subpath = clean_path(mount.volume_subpath)
        if volume and subpath not in volume.database_subpaths:
            tx.put(replace(volume, database_subpaths=(*volume.database_subpaths, subpath)))


def find_database_volumes(view: View, spec: ServiceSpec) -> list[str]:
    """Return the sources of the spec's writable mounts that hold a database."""
    first_replica = Task(id="", slot=1, slot_volumes=spec.volumes_per_slot)
    sources: list[str] = []
    for mount in spec.task.container.mounts:
        volume = view.by_name(Volume, volume_name(first_replica, mount))
        if volume and not mount.read_only and clean_path(mount.volume_subpath) in volume.database_subpaths:
            sources.append(mount.source)
    return sources
