"""Checks and records the disks of a task's mounts. Implements `DiskPort`.

A call lasts for as long as one of its mounts hangs, but can be cancelled, and holds up no other path."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.interfaces import ImageConfig
from node_agent.task_storage.disks import rules
from node_agent.task_storage.disks.path_records import Change, PathRecords
from node_agent.task_storage.disks.rules import MissingDisk, PathRecord, PathState
from node_agent.threads import in_daemon_thread, in_thread
from node_agent.volumes.store import VolumeStore
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import Reason, Task, Volume
from pyswarm.objects.anonymous_volumes import clean_path, generated_name, uncovered_paths
from pyswarm.plumbing.concurrency import SingleFlight
from pyswarm.rules.data.mounts import is_system_path
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.rules.volumes.generations import has_data
from pyswarm.specs import Driver, Mount
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


class DiskGuard:
    def __init__(self, records: PathRecords, volumes: VolumeStore, hostname: str) -> None:
        self._records, self._volumes, self._hostname = records, volumes, hostname
        self._examining = SingleFlight[tuple[Path, Change | None], tuple[PathState, PathRecord]]()

    async def list_paths(
        self, task: Task, image: ImageConfig, volumes: Mapping[str, Volume]
    ) -> Sequence[Path]:
        """Return the node's paths that the task mounts as data, also read-only: an app may prune what it misses."""
        mounts = task.spec.container.mounts
        mounts = (*mounts, *(Mount(target=target) for target in uncovered_paths(image.volumes, mounts)))
        if not mounts:
            return ()
        by_name = {volume.spec.name: volume for volume in volumes.values()}
        return await in_thread(lambda: sorted(set(self._paths_of(task, mounts, by_name))))

    def _paths_of(self, task: Task, mounts: Iterable[Mount], volumes: Mapping[str, Volume]) -> Iterator[Path]:
        for mount in mounts:
            if mount.type == "bind":
                yield from _as_data_path(mount.source)
            elif mount.type == "volume":
                name = mount.source or generated_name(task.layer or task.id, clean_path(mount.target))
                with suppress(Invalid):  # mounting reports an invalid name
                    yield from self._paths_of_volume(name, mount, volumes.get(name))

    def _paths_of_volume(self, name: str, mount: Mount, volume: Volume | None) -> Iterator[Path]:
        driver = mount.volume_driver if volume is None else volume.spec.driver
        if volume is None and not (driver and driver.options):
            with suppress(NotFound):
                driver = Driver(options=self._volumes.describe(name).options)
        if driver and driver.options:
            yield from _as_data_path(
                bound_device(driver)
            )  # any other source is mounted by the node, or fails
        elif volume is None or not _can_fail_over(volume):
            yield self._volumes.data(name)

    async def find_missing(self, paths: Sequence[Path]) -> Reason | None:
        """Return why a task must wait before it mounts these paths. It names only the first missing disk."""
        missing: dict[MissingDisk, list[Path]] = {}
        for path in paths:
            if disk := rules.find_missing_disk(*await self._examine(path, None)):
                missing.setdefault(disk, []).append(path)
        return next((self._describe(disk, affected) for disk, affected in missing.items()), None)

    def _describe(self, disk: MissingDisk, paths: Sequence[Path]) -> Reason:
        volume = self._records.volume_at(paths[0])
        return reason(
            Code.WAITING_FOR_DISK,
            node=self._hostname,
            disk=disk.mount_point,
            problem=disk.problem,
            source=paths[0] if volume is None else f"volume {volume}",
            paths=json.dumps([str(path) for path in paths]),
            volumes=" ".join(filter(None, map(self._records.volume_at, paths))),
        )

    async def has_data_on_missing_disk(self, path: Path) -> bool:
        """Return whether a task has left data at the path, on a disk that is missing now."""
        state, record = await self._examine(path, None)
        return record.had_data and rules.find_missing_disk(state, record) is not None

    async def record_start(self, paths: Sequence[Path]) -> Reason | None:
        """Record the disks on which a container is about to start. Returns why it must not, if one has gone."""
        examined = [await self._examine(path, _record_allowed_start) for path in paths]
        if any(rules.find_missing_disk(state, record) for state, record in examined):
            return await self.find_missing(paths)
        return None

    async def record_run(self, paths: Sequence[Path]) -> Sequence[Path]:
        """Record which paths of a running container have data. Returns those that may yet get their first."""
        records = {path: (await self._examine(path, rules.record_run))[1] for path in paths}
        return [path for path, record in records.items() if record.file_system and not record.had_data]

    async def record_end(self, paths: Sequence[Path]) -> None:
        """Record which paths of a container that has ended have data, and forget the others."""
        for path in paths:
            await self._examine(path, rules.record_end)

    async def waive(self, paths: Sequence[Path], mount_point: str) -> None:
        """Let tasks mount the paths without the disk of this mount point. A path that has it again stays guarded.

        A bound directory that was on the disk is created anew. Raises Invalid if that fails."""
        for path in paths:
            state, record = await self._examine(path, None)
            disk = rules.find_missing_disk(state, record)
            if disk is None or disk.mount_point != mount_point:
                continue
            if record.was_directory and self._records.volume_at(path) is None:
                await in_thread(_create_directory, path)
            await self._examine(path, lambda state, _: rules.record_waiver(state))

    async def _examine(self, path: Path, change: Change | None) -> tuple[PathState, PathRecord]:
        return await self._examining.do(
            (path, change), lambda: in_daemon_thread(lambda: self._records.examine(path, change))
        )


def _record_allowed_start(state: PathState, record: PathRecord) -> PathRecord:
    return record if rules.find_missing_disk(state, record) else rules.record_start(state, record)


def _create_directory(path: Path) -> None:
    try:
        path.resolve().mkdir(parents=True, exist_ok=True)  # it may be a link to the disk
    except OSError as error:
        raise Invalid(f"cannot create {path}: {error.strerror}") from None


def _as_data_path(source: str) -> Iterator[Path]:
    if source.startswith("/") and not is_system_path(clean_path(source)):
        yield Path(clean_path(source))


def _can_fail_over(volume: Volume) -> bool:
    """Such a volume does not wait: its node refuses the task for the lack of its data, and a replica takes over."""
    has_replica = any(not copy.is_stale for copy in volume.copies)
    return volume.spec.failover is not None and has_replica and has_data(volume)
