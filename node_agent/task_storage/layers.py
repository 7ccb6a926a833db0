"""Writable layers: each container's changes on top of its image, stored in `tasks/<id>/upper`. They are mounted with
overlayfs, as by Docker's `overlay2` storage driver.

A service task has its own layer, which is deleted with the task. A standalone container (as from `docker run`) gets a
new task each time it starts, so its layer is named after the container's id instead. All of that container's tasks, and
any `docker cp` while it is stopped, use the same layer and mount point. So do the runs of a Compose project's
container: both kinds are kept containers (`Task.kept_container`).
"""

import os
import shutil
import stat
import threading
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from weakref import WeakValueDictionary

from node_agent.interfaces import Paths
from node_agent.storage import confined, mounts
from node_agent.volumes.store import remove_tree, tree_size
from pyswarm.errors import Invalid
from pyswarm.host import durable, presence
from pyswarm.objects import Task

DOCKERENV = "/.dockerenv"
"""An empty file by which programs detect that they run in a container. It is not listed as a change."""
MTAB = "/etc/mtab"
"""A symlink to the mount table, which images leave to the engine. It is not listed as a change."""
_IMAGE = "image"
"""File next to a kept container's layer that holds its image's id, because the image's tag may move."""
_HOOK = "hook"
"""Directory in a task's directory with the layer of its current `pre_start` hook."""
_UNUSED = "unused"
"""The name of a marker file in the writable layer of a standalone container (as from `docker create`) that has never
been started.

Layers are normally deleted with the tasks that ran in them. Such a container has had no task, so the marker identifies
the layers that need separate cleanup.
"""
_OWNER = "layer"
"""File in a task's directory that names the kept container whose writable layer the task uses. A
service's task has no such file.
"""


class Layers:
    """Manages the writable layers of all containers on one node."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._users: dict[str, set[str]] = {}
        """For each kept container's layer, the ids of the tasks that have it mounted."""
        self._locks: WeakValueDictionary[str, threading.Lock] = WeakValueDictionary()
        self._locks_guard = threading.Lock()

    def _lock(self, owner: str) -> threading.Lock:
        """Return the lock that a thread holds while it mounts or unmounts this layer."""
        with self._locks_guard:
            return self._locks.setdefault(owner, threading.Lock())

    def owner(self, task_id: str) -> str:
        """Return the owner of a task's layer: the id of its kept container, or the task's own id."""
        return _read_id(self._paths.task_state(task_id) / _OWNER) or task_id

    def image(self, owner: str) -> str:
        """Return the id of the image under a kept container's layer, or "" if the layer does not exist yet."""
        return _read_id(self._paths.task_state(owner) / _IMAGE)

    def mount(self, task: Task, image_id: str, lower: Path) -> Path:
        """Mount the task's root file system and return its path. Raises Invalid."""
        with self._lock(task.layer_owner):
            return self._mount(task, image_id, lower)

    def _mount(self, task: Task, image_id: str, lower: Path) -> Path:
        base = self._paths.task_state(task.layer_owner)
        if task.kept_container:
            self._users.setdefault(task.kept_container, set()).add(task.id)
        merged = self._mount_overlay(base, lower)
        if task.kept_container:
            self._write_metadata(task, base, image_id)
        return merged

    def _mount_overlay(self, base: Path, lower: Path) -> Path:
        merged = base / "merged"
        if not mounts.is_mount(merged):
            self._make(str(base), lower.stat())
            try:
                mounts.mount_overlay([lower], base / "upper", base / "work", merged)
            except OSError as error:
                raise Invalid(f"cannot mount the writable layer: {error.strerror} ({merged})") from error
            _create_etc(merged)
            _link_mount_table(merged)
        return merged

    def mount_for_hook(self, task_id: str, lower: Path) -> Path:
        """Mount the root file system of the task's `pre_start` hook and return its path. Raises Invalid."""
        with self._lock(task_id):
            return self._mount_overlay(self._paths.task_state(task_id) / _HOOK, lower)

    def remove_for_hook(self, task_id: str) -> None:
        """Unmount and delete the root file system of the task's `pre_start` hook, if there is one."""
        base = self._paths.task_state(task_id) / _HOOK
        with self._lock(task_id):
            if base.exists():
                with suppress(OSError):
                    mounts.unmount(base / "merged")
                remove_tree(base)

    def _write_metadata(self, task: Task, base: Path, image_id: str) -> None:
        new = not presence.exists(base / _IMAGE)
        if task.id == task.kept_container:
            if new:
                (base / _UNUSED).touch()
        else:
            state_directory = self._paths.task_state(task.id)
            state_directory.mkdir(parents=True, exist_ok=True)
            durable.write(state_directory / _OWNER, task.kept_container.encode())
            (base / _UNUSED).unlink(missing_ok=True)
        if not self.image(task.kept_container):
            durable.write(base / _IMAGE, image_id.encode())

    def _make(self, base: str, root: os.stat_result) -> None:
        """Create the overlayfs directories of a writable layer: `upper`, `work` and `merged`. If the layer already
        exists, the content of `upper` is kept and `work` is emptied."""
        if not make_directory(base):
            shutil.rmtree(f"{base}/work", ignore_errors=True)
        for name in ("upper", "work", "merged"):
            make_directory(f"{base}/{name}")
        upper = Path(base) / "upper"
        # The container may have replaced the file; mknod does not follow a symlink.
        with suppress(FileExistsError):
            os.mknod(f"{upper}{DOCKERENV}", stat.S_IFREG | 0o755)
        os.chown(upper, root.st_uid, root.st_gid)
        # containers/storage gives an image's root mode 555, where Docker has 755.
        upper.chmod(stat.S_IMODE(root.st_mode) | stat.S_IWUSR)

    def release(self, task_id: str) -> bool:
        """Release a task's root file system, and unmount it if no other task shares it. Returns False if another task
        still uses it."""
        owner = self.owner(task_id)
        with self._lock(owner):
            users = self._users.get(owner, set())
            users.discard(task_id)
            if users:
                return False
            self._users.pop(owner, None)
            with suppress(OSError):
                mounts.unmount(self._paths.task_state(owner) / "merged")
        return True

    def remove(self, owner: str) -> None:
        """Delete a layer. It must not be mounted."""
        for name in ("merged", "upper", "work"):
            directory = self._paths.task_state(owner) / name
            try:
                shutil.rmtree(directory, ignore_errors=True)
            except RecursionError:  # the container chose the depth
                remove_tree(directory)

    def unused(self) -> Mapping[str, float]:
        """Return the containers that have a writable layer but were never started, as happens with `docker cp` on a
        newly created container. Each container's id maps to the time at which its layer was created."""
        markers = (self._paths.state / "tasks").glob(f"*/{_UNUSED}")
        return {marker.parent.name: marker.stat().st_mtime for marker in markers}

    def strays(self, keep: Collection[str], before: float) -> list[str]:
        """Return the ids of containers that have a writable layer but were never started. Ids in `keep` are omitted,
        and so are layers created at or after the Unix time `before`."""
        return [
            owner for owner, created_at in self.unused().items() if owner not in keep and created_at < before
        ]

    def sizes(self) -> Mapping[str, tuple[int, bool]]:
        """Return each writable layer's size in bytes and whether it is mounted, keyed by the id of its task
        or standalone container. Walks every layer's whole tree.
        """
        found: dict[str, tuple[int, bool]] = {}
        with suppress(FileNotFoundError):
            for directory in (self._paths.state / "tasks").iterdir():
                if (directory / "upper").is_dir():
                    found[directory.name] = (
                        tree_size(directory / "upper"),
                        mounts.is_mount(directory / "merged"),
                    )
        return found


def _create_etc(root: Path) -> None:
    """Create /etc if the image has none. In Docker, a container has it even before its first start."""
    with suppress(OSError):
        (root / "etc").mkdir()
        with confined.entry(root / "etc") as created:
            created.chmod(0o755)


def _link_mount_table(root: Path) -> None:
    """Create `MTAB`, unless it exists or the container's /etc does not allow it."""
    with suppress(OSError), confined.located(root, MTAB) as link:
        if link is not None:
            link.symlink_to("/proc/mounts")


def _read_id(path: Path) -> str:
    """Return the id in a file, or "" if the file is missing or damaged."""
    try:
        text = path.read_text("ascii")
    except FileNotFoundError, ValueError:
        return ""
    return text if text.isprintable() else ""


def make_directory(path: str) -> bool:
    """Create a directory and return whether it is new. Missing parents are created too, in a slower fallback."""
    try:
        os.mkdir(path)  # noqa: PTH102
    except FileExistsError:
        return False
    except FileNotFoundError:
        Path(path).mkdir(parents=True)
    return True
