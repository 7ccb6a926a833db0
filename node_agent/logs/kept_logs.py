"""Keeps a service's logs after its tasks have been deleted, within `pyswarm.logs.retention`.

A kept log is `logs/SERVICE_ID/FIRST_LAST_SLOT_TASK_ID`, with its rotated files beside it. FIRST and LAST are the times
of its first and last lines, so a query opens only the files that it needs. All methods block."""

import heapq
import itertools
import logging
import os
import re
import shutil
import threading
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.logs import cuts, rotation
from node_agent.logs.log_format import time_range
from node_agent.logs.rotation import held, numbered
from pyswarm.identity.workloads import KEEPS_ENDED_LOGS
from pyswarm.logs.retention import DISK_SHARE, MAX_AGE, MAX_LOGS_PER_SERVICE
from pyswarm.objects import Task
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.grouping import group_by

log = logging.getLogger(__name__)

MIN_FILE_SIZE = 16 * 1024
"""What a smaller file counts as. This is ext4's space per inode, so the share of the disk bounds the inodes too."""
SPARED_SIZE = 1 << 20
"""The bytes of each service that no clean-up for space deletes. They may tell why the disk is full."""
_AFTER_EVICTION = 0.9
"""The part of the share that is left in use once it was exceeded, so that not every new log starts a sweep."""
_OWNER = "log-owner"
"""The file in a task's directory that names its service and slot. After a reboot, nothing else does."""
_NAME = re.compile(r"(?P<first>\d+)_(?P<last>\d+)_(?P<slot>\d+)_(?P<task>[\w-]+)")


@dataclass(frozen=True, slots=True, order=True)
class KeptLog:
    """The log of a deleted task. Times are Unix nanoseconds, and logs are ordered by their last line."""

    last: int
    first: int
    service_id: str
    slot: int
    task_id: str

    @property
    def name(self) -> str:
        return f"{self.first}_{self.last}_{self.slot}_{self.task_id}"


def expired(logs: Sequence[KeptLog], now: float) -> list[KeptLog]:
    """Return those of one service's logs that are too old or too many."""
    newest_first = sorted(logs, reverse=True)
    oldest_time = (now - MAX_AGE) * 1e9
    return [
        each
        for rank, each in enumerate(newest_first)
        if each.last < oldest_time or rank >= MAX_LOGS_PER_SERVICE
    ]


def evicted(sizes: Mapping[KeptLog, int], wanted: int, spared: int = 0) -> list[KeptLog]:
    """Return the logs to delete for `wanted` bytes: again and again the oldest of the service that has the most.

    A service that has at most `spared` bytes loses none."""
    logs = group_by(sorted(sizes, reverse=True), lambda kept: kept.service_id)
    largest = [(-sum(sizes[each] for each in own), service_id) for service_id, own in logs.items()]
    heapq.heapify(largest)
    chosen: list[KeptLog] = []
    while wanted > 0 and largest and -largest[0][0] > spared:
        total, service_id = largest[0]
        chosen.append(oldest := logs[service_id].pop())
        wanted -= sizes[oldest]
        heapq.heapreplace(largest, (total + sizes[oldest], service_id))
    return chosen


class KeptLogs:
    """The kept logs of one node."""

    def __init__(self, paths: Paths, clock: Clock) -> None:
        self._paths = paths
        self._root = paths.state / "logs"
        self._clock = clock
        self._lock = threading.Lock()
        """Held while logs are added or deleted."""
        self._size: int | None = None
        """The bytes that the logs count as; None until they have been measured."""

    # ------------------------------------------------------------------------------------ keeping

    def record_owner(self, task: Task) -> None:
        """Record whose log the task's directory holds, if that log is to be kept."""
        owner = self._paths.task_state(task.id) / _OWNER
        with suppress(OSError):  # the task has no directory, or the disk is full
            if KEEPS_ENDED_LOGS.holds(task) and not (owner.exists() and owner.stat().st_size):
                owner.write_text(f"{task.service_id} {task.slot}")

    def keep(self, task_id: str) -> None:
        """Link a task's log into its service's directory. Call this before the task's directory is deleted."""
        owner = self._paths.task_state(task_id) / _OWNER
        try:
            service_id, slot = owner.read_text().split()
        except FileNotFoundError, ValueError:
            return
        with self._lock:
            try:
                self._add(task_id, service_id, int(slot))
            except OSError as error:
                log.warning("task %s: cannot keep its log: %s", task_id, error)
                cuts.record(self._root / service_id, round(self._clock.now() * 1e9))
            owner.unlink(missing_ok=True)  # tells readers that the log has moved
            if self._size is None or self._size > self._limit():
                self._sweep()

    def _add(self, task_id: str, service_id: str, slot: int) -> None:
        files = _files_with_lines(self._paths.log(task_id))
        if not files:
            return
        times = [time for file in files for time in time_range(file) if time]
        path = self.path(KeptLog(max(times), min(times), service_id, slot, task_id))
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        cuts.record(path.parent, rotation.complete_from(self._paths.log(task_id)))
        for number, file in reversed(
            list(enumerate(files))
        ):  # the name without a number makes the log visible
            with suppress(FileExistsError):  # an earlier agent was interrupted here
                (numbered(path, number) if number else path).hardlink_to(file)
        if self._size is not None:
            self._size += sum(max(file.stat().st_size, MIN_FILE_SIZE) for file in files)

    # ------------------------------------------------------------------------------------ reading

    def services(self) -> list[str]:
        """Return the ids of the services that have kept logs here, or had some."""
        return sorted(_names(self._root))

    def of_service(self, service_id: str) -> list[KeptLog]:
        found = (_parse(service_id, name) for name in _names(self._root / service_id))
        return [each for each in found if each is not None]

    def path(self, kept: KeptLog) -> Path:
        return self._root / kept.service_id / kept.name

    def locate(self, service_id: str, task_id: str) -> Path:
        """Return the path of a task's log, whether or not the task has been deleted."""
        if service_id and not (self._paths.task_state(task_id) / _OWNER).exists():
            for kept in self.of_service(service_id):
                if kept.task_id == task_id:
                    return self.path(kept)
        return self._paths.log(task_id)

    def complete_from(self, service_id: str) -> int:
        """Return the Unix nanoseconds from which a service's kept logs lack no line; 0 if they never lost one."""
        return cuts.complete_from(self._root / service_id)

    def size(self) -> int:
        with self._lock:
            return self._sweep() if self._size is None else self._size

    # ------------------------------------------------------------------------------------ deleting

    def sweep(self) -> None:
        """Delete the logs that are beyond the limits of age, number and size."""
        with self._lock:
            self._sweep()

    def free(self, wanted: int) -> None:
        """Delete logs of `wanted` bytes, or as many as may go, because the disk is short of space."""
        with self._lock:
            sizes = self._measure()
            self._delete(sizes, evicted(sizes, wanted, SPARED_SIZE))

    def forget(self, service_ids: Collection[str]) -> None:
        """Delete all logs of these services."""
        with self._lock:
            for service_id in set(service_ids).intersection(self.services()):
                shutil.rmtree(self._root / service_id, ignore_errors=True)
                self._size = None

    def _limit(self) -> int:
        disk = shutil.disk_usage(self._paths.state)
        return int((disk.used + disk.free) * DISK_SHARE)

    def _sweep(self) -> int:
        """Apply the limits, and return the size of what is left."""
        sizes, now = self._measure(), self._clock.now()
        for logs in group_by(list(sizes), lambda kept: kept.service_id).values():
            self._delete(sizes, expired(logs, now))
        total, limit = sum(sizes.values()), self._limit()
        surplus = total - int(limit * _AFTER_EVICTION) if total > limit else 0
        return self._delete(sizes, evicted(sizes, surplus))

    def _measure(self) -> Counter[KeptLog]:
        sizes = Counter[KeptLog]()
        for service_id in self.services():
            with os.scandir(self._root / service_id) as entries:
                for entry in entries:
                    if kept := _parse(service_id, entry.name.partition(".")[0]):
                        sizes[kept] += max(entry.stat().st_size, MIN_FILE_SIZE)
        return sizes

    def _delete(self, sizes: Counter[KeptLog], logs: Sequence[KeptLog]) -> int:
        """Delete logs from the disk and from `sizes`, and return the size of the rest."""
        for kept in logs:
            path = self.path(kept)
            cuts.record(path.parent, kept.last + 1)
            for file in reversed([path, *_rotated(path)]):
                file.unlink(missing_ok=True)
            del sizes[kept]
        self._size = sum(sizes.values())
        return self._size


def _parse(service_id: str, name: str) -> KeptLog | None:
    found = _NAME.fullmatch(name)
    if found is None:
        return None
    return KeptLog(int(found["last"]), int(found["first"]), service_id, int(found["slot"]), found["task"])


def _names(directory: Path) -> list[str]:
    try:
        with os.scandir(directory) as entries:
            return [entry.name for entry in entries]
    except FileNotFoundError:
        return []


def _rotated(path: Path) -> list[Path]:
    return list(itertools.takewhile(Path.exists, (numbered(path, number) for number in itertools.count(1))))


def _files_with_lines(path: Path) -> list[Path]:
    """Return the files of an ended task's log, newest first. The held file is mostly the current one again."""
    files = {file.stat().st_ino: file for file in (path, held(path), *_rotated(path)) if file.exists()}
    return [file for file in files.values() if any(time_range(file))]
