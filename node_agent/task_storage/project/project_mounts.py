"""Mounts a task's bundles and project volumes, just before its container is created.

Other mounts are made when a task is prepared. These wait for its start, because until then the previous task may be
using the volume's old files, the volume may be moving, and the update may still be cancelled."""

import asyncio
import os
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.bundles.cache import UnpackedBundle
from node_agent.interfaces import Launch, Paths
from node_agent.storage import confined, mounts
from node_agent.task_storage.project import tree
from node_agent.task_storage.project.volume import ProjectVolume, has_changed_file
from node_agent.task_storage.task_mounts import bind_subpath
from node_agent.threads import in_thread
from node_agent.volumes.store import VolumeStore, remove_tree
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Task
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.bundles.names import is_project_mount
from pyswarm.specs import Mount

Bundles = Mapping[str, UnpackedBundle]
"""A task's bundles, by id."""


class ProjectMounts:
    """Mounts project files for the tasks of one node."""

    def __init__(self, paths: Paths, volumes: VolumeStore) -> None:
        self._paths = paths
        self._volumes = volumes
        self._locks = WeakValueDictionary[str, asyncio.Lock]()

    async def check(self, task: Task, bundles: Bundles) -> None:
        """Raise ProjectFileConflict if a bundle changes a file that a container has changed too."""
        for name, volume in self._volumes_of(task, bundles):
            await self._run_exclusively(name, volume.check)

    async def mount(self, launch: Launch, bundles: Bundles) -> None:
        """Bring the task's project volumes up to date, and mount them and its bundles. Safe to repeat."""
        for name, volume in self._volumes_of(launch.task, bundles):
            await self._run_exclusively(name, partial(volume.prepare, launch.user[:2]))
        await in_thread(self._bind_all, launch, bundles)

    async def has_changed_file(self, volume: str) -> bool:
        """Return whether a project volume holds a single file that differs from the shipped one."""
        async with self._locks.setdefault(volume, asyncio.Lock()):
            return await in_thread(has_changed_file, self._volumes.data(volume))

    def release(self, task_id: str) -> None:
        """Delete the layers over a task's bundles, once they are unmounted."""
        if self._layers(task_id).exists():
            remove_tree(self._layers(task_id))

    def _layers(self, task_id: str) -> Path:
        return self._paths.task_state(task_id) / "bundle-layers"

    def _volumes_of(self, task: Task, bundles: Bundles) -> Iterator[tuple[str, ProjectVolume]]:
        by_volume: dict[str, list[Mount]] = {}
        for mount in filter(is_project_mount, task.spec.container.mounts):
            if mount.type == "volume":
                by_volume.setdefault(mount.source, []).append(mount)
        service = "" if workload_of(task) is RUN or task.job_iteration is not None else task.service_name
        for name, uses in by_volume.items():
            bundle = next((bundles[mount.bundle] for mount in uses if mount.bundle), None)
            yield name, ProjectVolume(self._volumes.data(name), service, uses, bundle)

    async def _run_exclusively(self, volume: str, work: Callable[[], None]) -> None:
        async with self._locks.setdefault(volume, asyncio.Lock()):
            try:
                await in_thread(work)
            except OSError as error:
                raise Invalid(
                    f"volume {volume}: cannot update the project's files: {error.strerror}"
                ) from error

    def _bind_all(self, launch: Launch, bundles: Bundles) -> None:
        # Inner mounts come first, because their sources decide whether their mount points are files or directories.
        numbered = enumerate(launch.task.spec.container.mounts)
        for number, mount in sorted(numbered, key=lambda pair: clean_path(pair[1].target), reverse=True):
            if not is_project_mount(mount):
                continue
            source = self._paths.mount_source(launch.task.id, number)
            try:
                if mount.type == "volume":
                    bind_subpath(self._volumes.data(mount.source), mount.volume_subpath, source)
                    _create_mount_points(source, _missing_mount_points(source, launch, mount))
                elif not mounts.is_mount(source):
                    self._bind_bundle(launch, mount, bundles[mount.bundle], source)
            except OSError as error:
                raise Invalid(
                    f"mounts[{number}]: cannot mount {mount.project_path} at {mount.target}: {error.strerror}"
                ) from error

    def _bind_bundle(self, launch: Launch, mount: Mount, bundle: UnpackedBundle, source: Path) -> None:
        """Bind a bundle onto `source`. Tasks share its tree, so other owners and mount points go into an overlay."""
        owners = dict(_bundle_owners(bundle, mount, launch.user[:2]))
        with confined.path_in_root(bundle.root, mount.volume_subpath) as content:
            mount_points = _missing_mount_points(content, launch, mount)
        if not owners and not mount_points:
            bind_subpath(bundle.root, mount.volume_subpath, source)
            return
        layer, merged = self._layers(launch.task.id) / source.name, source.with_suffix(".merged")
        if mounts.is_mount(merged):  # left by an interrupted attempt
            mounts.unmount(merged)
        remove_tree(layer)
        for directory in (layer / "upper", layer / "work", merged):
            directory.mkdir(parents=True, exist_ok=True)
        mounts.mount_overlay([bundle.root], layer / "upper", layer / "work", merged)
        try:
            for name, owner in owners.items():
                os.lchown(merged / name, *owner)
            with confined.path_in_root(merged, mount.volume_subpath) as content:
                _create_mount_points(content, mount_points)
            bind_subpath(merged, mount.volume_subpath, source)
        finally:
            mounts.unmount(merged)


def _bundle_owners(
    bundle: UnpackedBundle, mount: Mount, user: tree.Owner
) -> Iterator[tuple[str, tree.Owner]]:
    """Yield the entries that are not root's. A non-root user gets those that it could not read otherwise."""
    given = tree.owners_of(mount)
    for entry in bundle.entries:
        if user[0] and _is_private(entry.mode):
            yield entry.name, user
        elif given and (owner := tree.given_owner(given, entry.name)) != tree.ROOT:
            yield entry.name, owner


def _is_private(mode: int) -> bool:
    """Return whether a mode lets the owner read or execute where the group or others may not."""
    return bool((mode >> 6) & 0o5 & ~(mode & (mode >> 3)))


def _missing_mount_points(root: Path, launch: Launch, outer: Mount) -> dict[str, bool]:
    """Return the names that the mounts directly inside `outer` lack in its source, `root`, each with whether it is a
    directory. Parents come first. The runtime cannot create them below a read-only mount."""
    prefix = clean_path(outer.target) + "/"
    nested = {
        mount.target.removeprefix(prefix): mount for mount in launch.mounts if mount.target.startswith(prefix)
    }
    return {
        name: name != target or mount.type == "tmpfs" or Path(mount.source).is_dir()
        for target, mount in nested.items()
        if nested.keys() & tree.lineage(target) == {target}
        for name in tree.missing(root, target)
    }


def _create_mount_points(root: Path, mount_points: Mapping[str, bool]) -> None:
    status = root.stat()
    for name, is_directory in mount_points.items():
        tree.create(root, name, (status.st_uid, status.st_gid), directory=is_directory)
