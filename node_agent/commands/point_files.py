"""Node commands that list and read the files of restore points, and put them back."""

import asyncio
import json
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.task_storage.file_merge import Merge, Obstacle
from node_agent.threads import in_thread
from node_agent.volumes import disk
from node_agent.volumes.backup import backups_of
from node_agent.volumes.copy import TAR, VolumeReceiver
from node_agent.volumes.kept import KeptVolumes
from node_agent.volumes.mirror import MIRROR
from node_agent.volumes.moves import VolumeMoves
from node_agent.volumes.point_files import kept_files
from node_agent.volumes.point_files.backup_files import BackupFiles
from node_agent.volumes.point_files.names import relative_name
from node_agent.volumes.store import VolumeStore, remove_tree
from pyswarm.api import node_commands as ask
from pyswarm.errors import Invalid
from pyswarm.objects import Task, volume_name
from pyswarm.objects.anonymous_volumes import clean_path, mounts_of
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.rules.bundles.names import shown_path


@dataclass(eq=False, repr=False)
class PointFileCommands:
    _moves: VolumeMoves
    _kept: KeptVolumes
    _tasks: Callable[[], Mapping[str, Task]]

    def handlers(self) -> Handlers:
        return {
            **on(ask.ListBackupFiles, self._list_backup),
            **on(ask.FindInBackups, self._find),
            **on(ask.ListKeptFiles, self._list_kept),
            **on(ask.ExtractKept, self._extract_kept),
            **on(ask.PutBackFiles, self._put_back),
        }

    @property
    def _backups(self) -> BackupFiles:
        return BackupFiles(self._moves.backups, self._moves.root.parent / "restic")

    async def _list_backup(self, request: ask.ListBackupFiles, exchange: Exchange) -> ask.Nothing:
        return await _send(self._backups.list(backups_of(request), request.snapshot, request.path), exchange)

    async def _find(self, request: ask.FindInBackups, exchange: Exchange) -> Sequence[str]:
        return [backup["id"] for backup in await self._backups.find(backups_of(request), request.path)]

    async def _list_kept(self, request: ask.ListKeptFiles, exchange: Exchange) -> ask.Nothing:
        data = await in_thread(self._own_data, request.name)
        return await _send(kept_files.list_files(data, relative_name(request.path)), exchange)

    async def _extract_kept(self, request: ask.ExtractKept, exchange: Exchange) -> ask.ExtractedFile:
        data, name = await in_thread(self._own_data, request.name), relative_name(request.path)
        with self._kept.reading(request.name):
            async with self._scratch() as scratch:
                return await kept_files.extract(
                    data, name, scratch, exchange.send, to_put_back=request.to_put_back
                )

    def _own_data(self, name: str) -> Path:
        """A node's directory or a share is never a restore point, and operators may have no access to it."""
        store = VolumeStore(self._moves.root)
        if store.get(name).options:
            raise Invalid(f"volume {name} is no restore point")
        return store.data(name)

    async def _put_back(self, request: ask.PutBackFiles, exchange: Exchange) -> ask.PutBack:
        name = relative_name(request.path)
        # The files are downloaded and then copied. What they overwrite is copied too, and is likely to be as large.
        await disk.make_space(self._moves.root, 3 * request.size, "the restored files", None)
        async with self._scratch() as scratch:
            if request.snapshot:
                await in_thread((scratch / "saved").mkdir)
                await self._backups.download(backups_of(request), request.snapshot, name, scratch / "saved")
            else:
                pieces = ((TAR, data) async for _, data in exchange.parts())
                await VolumeReceiver(scratch / "saved", scratch / "notes").receive(pieces, whole=True)
            mounted = {
                clean_path(mount.volume_subpath)[1:]
                for task in self._tasks().values()
                for mount in mounts_of(task)
                if volume_name(task, mount) == request.name
            }
            async with self._moves.receive_lock(request.name):
                return await unbroken(asyncio.to_thread(self._merge, request.name, name, scratch, mounted))

    def _merge(self, volume: str, name: str, scratch: Path, mounted: set[str]) -> ask.PutBack:
        record = VolumeStore(self._moves.root).get(volume)
        if record.real_path and not Path(record.real_path).is_dir():
            raise Invalid(f"{record.node_path} is no directory: restore it without --path")
        is_written = bool(self._moves.readers.writers_of(volume))
        merge = Merge(scratch / "saved" / MIRROR, self._moves.data(volume), is_written, mounted)
        kept: ask.KeptVolume | None = None
        try:
            added, overwritten = merge.plan(name)
            if overwritten:
                merge.save(overwritten, scratch / "overwritten")
                point = self._kept.keep_overwritten(volume, scratch / "overwritten")
                kept = {"name": point.name, "labels": dict(point.labels), "at": point.kept_at}
            merge.apply([*added, *overwritten])
        except Obstacle as obstacle:
            stored, problem = obstacle.args
            path = shown_path(record.labels, stored)
            raise Invalid(f"cannot restore files of volume {volume}: {path!r} {problem}") from None
        except OSError as error:
            raise Invalid(f"cannot restore files of volume {volume}: {error.strerror}") from None
        return {"changed": len(added) + len(overwritten), "kept": kept}

    @asynccontextmanager
    async def _scratch(self) -> AsyncGenerator[Path]:
        directory = (
            self._moves.root / f".{RandomIds().new_id()}.backup"
        )  # a restarted agent removes such directories
        try:
            await in_thread(directory.mkdir, mode=0o700)
            yield directory
        finally:
            await unbroken(asyncio.to_thread(remove_tree, directory))


async def _send(batches: AsyncGenerator[Sequence[ask.SavedFile]], exchange: Exchange) -> ask.Nothing:
    async with aclosing(batches):
        async for batch in batches:
            await exchange.send(json.dumps(batch).encode())
    return {}
