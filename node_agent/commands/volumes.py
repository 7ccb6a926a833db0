"""Node commands for volumes, including transfers between nodes and backups."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.commands.databases import BackupDumps, DatabaseCommands
from node_agent.task_storage.storage import Storage
from node_agent.threads import in_thread
from node_agent.volumes import checkpoints, disk
from node_agent.volumes.backup import BackupJob, Pace, Retention, backups_of
from node_agent.volumes.copy import TAR
from node_agent.volumes.freeze import FreezeHooks, Pause
from node_agent.volumes.moves import VolumeMoves
from node_agent.volumes.peer_transfer import Target
from node_agent.volumes.point_files.backup_files import BackupFiles
from node_agent.volumes.store import LocalVolume
from node_agent.volumes.uses import VolumeUse
from pyswarm.api import node_commands as ask
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import Task
from pyswarm.plumbing.clock import SystemClock, rfc3339
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.restic.repository import Repository, check_repository, is_missing
from pyswarm.rules.backups.series import same_writer
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.generations import from_json


@dataclass(eq=False, repr=False)
class VolumeCommands:
    _storage: Storage
    _moves: VolumeMoves
    _removal: Callable[[Collection[str]], Awaitable[None]]
    """Waits until the `Worker` has cleaned up the given removed tasks or standalone containers."""
    _tasks: Callable[[], Mapping[str, Task]]
    """Returns the `Worker`'s tasks by id."""
    _databases: DatabaseCommands

    def handlers(self) -> Handlers:
        return {
            **on(ask.ListVolumes, self._list),
            **on(ask.VolumeCopies, self._copies),
            **on(ask.MakeVolume, self._make),
            **on(ask.RemoveVolume, self._remove),
            **on(ask.GiveUpVolume, self._give_up),
            **on(ask.PruneVolumes, self._prune),
            **on(ask.ListKeptVolumes, self._list_kept),
            **on(ask.MeasureVolume, self._measure),
            **on(ask.MakeSpace, self._make_space),
            **on(ask.MeasureRoomForCopy, self._measure_room),
            **on(ask.SnapshotVolumes, self._snapshot),
            **on(ask.CheckpointVolumes, self._checkpoint),
            **on(ask.SettleVolumes, self._settle_group),
            **on(ask.SendVolume, self._send),
            **on(ask.ReceiveVolume, self._receive),
            **on(ask.DigestVolume, self._digest),
            **on(ask.SettleVolume, self._settle),
            **on(ask.KeepReplica, self._keep_replica),
            **on(ask.DiscardVolume, self._discard),
            **on(ask.SaveVolume, self._save),
            **on(ask.LoadVolume, self._load),
            **on(ask.BackUpVolumes, self._back_up_group),
            **on(ask.PruneBackups, self._prune_backups),
            **on(ask.ListBackups, self._list_backups),
            **on(ask.TransferProgress, self._progress),
            **on(ask.VerifyBackup, self._verify),
            **on(ask.ExtractBackup, self._extract),
            **on(ask.RestoreVolume, self._restore),
            **on(ask.CheckRepository, self._check_repository),
        }

    async def _list(self, request: ask.ListVolumes, exchange: Exchange) -> list[ask.Struct]:
        uses = await asyncio.to_thread(self._storage.uses.list)
        return [_volume(use) for use in uses if use.tasks or not (use.volume.is_kept or use.volume.node_path)]

    async def _copies(self, request: ask.VolumeCopies, exchange: Exchange) -> list[ask.Struct]:
        found = [use.volume for use in await asyncio.to_thread(self._storage.uses.list)]
        if request.names:
            selected = [each.name for each in found if each.name in request.names]
        else:
            selected = [each.name for each in found if not each.is_anonymous]
        rows = await self._storage.copies.rows(selected, sizes=request.sizes)
        writing = {id for id, task in self._tasks().items() if running(task)}
        return [{**row, "Open": row["WriterId"] in writing} for row in rows]

    async def _make(self, request: ask.MakeVolume, exchange: Exchange) -> bool:
        wanted = LocalVolume(name=request.name, labels=request.labels, created=SystemClock().now())
        return (await asyncio.to_thread(self._storage.uses.create, wanted)).volume is wanted

    async def _remove(self, request: ask.RemoveVolume, exchange: Exchange) -> ask.Struct:
        use = await asyncio.to_thread(self._storage.uses.inspect, request.name)
        (row,) = await self._storage.copies.rows([request.name])
        leaving = (
            await in_thread(self._moves.readers.writers_of, request.name) if request.moved else use.tasks
        )
        # The managers know that no task uses the volume, but a task that just exited may still be cleaning up here.
        await self._removal(leaving)
        await self._moves.release_memory(request.name)
        if request.moved:
            readers = set(use.tasks) - set(leaving)
            async with self._moves.readers.stopped([request.name]):
                await unbroken(asyncio.to_thread(self._storage.uses.discard_moved, request.name, readers))
        else:
            await asyncio.to_thread(self._storage.uses.remove, request.name)
        return dict(row)

    async def _give_up(self, request: ask.GiveUpVolume, exchange: Exchange) -> ask.KeptVolume | None:
        # With a clock that is behind the leader's, a new volume would look older than the removal.
        clock_lag = max(0.0, request.sent_at - SystemClock().now())
        uses = self._storage.uses
        async with self._moves.receive_lock(request.name):
            await unbroken(asyncio.to_thread(uses.give_up, request, request.removed_at - clock_lag))
        kept = await in_thread(uses.kept.find, request.kept_as) if request.kept_as else None
        return kept and _kept_volume(kept)

    async def _prune(self, request: ask.PruneVolumes, exchange: Exchange) -> ask.Pruned:
        deleted = await asyncio.to_thread(
            lambda: self._storage.uses.prune(
                all_volumes=request.all, keep=frozenset(request.keep), only=frozenset(request.only)
            )
        )
        return {"deleted": list(deleted), "reclaimed": 0}

    async def _list_kept(self, request: ask.ListKeptVolumes, exchange: Exchange) -> list[ask.KeptVolume]:
        return [_kept_volume(kept) for kept in await asyncio.to_thread(self._storage.uses.kept.list)]

    # ------------------------------------------------------------------------------ moving

    async def _measure(self, request: ask.MeasureVolume, exchange: Exchange) -> int:
        return await disk.usage(await in_thread(self._moves.data, request.name))

    async def _make_space(self, request: ask.MakeSpace, exchange: Exchange) -> ask.Nothing:
        await self._moves.make_space(request.name, request.size)
        return {}

    async def _measure_room(self, request: ask.MeasureRoomForCopy, exchange: Exchange) -> int:
        kept = self._storage.uses.kept
        if request.name:
            kept.spare_originals()
        await in_thread(self._moves.root.mkdir, parents=True, exist_ok=True)
        return await asyncio.to_thread(kept.measure_room_for_copy)

    async def _snapshot(self, request: ask.SnapshotVolumes, exchange: Exchange) -> ask.Frozen:
        hooks = {name: _freeze_hooks(freeze) for name, freeze in request.hooks.items()}
        async with self._moves.snapshot(request.number, request.since, hooks) as pause:
            await exchange.send(str(pause.seconds).encode())
            async for _ in exchange.parts():
                pass
        return {"unsaved": pause.unsaved}

    async def _checkpoint(self, request: ask.CheckpointVolumes, exchange: Exchange) -> ask.Frozen:
        root, names, pause = self._moves.root, list(request.copies), Pause()
        await checkpoints.require_room(
            root,
            names,
            max_files=request.max_files,
            max_bytes=request.max_bytes,
            is_last_resort=request.is_last_resort,
        )
        if request.dry_run:
            return {}
        hooks = {name: _freeze_hooks(request.hooks.get(name, {})) for name in names}
        at = await checkpoints.copy_volumes(root, request.copies, self._moves.hold(hooks, pause))
        return {"unsaved": pause.unsaved, "at": at}

    async def _settle_group(self, request: ask.SettleVolumes, exchange: Exchange) -> Mapping[str, str]:
        generations = {name: from_json(fields) for name, fields in request.generations.items()}
        return await self._moves.settle_group(request.labels, request.copied, generations)

    async def _send(self, request: ask.SendVolume, exchange: Exchange) -> ask.Nothing:
        to = Target(node=request.to, at=request.at) if request.at else None
        sent = self._moves.send(
            request.name,
            request.number,
            request.since,
            to=to,
            staged=request.staged,
            moving=request.moving,
        )
        with self._storage.uses.kept.reading(request.name):
            async with aclosing(sent) as pieces:
                await exchange.send_pieces(pieces)
        return {}

    async def _receive(self, request: ask.ReceiveVolume, exchange: Exchange) -> ask.Nothing:
        await self._moves.receive_from(
            request.source, request.name, request.number, request.since, exchange.parts()
        )
        return {}

    async def _digest(self, request: ask.DigestVolume, exchange: Exchange) -> ask.Digest:
        digest = await self._moves.digest(
            request.name, arriving=request.arriving, links=request.links, of=request.of
        )
        return {"digest": digest}

    async def _settle(self, request: ask.SettleVolume, exchange: Exchange) -> ask.Settled:
        generation = from_json(request.generation)
        return {"kept": await self._moves.settle(request.name, request.labels, request.copied, generation)}

    async def _keep_replica(self, request: ask.KeepReplica, exchange: Exchange) -> ask.Nothing:
        await asyncio.to_thread(self._moves.keep_replica, request.name, unless_marked=request.unless_marked)
        return {}

    async def _discard(self, request: ask.DiscardVolume, exchange: Exchange) -> ask.Nothing:
        await self._moves.discard(request.name)
        return {}

    # ------------------------------------------------------------------------------ backups

    async def _save(self, request: ask.SaveVolume, exchange: Exchange) -> ask.Frozen:
        pause = Pause()
        hooks = {
            name: _freeze_hooks(freeze)
            for name, freeze in {request.name: request.still, **request.others}.items()
        }
        archives = self._moves.backups.archive(
            {name: await in_thread(self._moves.data, name) for name in hooks}, self._moves.hold(hooks, pause)
        )
        async with aclosing(archives) as pieces:
            async for name, data in pieces:
                await exchange.send(data, name)
        return {"unsaved": pause.unsaved}

    async def _load(self, request: ask.LoadVolume, exchange: Exchange) -> ask.Settled:
        pieces = ((TAR, data) async for data in exchange.received())
        await self._moves.receive(request.name, "loaded", "", pieces, blocks=False)
        await asyncio.to_thread(self._moves.keep_replica, request.name)  # an archive continues nothing
        return {"kept": await self._moves.settle(request.name, request.labels)}

    async def _back_up_group(self, request: ask.BackUpVolumes, exchange: Exchange) -> ask.GroupBackedUp:
        volumes = [ask.read(ask.BackUpVolume, each) for each in request.volumes]
        dumps = BackupDumps(self._databases)
        jobs = [
            BackupJob(
                repository=backups_of(volume),
                data=await in_thread(self._moves.data, volume.name),
                round=request.round,
                keep=volume.keep,
                provisional=volume.provisional,
                expects_repository=volume.expects_repository,
                shared=volume.shared,
                generation=volume.generation,
                group=volume.group,
                requested=volume.requested,
                log_mark=volume.log_mark,
                log_retention=volume.log_retention,
                write_dumps=partial(dumps.write, volume.dumps) if volume.dumps else None,
            )
            for volume in volumes
        ]
        pause = Pause()
        freeze = self._moves.hold({volume.name: _freeze_hooks(volume.still) for volume in volumes}, pause)
        with self._moves.backups.metering(*(volume.name for volume in volumes)) as meter:
            snapshots = await self._moves.backups.save(jobs, freeze, meter, Pace(exchange))
        new = [job for job, volume in zip(jobs, volumes, strict=True) if volume.is_new]
        return {
            "snapshots": snapshots,
            "freeze": pause.seconds,
            "unsaved": pause.unsaved,
            "dump_errors": dumps.errors,
            "without_predecessor": [job.repository.volume for job in new if await self._is_first(job)],
        }

    async def _is_first(self, job: BackupJob) -> bool:
        with suppress(Invalid):  # the backup is good all the same
            backups = await self._moves.backups.list_in_round(job)
            return all(same_writer(backup["series"], job.repository.series) for backup in backups)
        return False

    async def _prune_backups(self, request: ask.PruneBackups, exchange: Exchange) -> ask.BackupsPruned:
        def read_retention(arguments: str) -> Retention:
            volume = ask.read(ask.BackUpVolume, arguments)
            return Retention(
                repository=backups_of(volume), keep=volume.keep, log_retention=volume.log_retention
            )

        groups = [list(map(read_retention, group)) for group in request.groups]
        return await self._moves.backups.prune(*groups, pace=Pace(exchange))

    async def _list_backups(self, request: ask.ListBackups, exchange: Exchange) -> Sequence[ask.Backup]:
        try:
            return await self._moves.backups.list(backups_of(request))
        except Invalid as error:
            if is_missing(error):
                raise NotFound(f"volume {request.name}: no backup repository was found: {error}") from None
            raise

    async def _check_repository(self, request: ask.CheckRepository, exchange: Exchange) -> str:
        return await check_repository(
            Repository(to=request.to, secret=request.secret), read_only=request.read_only
        )

    async def _progress(self, request: ask.TransferProgress, exchange: Exchange) -> ask.Transfer | None:
        return self._moves.backups.progress(request.name)

    async def _verify(self, request: ask.VerifyBackup, exchange: Exchange) -> ask.Verified:
        return await self._moves.backups.verify(backups_of(request), request.snapshot)

    async def _extract(self, request: ask.ExtractBackup, exchange: Exchange) -> ask.Extracted:
        return await BackupFiles(self._moves.backups, self._moves.root.parent / "restic").extract(
            backups_of(request), request.snapshot, request.path, exchange.send, dump=request.dump
        )

    async def _restore(self, request: ask.RestoreVolume, exchange: Exchange) -> ask.Restored:
        repository = replace(backups_of(request), volume=request.source or request.name)
        return {
            "series": await self._moves.restore(request.name, repository, request.snapshot, request.number)
        }


def _freeze_hooks(freeze: ask.Still) -> FreezeHooks:
    return FreezeHooks(before=freeze.get("before", ()), after=freeze.get("after", ()))


def _kept_volume(kept: LocalVolume) -> ask.KeptVolume:
    return {"name": kept.name, "labels": dict(kept.labels), "at": kept.kept_at}


def _volume(use: VolumeUse) -> dict[str, Any]:
    return {
        "Name": use.volume.name,
        "Driver": "local",
        "Mountpoint": use.mountpoint,
        "CreatedAt": rfc3339(use.volume.created),
        "Labels": dict(use.volume.labels),
        "Options": dict(use.volume.options),
        "Scope": "local",
        "Anonymous": use.volume.anonymous,
        "Tasks": list(use.tasks),
    }
