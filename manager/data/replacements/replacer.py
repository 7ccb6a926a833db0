"""Does the leader's part of replacements on the nodes: fills the scratch volumes of restores and copies, and swaps the
data of every committed replacement into place."""

from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial

from manager.core.state import View
from manager.data.replacements.restore_sources import source_of
from manager.data.replacements.swaps import list_replacements
from manager.data.transfers.directories import attach_directories
from manager.data.transfers.steps import StepWork
from manager.data.transfers.stored_data import read_disk
from manager.data.transfers.transfer import ask_node, backup_of, download_backup, list_request
from manager.data.volumes.copies import clone_command
from manager.data.volumes.operations import move_of
from manager.mounts.backup_series import series_of
from manager.mounts.volume_affinity import awaits_disk_check, in_final_sync
from pyswarm.api.node_commands import Backup, CloneVolume, SettleVolume
from pyswarm.objects import Volume, VolumeMove
from pyswarm.objects.volume_operations import Copy, Load, Restore
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.volumes.backup_rules import choose_group
from pyswarm.rules.volumes.volume_state import is_committed


@dataclass(eq=False)
class Replacer(StepWork):
    def list_due(self, view: View) -> Sequence[Sequence[Volume]]:
        steps = (step for volumes in list_replacements(view) for step in _list_steps(volumes))
        return [step for step in steps if not any(awaits_disk_check(view, volume) for volume in step)]

    async def _run_step(self, volumes: Sequence[Volume]) -> Sequence[VolumeMove]:
        cluster = await self._controller.read(lambda view: view.settings)
        for refusal in (await attach_directories(self._broker, cluster, volumes)).values():
            raise refusal
        if is_committed(volumes[0]):
            return await self._swap(volumes)
        if any(map(_lacks_backup, volumes)):
            return await self._choose_backups(volumes)
        [volume] = volumes
        move = move_of(volume)
        match move.operation:
            case Restore(backup_id=str(backup_id)) as restore:
                series = await self._download(volume, backup_id, any_stack=restore.any_stack)
                move = move.with_operation(replace(restore, series=series))
            case Copy(source):
                await self._copy(volume, source)
            case _:
                raise AssertionError("the leader fills only from a backup or a volume")
        return [replace(move, is_filled=True)]

    async def _choose_backups(self, volumes: Sequence[Volume]) -> Sequence[VolumeMove]:
        """Choose one backup for each volume, all of the same time. Nothing chooses again after this."""
        first = move_of(volumes[0])
        named = next((volume for volume in volumes if volume.id == first.group), volumes[0])
        sources = await self._controller.read(lambda view: {v.id: source_of(view, v) for v in volumes})
        backups = {s.spec.name: await self._list_backups(s, named) for s in sources.values()}
        host = await self._controller.read(lambda view: view.hostname(first.to))
        chosen = choose_group(
            backups,
            sources[named.id].spec.name,
            _restore_of(named).reference,
            series_of(sources[named.id]),
            target=named.spec.name,
            node="" if first.to == named.node_id else host,
        )
        restores = (replace(_restore_of(v), backup_id=chosen[sources[v.id].spec.name]["id"]) for v in volumes)
        return [move_of(v).with_operation(restore) for v, restore in zip(volumes, restores, strict=True)]

    async def _list_backups(self, source: Volume, named: Volume) -> Sequence[Backup]:
        request = await self._controller.read(lambda view: list_request(view, source, self._unseal))
        if _restore_of(named).any_stack:
            request = replace(request, stack="")
        return await ask_node(self._broker, move_of(named).to, request)

    async def _download(self, volume: Volume, backup_id: str, *, any_stack: bool) -> str:
        move = move_of(volume)
        backup = await self._controller.read(
            lambda view: backup_of(view, source_of(view, volume), self._unseal)
        )
        if any_stack:
            backup = replace(backup, stack="")
        async with AsyncExitStack() as stack:
            if not in_final_sync(volume):  # once its services are down, it waits for no backup
                self._waiting[volume.spec.name] = partial(self._find_holder, [volume], [backup.to])
                try:
                    await stack.enter_async_context(self._locks.read(backup.to))
                finally:
                    self._waiting.pop(volume.spec.name, None)
            return await download_backup(self._broker, move.to, move.scratch, backup, backup_id)

    async def _copy(self, volume: Volume, source: str) -> None:
        move = move_of(volume)
        if await read_disk(self._broker, move.to, [move.scratch]):
            return  # only the answer was lost: the scratch volume appears with all its data
        clone = await self._controller.read(lambda view: clone_command(view, volume, source, move.scratch))
        await ask_node(self._broker, move.to, clone)
        await ask_node(self._broker, move.to, SettleVolume(name=move.scratch))

    async def _swap(self, volumes: Sequence[Volume]) -> Sequence[VolumeMove]:
        """Link each scratch volume's files beside its volume's data, and only then swap all, so that a failure changes
        none. The volumes are on one node."""
        node_id = move_of(volumes[0]).to
        async with AsyncExitStack() as stack:
            for volume in sorted(volumes, key=lambda volume: volume.id):
                await stack.enter_async_context(self._locks[volume.id])
            for volume in volumes:
                link = CloneVolume(name=volume.spec.name, source=move_of(volume).scratch, link=True)
                await ask_node(self._broker, node_id, link)
            generations = {volume.spec.name: await self._prepare_swap(volume) for volume in volumes}
            await self._settle(volumes, node_id, generations)
        return [replace(move_of(volume), phase="finished", error="") for volume in volumes]


def _list_steps(volumes: Sequence[Volume]) -> Sequence[Sequence[Volume]]:
    """Return the volumes of each step that is due in one replacement."""
    first = volumes[0]
    if is_committed(first):
        swapping = (volume for volume in volumes if move_of(volume).phase == "finishing")
        return list(group_by(swapping, lambda volume: move_of(volume).to).values())
    if first.operation == Load() or first.replacement is None or first.replacement.state != "filling":
        return []
    if any(map(_lacks_backup, volumes)):
        return [volumes]
    return [[volume] for volume in volumes if not move_of(volume).is_filled]


def _lacks_backup(volume: Volume) -> bool:
    return isinstance(volume.operation, Restore) and volume.operation.backup_id is None


def _restore_of(volume: Volume) -> Restore:
    assert isinstance(volume.operation, Restore), "it is being restored"
    return volume.operation
