"""The writable layers: each container's changes over its image, `tasks/<id>/upper` on disk.

A task has a layer of its own, which goes with it. That of a container made by hand is called by the container's id: the
tasks that run in it one after the other, and whoever copies files out of it or into it between them, share one mount.
"""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.storage import mounts
from node_agent.volumes import tree_size
from pyswarm.errors import Invalid
from pyswarm.objects import Task

MARK = "/.dockerenv"
"""An empty file by which programs know that they are in a container. It is not among the container's changes."""
_IMAGE = "image"
"""Beside a container's layer: the id of the image that it lies on, whatever the image's name means by now."""
_UNUSED = "unused"
"""There while no task has run in the layer, so that no task speaks for it."""
_OWNER = "layer"
"""In a task's directory: whose layer it has, if that is not its own."""


class Layers:
    """All layers of one node."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._users: dict[str, set[str]] = {}
        """Of a container's layer: the ids of those that have it mounted."""

    def owner(self, task_id: str) -> str:
        """Whose layer a task has: its container's, or its own."""
        try:
            return (self._paths.task_state(task_id) / _OWNER).read_text()
        except FileNotFoundError:
            return task_id

    def image(self, owner: str) -> str:
        """The id of the image that a container's layer lies on; "" for one that is not there yet."""
        try:
            return (self._paths.task_state(owner) / _IMAGE).read_text()
        except FileNotFoundError:
            return ""

    def mount(self, task: Task, image_id: str, lower: Path) -> Path:
        """The task's root file system. Raises Invalid."""
        base = self._paths.task_state(task.layer or task.id)
        merged = base / "merged"
        if task.layer:
            self._users.setdefault(task.layer, set()).add(task.id)
        if not mounts.is_mount(merged):
            self._make(str(base), lower.stat())
            try:
                mounts.mount_overlay([lower], base / "upper", base / "work", merged)
            except OSError as error:
                raise Invalid(f"cannot mount the writable layer: {error.strerror} ({merged})") from error
        if task.layer:
            self._sign(task, base, image_id)
        return merged

    def _sign(self, task: Task, base: Path, image_id: str) -> None:
        new = not (base / _IMAGE).exists()
        if task.id == task.layer:
            if new:
                (base / _UNUSED).touch()
        else:
            own = self._paths.task_state(task.id)
            own.mkdir(parents=True, exist_ok=True)
            (own / _OWNER).write_text(task.layer)
            (base / _UNUSED).unlink(missing_ok=True)
        if new:
            (base / _IMAGE).write_text(image_id)

    def _make(self, base: str, root: os.stat_result) -> None:
        """The directories of a layer; an upper one that is there is kept, with a new work directory."""
        if not make_directory(base):
            shutil.rmtree(f"{base}/work", ignore_errors=True)
        for name in ("upper", "work", "merged"):
            make_directory(f"{base}/{name}")
        upper = Path(base) / "upper"
        with suppress(FileExistsError):  # whatever the container has made of it: a link is not followed
            os.mknod(f"{upper}{MARK}", stat.S_IFREG | 0o755)
        os.chown(upper, root.st_uid, root.st_gid)
        upper.chmod(stat.S_IMODE(root.st_mode))

    def release(self, task_id: str) -> bool:
        """Unmount the task's root, unless others have it too; whether nobody has it any more."""
        owner = self.owner(task_id)
        users = self._users.get(owner, set())
        users.discard(task_id)
        if users:
            return False
        self._users.pop(owner, None)
        with suppress(OSError):
            mounts.unmount(self._paths.task_state(owner) / "merged")
        return True

    def remove(self, owner: str) -> None:
        """Delete the layer, which is not mounted."""
        for name in ("merged", "upper", "work"):
            shutil.rmtree(self._paths.task_state(owner) / name, ignore_errors=True)

    def unused(self) -> Mapping[str, float]:
        """The containers that files were copied into or out of and that were never started, with the time of the
        first copy."""
        markers = (self._paths.state / "tasks").glob(f"*/{_UNUSED}")
        return {marker.parent.name: marker.stat().st_mtime for marker in markers}

    def gone(self, keep: Collection[str], before: float) -> list[str]:
        """Those of `unused` that are not to be kept, and older than a moment."""
        return [owner for owner, made in self.unused().items() if owner not in keep and made < before]

    def sizes(self) -> Mapping[str, tuple[int, bool]]:
        """Of each layer that is here, by its owner, the bytes in it (reads its whole tree), and whether it is
        mounted."""
        found: dict[str, tuple[int, bool]] = {}
        with suppress(FileNotFoundError):
            for place in (self._paths.state / "tasks").iterdir():
                if (place / "upper").is_dir():
                    found[place.name] = (tree_size(place / "upper"), mounts.is_mount(place / "merged"))
        return found


def make_directory(path: str) -> bool:
    """Whether the directory is new; parents are made too, but one call is enough for most."""
    try:
        os.mkdir(path)  # noqa: PTH102
    except FileExistsError:
        return False
    except FileNotFoundError:
        Path(path).mkdir(parents=True)
    return True
