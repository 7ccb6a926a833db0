"""The files in which the agent records its tasks. They survive an agent restart, but most must not survive a reboot.

The tasks, their last statuses and the other objects that the managers assigned to this node may contain secrets. They
are therefore kept on a tmpfs (`Paths.run/agent`) and, like the containers, are gone after a reboot.

A file on disk (`Paths.task_state(id)/status`) records only that a task was starting and how it ended. With it, a task
that ran before a reboot is reported as failed instead of being run again.
"""

import asyncio
import logging
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.task.lifecycle import started_before
from node_agent.threads import in_thread
from pyswarm.host import durable
from pyswarm.host.descriptors import closing_fd
from pyswarm.host.limits import lacking
from pyswarm.objects import Assignments, Task, TaskState, TaskStatus, terminal
from pyswarm.plumbing.concurrency import Background
from pyswarm.transport import wire

_ASSIGNMENT_MARKS = b"\0\1"
"""The bytes that releases up to 0.9.0 put before an assignment. No protobuf message starts with one."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedTask:
    """A task as recorded by the previous agent."""

    task: Task
    status: TaskStatus
    image_ids: tuple[str, ...] = ()
    """The id of the task's image, followed by those of images mounted as volumes."""
    untouched: bool = False
    """Whether the agent, when it restarted, found no saved status for this task in its records on the tmpfs, which a
    reboot clears. If so, the field `status` comes from the managers or from the record on disk, and may date from
    before the last boot.
    """


def _read[T](path: Path, cls: type[T], marks: bytes = b"") -> T | None:
    """Read a record. Returns None if the file is missing or damaged.

    Damage is only logged, because the managers have the task's state anyway. Other read errors are raised, because
    returning None would make the task look as if it were not assigned to this node.
    """
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    try:
        return wire.from_bytes(cls, data.lstrip(marks))
    except Exception:  # protobuf raises its own DecodeError, and ValueError for bad text
        _log.warning("the task record %s is damaged and is ignored", path)
        return None


def _write(path: str, data: bytes) -> None:
    """Write a file atomically, so that a reader, or the next agent after kill -9, sees the old or the new content.

    Uses plain `os` calls: this runs six times per task start, and pathlib would cost more than the I/O."""
    temporary = path + ".new"
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC
    try:
        fd = os.open(temporary, flags, 0o600)
    except FileNotFoundError:
        Path(path).parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        fd = os.open(temporary, flags, 0o600)
    with closing_fd(fd):
        os.write(fd, data)
    os.replace(temporary, path)  # noqa: PTH105


class DiskStatuses:
    """The statuses that survive a reboot. They are written in the background, and in order for each task."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._loaded: dict[str, TaskStatus | None] = {}
        self._unwritten: dict[str, bytes] = {}
        self._writers: dict[str, asyncio.Task[None]] = {}
        self._background = Background()

    def load(self) -> None:
        """Read the statuses that earlier agents saved. Waits for the disk."""
        for path in (self._paths.state / "tasks").glob("*/status"):
            try:
                self._loaded[path.parent.name] = _read(path, TaskStatus)
            except OSError as error:
                if lacking(error):
                    raise
                _log.warning("the task record %s cannot be read and is ignored: %s", path, error)

    def loaded(self, task_id: str) -> TaskStatus | None:
        """Return the STARTING or terminal status that an earlier agent saved, possibly before a reboot."""
        return self._loaded.get(task_id)

    def save(self, task_id: str, data: bytes) -> None:
        self._unwritten[task_id] = data
        if task_id not in self._writers:
            self._writers[task_id] = self._background.start(self._write_latest(task_id), f"save {task_id}")

    def catch_up(self) -> None:
        """Retry the writes that failed earlier."""
        for task_id, data in list(self._unwritten.items()):
            self.save(task_id, data)

    async def flush(self, task_id: str) -> None:
        """Wait until the task's latest status is on disk, or writing it has failed."""
        if writer := self._writers.get(task_id):
            await asyncio.wait({writer})

    async def flush_all(self) -> None:
        for task_id in list(self._writers):
            await self.flush(task_id)

    async def forget(self, task_id: str) -> None:
        """Stop writing the task's status, so that its directory can be deleted."""
        await self.flush(task_id)
        self._unwritten.pop(task_id, None)
        self._loaded.pop(task_id, None)

    async def _write_latest(self, task_id: str) -> None:
        try:
            while (data := self._unwritten.get(task_id)) is not None:
                await in_thread(self._write, task_id, data)
                if self._unwritten.get(task_id) is data:
                    del self._unwritten[task_id]
        except OSError as error:
            _log.warning("task %s: cannot write its status to disk, will retry: %s", task_id, error)
        finally:
            del self._writers[task_id]

    def _write(self, task_id: str, data: bytes) -> None:
        directory = self._paths.task_state(task_id)
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        durable.write(directory / "status", data)
        durable.sync(directory.parent)


class Records:
    """Stores the agent's records of its tasks in files.

    Saving never raises: a failed write is logged and retried by `catch_up`.
    """

    def __init__(self, paths: Paths) -> None:
        self.on_disk = DiskStatuses(paths)
        self._directory = paths.run / "agent"
        self._failed_writes: dict[str, bytes] = {}
        """The data of failed writes, by path."""

    def _write_best_effort(self, path: str, data: bytes) -> None:
        """Write a file on a best-effort basis: a full disk must not prevent tasks from stopping."""
        try:
            _write(path, data)
            self._failed_writes.pop(path, None)
        except OSError as error:
            self._failed_writes[path] = data
            _log.warning(
                "cannot write %s, will retry; the change is lost if the agent restarts first: %s", path, error
            )

    def catch_up(self) -> None:
        """Retry the writes that failed earlier."""
        self.on_disk.catch_up()
        for path, data in list(self._failed_writes.items()):
            self._write_best_effort(path, data)

    def _file(self, task_id: str, kind: str) -> str:
        return f"{self._directory}/{task_id}.{kind}"

    def save_task(self, task: Task) -> None:
        """Save a task, only on the tmpfs because its environment may contain passwords."""
        self._write_best_effort(self._file(task.id, "task"), wire.to_bytes(task))

    def save_status(self, task_id: str, status: TaskStatus) -> None:
        """Save a status on the tmpfs. STARTING and terminal statuses are also saved on disk."""
        data = wire.to_bytes(status)
        self._write_best_effort(self._file(task_id, "status"), data)
        if status.state == TaskState.STARTING or terminal(status.state):
            self.on_disk.save(task_id, data)

    def save_images(self, task_id: str, image_ids: Sequence[str]) -> None:
        """Save the ids of the images that the task's root and mounts come from."""
        self._write_best_effort(self._file(task_id, "images"), " ".join(image_ids).encode())

    def forget(self, task_id: str) -> None:
        """Delete the task's files on the tmpfs. Those on disk are deleted with the task's directory."""
        self._failed_writes = {
            path: data for path, data in self._failed_writes.items() if task_id not in path
        }
        for kind in ("task", "status", "images"):
            Path(self._file(task_id, kind)).unlink(missing_ok=True)

    def load(self) -> Mapping[str, SavedTask]:
        """Return all tasks that the previous agent recorded, sorted by id."""
        found: dict[str, SavedTask] = {}
        with suppress(FileNotFoundError):
            for path in sorted(self._directory.glob("*.task")):
                task = _read(path, Task)
                if task is not None and task.id == path.stem:
                    found[task.id] = self._load_task(task)
        return found

    def _load_task(self, task: Task) -> SavedTask:
        image_ids: tuple[str, ...] = ()
        with suppress(FileNotFoundError):
            image_ids = tuple(Path(self._file(task.id, "images")).read_text().split())
        status = _read(Path(self._file(task.id, "status")), TaskStatus)
        return SavedTask(
            task=task,
            status=status or started_before(task.status, self.on_disk.loaded(task.id)),
            image_ids=image_ids,
            untouched=status is None,
        )

    def save_assignment(self, assignment: Assignments) -> None:
        """Save the secrets, configs, volumes, network tables and ports that the managers have assigned to this node.
        They are written to a tmpfs. Tasks are saved separately."""
        self._write_best_effort(f"{self._directory}/assignment", wire.to_bytes(assignment))

    def load_assignment(self) -> Assignments | None:
        """Return the assignment that `save_assignment` stored."""
        return _read(self._directory / "assignment", Assignments, _ASSIGNMENT_MARKS)
