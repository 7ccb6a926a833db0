"""Lets one operation run on a consistency group at a time, and cancels it for all of its volumes."""

from collections.abc import Iterable
from dataclasses import replace
from enum import Enum

from manager.core.planner import Transaction
from manager.mounts.volume_generations import is_swapping, without_move
from pyswarm.errors import Conflict
from pyswarm.identity.mentions import mention
from pyswarm.objects import Volume, VolumeMove
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.volume_state import is_committed
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason, with_move_failure


class Operation(Enum):
    """What a `VolumeMove` does. The value describes a volume meanwhile."""

    MOVE = "moving to another node"
    RESTORE = "being restored"
    COPY = "being replaced by a copy"
    REPLACE_DATA = "getting new data"


def operation_of(move: VolumeMove) -> Operation:
    if move.snapshot:
        return Operation.RESTORE
    if move.replacement:
        return Operation.REPLACE_DATA
    return Operation.COPY if move.source else Operation.MOVE


def admit_operation(tx: Transaction, group: Iterable[Volume], wanted: Operation) -> None:
    """Raise Conflict if another kind of operation runs on the group.

    One of the same kind amends the running one, as when a move gets another target."""
    for member in group:
        refuse_if_committed(member)
        if member.move is None or (running := operation_of(member.move)) is wanted:
            continue
        if running is not Operation.RESTORE and lost(tx.view.node(member.node_id)):
            continue  # it cannot finish without that node
        raise Conflict(phrase("volume {} is {}: wait for that to finish", mention(member), running.value))


def refuse_if_committed(volume: Volume) -> None:
    """Raise Conflict if the volume's services have the specs for data that is not yet in place."""
    if is_committed(volume):
        raise Conflict(
            phrase(
                "volume {} is switching to its new data: see `pyswarm why {}`",
                mention(volume),
                mention(volume),
            )
        )


def cancel_operations(tx: Transaction, group: Iterable[Volume]) -> None:
    """Cancel what runs on these volumes, for every volume that takes part. Raises Conflict if it is too late."""
    operation_ids = {member.move.group for member in group if member.move}
    cancelled = [(v, v.move) for v in tx.view.volumes() if v.move and v.move.group in operation_ids]
    for volume, move in cancelled:
        refuse_if_committed(volume)
        if move.replacement and tx.view.is_ready(move.to):  # its jobs may have the volume open
            raise Conflict(
                phrase(
                    "volume {} is {}: wait for that to finish, or interrupt its command",
                    mention(volume),
                    Operation.REPLACE_DATA.value,
                )
            )
        if len(cancelled) > 1 and is_swapping(volume) and tx.view.is_ready(move.to):
            raise Conflict(
                phrase(
                    "volume {} is {}, and a part of its group may have the new data already: wait for that to finish",
                    mention(volume),
                    operation_of(move).value,
                )
            )
        stopped = without_move(volume)
        if move.snapshot:
            stopped = with_move_failure(
                replace(stopped, stranded=False), reason(Code.RESTORE_CANCELLED), tx.now
            )
        elif move.source:
            failure = reason(
                Code.MOVE_FAILED, volume=mention(volume), detail=phrase("`volume update` cancelled the copy")
            )
            stopped = with_move_failure(replace(stopped, stranded=False), failure, tx.now)
        tx.put(stopped)
