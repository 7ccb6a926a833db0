"""Stages what an `Update` request asks of a volume. Does no I/O."""

from manager import query
from manager.auth.rbac import Access
from manager.core.closing import close_if_foreign, close_if_former
from manager.core.planner import Transaction
from manager.data.replacements import swaps
from manager.data.requests import changes
from manager.data.requests.copy_requests import copy_volume, recreate
from pyswarm.api import (
    UpdateRequest,
)
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.rules.volumes.kept_data import is_kept


def stage_update(tx: Transaction, volume: Volume, request: UpdateRequest, access: Access) -> Volume:
    if request.copy_to:
        target = copy_volume(tx, volume, request.copy_to, access.sees, only=request.only)
        _pass_data(tx, volume, target, access)
        return target
    if request.back_up:
        return changes.request_backup(
            tx,
            volume,
            take_over=request.take_over,
            new_repository=request.new_repository,
            whole_stack=request.whole_stack,
        )
    if request.snapshot and volume.original and is_kept(volume):
        tx.put(volume := recreate(tx, volume, access.sees))
    is_sent_elsewhere = (
        not request.move and request.node is not None and not _is_target(tx, volume, request.node)
    )
    if request.snapshot or request.loaded or is_sent_elsewhere:
        volume = swaps.give_up_if_stuck(tx, volume)
    if request.snapshot:
        return _restore(tx, volume, request, access)
    if volume.is_scratch and request.node is not None:
        raise Invalid(f"volume {volume.spec.name} has new data for another volume, and must stay on its node")
    if request.node and request.loaded:
        return changes.record_loaded_volume(tx, volume, request.node)
    if request.node is not None and request.move:
        return changes.move_volume(tx, volume, request.node)
    if request.node is not None:
        return changes.bind_volume(tx, volume, request.node)
    if request.spec.volume is not None:
        return changes.relabel_volume(tx, volume, request.spec.volume)
    raise Invalid("the request to update the volume contains no change")


def _is_target(tx: Transaction, volume: Volume, node: str) -> bool:
    return bool(node) and volume.move is not None and query.find(tx.view, "node", node).id == volume.move.to


def _pass_data(tx: Transaction, source: Volume | None, target: Volume, access: Access) -> None:
    if source and stack_of(source) != stack_of(target):
        access.authorize_data(stack_of(source))
    elif source and is_kept(source):
        close_if_former(tx, stack_of(target), source.kept_at)
    close_if_foreign(tx, source, target)


def _restore(tx: Transaction, volume: Volume, request: UpdateRequest, access: Access) -> Volume:
    if source := BackupReference.parse(request.snapshot).volume:
        access.authorize_backups(tx.view, source)
        _pass_data(tx, tx.view.by_name(Volume, source), volume, access)
    elif not volume.is_scratch:
        close_if_former(tx, stack_of(volume), request.backup_time)
    return changes.restore_volume(
        tx,
        volume,
        request.snapshot,
        request.node or "",
        only=request.only,
        admin=access.everything,
        backup_time=request.backup_time,
        backup_group=request.backup_group,
    )
