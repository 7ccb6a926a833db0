"""Storage for tasks: the root file system and everything mounted into it.

Writable layers come from `node_agent.task_storage.layers`, and mounts from `node_agent.task_storage.task_mounts` and
`node_agent.task_storage.task_files`."""

import asyncio
import os
import shutil
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from node_agent.bundles.cache import UnpackedBundle
from node_agent.interfaces import BindMount, Finding, ImageConfig, Launch, Paths
from node_agent.logs.kept_logs import KeptLogs
from node_agent.runtime import users
from node_agent.storage import mounts
from node_agent.task_storage import first_write, inspection
from node_agent.task_storage.disks.guard import DiskGuard
from node_agent.task_storage.disks.inspection import FSTAB, is_on_own_disk
from node_agent.task_storage.disks.path_records import PathRecords
from node_agent.task_storage.layers import Layers
from node_agent.task_storage.project.project_mounts import ProjectMounts
from node_agent.task_storage.task_files import TaskFiles
from node_agent.task_storage.task_mounts import TaskMounts, refuse_duplicates
from node_agent.threads import in_thread
from node_agent.volumes.copies import VolumeCopies
from node_agent.volumes.store import VolumeStore
from node_agent.volumes.uses import VolumeUses
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.objects import Config, Node, Secret, Task, Volume
from pyswarm.objects.anonymous_volumes import clean_path, generated_name, shares_volumes
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.specs import Mount

_MIN_STRAY_AGE = 3600.0
"""How old, in seconds, the files of a removed container that was never started must be before they are deleted."""


class Storage:
    """Prepares and removes the file systems of this node's tasks. Implements `StoragePort`."""

    def __init__(self, paths: Paths, node: Node, clock: Clock | None = None) -> None:
        """Create the storage. `node` supplies the values for templates in secrets and configs."""
        self._paths = paths
        self._clock = clock or SystemClock()
        self._volumes = VolumeStore(paths.state / "volumes")
        self.uses = VolumeUses(paths, self._volumes, self._clock)
        self.copies = VolumeCopies(paths.state / "volumes", self._clock)
        self.disks = DiskGuard(PathRecords(paths.state, FSTAB), self._volumes, node.description.hostname)
        self._mounts = TaskMounts(paths, self._volumes, self.uses, self.copies, self._clock)
        self._project = ProjectMounts(paths, self._volumes)
        self._files = TaskFiles(paths, node)
        self._layers = Layers(paths)
        self.kept_logs = KeptLogs(paths, self._clock)
        self._verified = False

    async def prepare(
        self,
        task: Task,
        image: ImageConfig,
        lower: Path,
        secrets: Mapping[str, Secret],
        configs: Mapping[str, Config],
        volumes: Mapping[str, Volume],
    ) -> tuple[Path, Sequence[BindMount]]:
        """Set up a task's writable layer, volumes, secrets and configs, and return its root and its mounts in order."""
        self._check_run()
        binds = await self._mounts.make(task, image, lower, volumes)
        root = await in_thread(self._make_directory, task, image.id, lower)
        binds += self._files.write(task, secrets, configs)
        refuse_duplicates(binds)
        await self._mounts.note_mount_points(task, binds)
        return root, sorted(binds, key=lambda mount: mount.target.count("/"))

    def _make_directory(self, task: Task, image_id: str, lower: Path) -> Path:
        """Create the task's directory, and return the root file system in it."""
        root = self._layers.mount(task, image_id, lower)
        self.kept_logs.record_owner(task)
        return root

    def check_binds(self, task: Task, image: ImageConfig, lower: Path) -> None:
        """Raise the error that `prepare` would raise for one of the task's bind mounts, without mounting anything."""
        self._mounts.check_binds(task, image, lower)

    async def check_project_files(self, task: Task, bundles: Mapping[str, UnpackedBundle]) -> None:
        """Raise ProjectFileConflict if one of the task's bundles changes a file that a container has changed too."""
        await self._project.check(task, bundles)

    async def refill_volumes(self, task_id: str) -> None:
        """Bring the unwritten volumes of a stack's task up to date with its image, just before it starts."""
        await asyncio.to_thread(self._mounts.follower.start, task_id)

    async def rebind_subpaths(self, task: Task) -> None:
        """Bind the parts of volumes that a prepared task mounts again, after a volume's data was replaced."""
        await in_thread(self._mounts.rebind_subpaths, task)

    async def mount_project_files(self, launch: Launch, bundles: Mapping[str, UnpackedBundle]) -> None:
        """Apply a prepared task's bundles to its project volumes, and mount both kinds of project files."""
        await self._project.mount(launch, bundles)

    async def mount_hook_root(self, task_id: str, lower: Path) -> Path:
        """Mount a writable layer on `lower` for the task's current `pre_start` hook, and return its path."""
        return await in_thread(self._layers.mount_for_hook, task_id, lower)

    async def remove_hook_root(self, task_id: str) -> None:
        """Delete the layer of the task's `pre_start` hook. `release` does so too."""
        await asyncio.to_thread(self._layers.remove_for_hook, task_id)

    async def resolve_user(
        self, task: Task, image: ImageConfig, root: Path
    ) -> tuple[tuple[int, int, tuple[int, ...]], str]:
        """Return the ids and home directory of the user that the task runs as.

        The image's passwd and group files are read without following symlinks out of the image.
        """
        spec = task.spec.container
        wanted = spec.user or image.user
        groups = (*spec.groups, *spec.group_add)
        passwd = await in_thread(users.read_inside, str(root), "/etc/passwd")
        group = await in_thread(users.read_inside, str(root), "/etc/group") if wanted or groups else ""
        found = users.resolve(wanted or "0", passwd, group)
        extra_gids = [users.resolve(f"{found.uid}:{name}", passwd, group).gid for name in groups]
        extra = tuple(dict.fromkeys((*found.groups, *extra_gids)))
        return (found.uid, found.gid, extra), _home(found.uid, passwd)

    async def release(self, task_id: str, *, keep_layer: bool) -> None:
        """Unmount and remove what `prepare` created for a task.

        Anonymous volumes are removed with the writable layer; named volumes are kept.
        """
        await asyncio.to_thread(self._release, task_id, keep_layer)

    async def wait_for_write(self, task: Task, path: str) -> None:
        """Return once the task may have written to its anonymous volume at `path`. Some writes go unnoticed."""
        with suppress(NotFound):
            await first_write.wait(self._volumes, generated_name(task.id, path))

    async def keep_if_written(self, task: Task, path: str) -> bool:
        """Return whether the task has written to its anonymous volume at `path`. If so, the volume outlives it."""
        with suppress(NotFound):
            return await asyncio.to_thread(
                self._volumes.keep_if_written, generated_name(task.id, path), shared=shares_volumes(task)
            )
        return False

    async def inspect(self, task: Task, mount: Mount) -> Finding | None:
        """Return what one of the task's mounts holds, or None if it cannot be read. Its templates must be expanded."""
        with suppress(OSError, Invalid, NotFound):
            return await asyncio.to_thread(self._inspect, task, mount)
        return None

    def _inspect(self, task: Task, mount: Mount) -> Finding:
        found = self._inspect_files(task, mount)
        node_path = mount.source if mount.type == "bind" else bound_device(mount.volume_driver)
        if node_path:
            return replace(found, is_on_own_disk=is_on_own_disk(Path(node_path)))
        return found

    def _inspect_files(self, task: Task, mount: Mount) -> Finding:
        if mount.type == "bind":
            return inspection.inspect(Path(mount.source))
        name = mount.source or generated_name(task.layer or task.id, clean_path(mount.target))
        found = inspection.inspect(self._volumes.data(name), mount.volume_subpath)
        # An anonymous volume starts with the image's files, which are not the task's data.
        if found.has_content and not mount.source and not self._volumes.holds_data(name):
            return Finding()
        return found

    async def has_changed_file(self, volume: str) -> bool:
        """Return whether a project volume holds a single file that differs from the shipped one."""
        return await self._project.has_changed_file(volume)

    async def remove_layer(self, task_id: str) -> None:
        """Delete only the writable layer of a task that has ended. Its anonymous volumes are kept."""
        await self.release(task_id, keep_layer=True)
        await asyncio.to_thread(self._layers.remove, task_id)

    async def forget(self, task_id: str) -> None:
        """Delete all files of a task or standalone container. A service keeps its task's log."""
        await asyncio.to_thread(self._forget, task_id)

    async def known(self) -> Sequence[str]:
        """Return the sorted ids of the tasks that have files or mounts on this node.

        A standalone container that was created but never started (`docker create`) can have files too. It is left out,
        because it has no task.
        """
        return await asyncio.to_thread(self._known)

    def _known(self) -> Sequence[str]:
        found = set[str]()
        for base in (self._paths.state / "tasks", self._paths.run / "tasks"):
            with suppress(FileNotFoundError):
                found.update(entry.name for entry in os.scandir(base))
        return sorted(found - set(self._layers.unused()))

    def layer_image(self, owner: str) -> str:
        """Return the id of the image under a standalone container's writable layer, or "" if the layer does
        not exist yet.
        """
        return self._layers.image(owner)

    def layers(self) -> Mapping[str, tuple[int, bool]]:
        """Return each writable layer's size in bytes and whether it is mounted, keyed by the id of its task
        or standalone container.
        """
        return self._layers.sizes()

    async def forget_unused(self, containers: Collection[str]) -> None:
        """Delete the files of those `containers` that were created (as by `docker create`) but never started.

        A container that was started has a task, and its files are deleted when its tasks are cleaned up.
        """
        for owner in set(await in_thread(self._layers.unused)) & set(containers):
            await self.forget(owner)

    async def forget_strays(self, known: Collection[str]) -> None:
        """Delete the files of standalone containers that were never started and whose ids are not in `known`. Recently
        created containers are skipped, because they may be newer than the caller's list `known`.
        """
        old = self._clock.now() - _MIN_STRAY_AGE
        await self.forget_unused(await in_thread(self._layers.strays, known, old))

    def _check_run(self) -> None:
        if not self._verified:
            mounts.verify_tmpfs(self._paths.run)
            self._verified = True

    def _release(self, task_id: str, keep_layer: bool) -> None:
        owner, run = self._layers.owner(task_id), self._paths.task_run(task_id)
        self._mounts.follower.end(task_id)
        self._layers.remove_for_hook(task_id)
        last = self._layers.release(task_id)
        with suppress(FileNotFoundError):
            for entry in os.scandir(run / "mounts"):
                with suppress(OSError):
                    mounts.unmount(entry.path)
        for name in ("mounts", "secrets", "files"):
            shutil.rmtree(run / name, ignore_errors=True)
        self._project.release(task_id)
        if last and (owner != task_id or keep_layer):
            # The container keeps its volumes, but external ones can be unmounted while it is not running.
            self._release_volumes(owner, self.uses.names_of(owner), True)
        if keep_layer:
            return
        # In a project, each run uses the volumes in its own name, so that a stopped container blocks no restore.
        used = self.uses.names_of(task_id)
        (self._paths.task_state(task_id) / "volumes").unlink(missing_ok=True)
        self._release_volumes(task_id, used, False)
        self._layers.remove(task_id)  # last, because it can take longer than a restore waits for the volumes

    def _release_volumes(self, task_id: str, used: Sequence[str], keep_layer: bool) -> None:
        """Release the volumes that a task has `used`. Its anonymous volumes are removed, unless `keep_layer` is set. A
        volume with an external source, such as NFS, is unmounted if no other task uses it."""
        if not used:
            return
        self.copies.record_released(used, task_id)
        others = {name for name, users in self.uses.by_volume().items() if set(users) != {task_id}}
        for name in used:
            with suppress(NotFound):
                volume = self._volumes.describe(name)
                if volume.anonymous and volume.task_id == task_id and not keep_layer:
                    self._discard(name, task_id)
                elif volume.options and name not in others:
                    self._volumes.detach(name)

    def _discard(self, name: str, task_id: str) -> None:
        with suppress(Conflict):  # Another container has mounted it by name, so it stays until it is pruned.
            self.uses.discard(name, "discarded", stopped=[task_id])

    def _forget(self, task_id: str) -> None:
        self._release(task_id, False)
        for volume in self._volumes.list():
            if volume.anonymous and volume.task_id == task_id:
                self._discard(volume.name, task_id)
        self.kept_logs.keep(task_id)
        for base in (self._paths.task_run(task_id), self._paths.task_state(task_id)):
            shutil.rmtree(base, ignore_errors=True)


def _home(uid: int, passwd: str) -> str:
    for line in passwd.splitlines():
        fields = line.split(":")
        if len(fields) >= 6 and fields[2] == str(uid) and fields[5]:
            return fields[5]
    return "/root" if uid == 0 else "/"
