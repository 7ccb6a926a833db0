"""Watches the space and inodes of the data disks: the file systems that tasks write to, except the state directory's.

Only mount points from the kernel's table are measured, and nothing is opened, since containers control many names."""

import json
import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path

from node_agent.health import checks, facts
from node_agent.health.probes import Probes
from node_agent.health.written_mounts import Write, can_fill_up, list_writes
from node_agent.interfaces import Paths
from node_agent.storage import mounts
from node_agent.storage.mounts import MountEntry, MountTable
from node_agent.threads import in_thread
from pyswarm.host import durable
from pyswarm.objects import DiskShortage, Task
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.grouping import group_by
from pyswarm.plumbing.message import own_fields
from pyswarm.plumbing.printable import escaped


class DataDisks:
    """Records the shortages in a file on the run directory's tmpfs, where `facts` and a local `doctor` read them."""

    def __init__(self, paths: Paths, tasks: Callable[[], Mapping[str, Task]], clock: Clock) -> None:
        self._paths = paths
        self._tasks = tasks
        self._clock = clock
        self._real_paths = Probes(_resolve)
        self._disks = Probes(facts.measure_disk)
        self._task_ids: Collection[str] = ()
        self._recorded: list[DiskShortage] | None = None

    async def check(self) -> None:
        """Measure the disks, and record their shortages. Raises OSError."""
        await in_thread(self._check, self._tasks())

    def _check(self, tasks: Mapping[str, Task]) -> None:
        writes = list_writes(tasks.values(), self._paths.state, self._clock.now())
        # The node's own check covers the disk of the directory above the agent's.
        node_state = self._paths.state.parent
        real_paths = self._resolve_all({node_state, *(write.path for write in writes)}, tasks.keys())
        table = MountTable(mounts.entries())
        state_mount = table.holding(real_paths.get(node_state) or node_state)

        writers: dict[MountEntry, set[str]] = defaultdict(set)
        for write in writes:
            for mount in _mounts_of(write, real_paths.get(write.path), table):
                if can_fill_up(mount) and not (state_mount and mount.device == state_mount.device):
                    writers[mount].add(write.service)
        self._record(sorted(self._find_shortages(writers, table), key=lambda disk: disk.mount_point))

    def _resolve_all(self, paths: set[Path], task_ids: Collection[str]) -> Mapping[Path, Path | None]:
        """Return the real paths. They are looked up again when the tasks change, since a symlink may have too."""
        known = self._real_paths.retain(paths) if task_ids == self._task_ids else {}
        self._task_ids = task_ids
        self._real_paths.refresh(paths - known.keys())
        return self._real_paths.retain(paths)

    def _find_shortages(
        self, writers: Mapping[MountEntry, set[str]], table: MountTable
    ) -> Iterator[DiskShortage]:
        by_device = group_by(sorted(writers, key=lambda mount: mount.point), lambda mount: mount.device)
        by_point = {Path(same[0].point): same for same in by_device.values()}
        self._disks.refresh(by_point)
        for point, disk in self._disks.retain(by_point).items():
            services = sorted({service for mount in by_point[point] for service in writers[mount]})
            mount_point = escaped(
                table.known_as(by_point[point][0])
            )  # the leader refuses unprintable findings
            if shortage := checks.find_shortage(disk, mount_point, tuple(services)):
                yield shortage

    def _record(self, shortages: list[DiskShortage]) -> None:
        if shortages != self._recorded:
            rows = [
                {field.name: getattr(disk, field.name) for field in own_fields(disk)} for disk in shortages
            ]
            durable.write(self._paths.run / facts.SHORTAGES_FILE, json.dumps(rows).encode())
            self._recorded = shortages


def _resolve(path: Path) -> Path | None:
    """Return the path without symlinks, or None if it stores nothing, as a socket or a device does."""
    real = Path(os.path.realpath(path))
    return real if real.is_dir() or real.is_file() or not real.exists() else None


def _mounts_of(write: Write, real_path: Path | None, table: MountTable) -> Iterable[MountEntry]:
    if real_path is None:
        return ()
    submounts = table.below(real_path) if write.has_submounts else ()
    return filter(None, (table.holding(real_path), *submounts))
