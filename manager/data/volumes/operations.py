"""Lets one operation run on a consistency group at a time, and cancels it for all of its volumes."""

from collections.abc import Iterable
from dataclasses import replace

from manager.core.planner import Transaction
from manager.mounts.volume_generations import without_move
from pyswarm.errors import Conflict
from pyswarm.identity.mentions import mention
from pyswarm.objects import Reason, Volume, VolumeMove
from pyswarm.objects.volume_operations import Copy, Load, Move, Operation, Restore
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.volume_state import is_committed
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason, with_move_failure

_DOING: dict[type[Operation], str] = {
    Move: "moving to another node",
    Restore: "being restored",
    Copy: "being replaced by a copy",
    Load: "getting new data",
}


def move_of(volume: Volume) -> VolumeMove:
    assert volume.move is not None, "an operation runs on it"
    return volume.move


def failure_of(volume: Volume, detail: str) -> Reason:
    return reason(Code.MOVE_FAILED, volume=mention(volume), detail=detail)


def admit_operation(tx: Transaction, group: Iterable[Volume], wanted: type[Operation]) -> None:
    """Raise Conflict if another kind of operation runs on the group.

    One of the same kind amends the running one, as when a move gets another target."""
    for member in group:
        refuse_if_committed(member)
        if member.move is None or (running := type(member.move.operation)) is wanted:
            continue
        if running is not Restore and lost(tx.view.node(member.node_id)):
            continue  # it cannot finish without that node
        raise Conflict(phrase("volume {} is {}: wait for that to finish", mention(member), _DOING[running]))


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
        if move.operation == Load() and tx.view.is_ready(move.to):  # its jobs may have the volume open
            raise Conflict(
                phrase(
                    "volume {} is {}: wait for that to finish, or interrupt its command",
                    mention(volume),
                    _DOING[Load],
                )
            )
        stopped = without_move(volume)
        match move.operation:
            case Move():
                tx.put(stopped)
                continue
            case Restore():
                failure = reason(Code.RESTORE_CANCELLED)
            case Copy() | Load():
                failure = failure_of(volume, phrase("`volume update` cancelled the copy"))
        tx.put(with_move_failure(replace(stopped, stranded=False), failure, tx.now))
