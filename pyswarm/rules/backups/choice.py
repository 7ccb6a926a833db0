"""Chooses the time to which a stack returns. Does no I/O. `pyswarm.rules.backups.sources` chooses the data for it.

Times are compared in whole seconds where a user may have copied one from a listing."""

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC

from pyswarm.api import LogRange, PlanRestoreRequest
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import RestorePoint, SavedVolume, StackRevision
from pyswarm.rules.backups.times import format_time


@dataclass(frozen=True, slots=True, kw_only=True)
class Past:
    """What is left of a stack's earlier states."""

    stack: str
    restore_points: Sequence[RestorePoint]
    """Oldest first."""
    ranges: Sequence[LogRange] = ()
    revisions: Sequence[StackRevision] = ()
    """Empty if the stack has been removed."""
    unreachable: Collection[str] = ()
    """The names of the kept volumes whose nodes are down."""

    def is_reachable(self, point: RestorePoint) -> bool:
        return not any(volume.kept in self.unreachable for volume in point.volumes)

    def saved_volumes(self) -> dict[str, SavedVolume]:
        """Return the newest entry of each volume that some restore point has, by its name."""
        return {volume.name: volume for point in self.restore_points for volume in list_saved(point)}

    def without_stand_ins(self) -> Past:
        """Return the past without the data of new volumes that stand in for lost ones, and may be empty.

        Their backups are provisional, but their logs, checkpoints and replaced data have no such mark."""
        trusted = [m for m in self.restore_points if m.kind == "backup" and not m.is_provisional]
        if not trusted:
            return self
        stand_ins = _generations(m for m in self.restore_points if m.is_provisional) - _generations(trusted)
        return replace(
            self,
            restore_points=[
                m for m in self.restore_points if not (m.is_provisional or stand_ins & _generations([m]))
            ],
            ranges=[span for span in self.ranges if span.generation not in stand_ins],
        )

    def of_one_stack(self, removed_at: float, at: float = math.inf) -> Past:
        """Return the past without that of other stacks which have had the same name."""
        removals = (point.removed_at for point in self.restore_points if point.removed_at != removed_at)
        since = max((removal for removal in removals if removal <= at), default=0.0)
        return replace(
            self,
            restore_points=[point for point in self.restore_points if point.removed_at == removed_at],
            ranges=[span for span in self.ranges if span.end > since],
        )


def list_saved(point: RestorePoint) -> list[SavedVolume]:
    """Leave out the volumes that a removal has left in place, or whose data is gone."""
    return [volume for volume in point.volumes if volume.kept or not point.is_removal]


def find_last_removal(
    points: Sequence[RestorePoint], revisions: Sequence[StackRevision]
) -> RestorePoint | None:
    """Return the restore point of the stack's removal, unless it has been deployed or restored since."""
    last_change = max((revision.started_at for revision in revisions), default=0.0)
    return next((point for point in reversed(points) if point.is_removal and point.at >= last_change), None)


def _generations(points: Iterable[RestorePoint]) -> set[str]:
    return {volume.generation for point in points for volume in point.volumes if volume.generation}


@dataclass(frozen=True, slots=True)
class Goal:
    at: float
    point: RestorePoint | None = None
    """None for a time that only a database's log reaches."""

    @property
    def is_undo(self) -> bool:
        return self.point is not None and self.point.kind == "replaced"


def choose_goal(past: Past, request: PlanRestoreRequest) -> Goal:
    """Return the time that the request asks for. Raises NotFound, or Conflict if its data is on a node that is down."""
    # The restore points of a removed stack may be a stranger's, so a later stack of its name has to ask for them by
    # time.
    own = past.of_one_stack(0.0) if past.revisions else past
    removal = find_last_removal(past.restore_points, past.revisions)
    if request.goal == "undo":
        goal = Goal(removal.at, removal) if removal else _last_replaced(own)
    elif request.goal == "checkpoint":
        goal = _last_checkpoint(own, request.revision)
    elif request.point:
        goal = _named(past, request.point)
    elif request.at:
        goal = _latest_until(past, request.at)
    else:
        _refuse_to_guess(past, removal)
        goal = Goal(removal.at, removal) if removal else _latest_until(own, math.inf)
    if goal.point is not None and not past.is_reachable(goal.point):
        raise Conflict(
            t"stack {past.stack}: the data of {format_time(goal.at)} is kept on a node that is down: bring that node "
            t"back, or choose a backup from `pyswarm stack backups {past.stack}`"
        )
    return goal


def _refuse_to_guess(past: Past, removal: RestorePoint | None) -> None:
    """Raise Conflict if the name stands for several stacks: removed ones, and perhaps their successor."""
    by_stack = {point.removed_at: point.at for point in past.restore_points if point.is_removal}
    times = {stack: format_time(at, UTC) for stack, at in by_stack.items()}
    choices = {stack: f"the stack that was removed then: --at '{time}'" for stack, time in times.items()}
    if removal is None:
        own = [format_time(goal.at, UTC) for goal in _list_goals(past.of_one_stack(0.0), math.inf)]
        choices[0.0] = f"the present stack: --at '{max(own)}'" if own else "the present stack has no backup"
    if len(choices) > 1:
        raise Conflict(
            "\n  ".join((f"several stacks have had the name {past.stack}, so choose one:", *choices.values()))
        )


def _last_replaced(past: Past) -> Goal:
    # A restore keeps nothing of a lost node, and an earlier restore point would undo another command.
    last_restore = max((r.applied_at for r in past.revisions if r.restored_to), default=0.0)
    for point in reversed(past.restore_points):
        if point.kind == "replaced" and not point.is_removal and point.at >= last_restore:
            return Goal(point.at, point)
    raise _not_found(past, "has nothing to undo, because the data that was last replaced is not kept")


def _last_checkpoint(past: Past, revision: int) -> Goal:
    """Return the checkpoint from before the last deploy, or from before the deploy that ended `revision`."""
    deploys = [r for r in past.revisions if r.trigger not in ("rollback", "service")]
    worked = [r.number for r in past.revisions if r.state == "succeeded" and not r.automatic]
    last_good = max((number for number in worked if deploys and number < deploys[-1].number), default=0)
    if not (revision or last_good):
        raise _not_found(past, "has no deploy to undo")
    number = revision or last_good
    # An automatic rollback runs the same code under a new number.
    numbers = {number, *(r.number for r in past.revisions if r.automatic and r.restores == number)}
    checkpoints = [m for m in past.restore_points if m.kind == "checkpoint" and m.revision in numbers]
    if not checkpoints:
        raise _not_found(past, f"has no checkpoint of revision {number}")
    # Each attempt at a failed release takes a checkpoint, and only the first lacks the damage of the others.
    has_failed = number == last_good and deploys[-1].state == "failed"
    chosen = checkpoints[0 if has_failed else -1]
    return Goal(chosen.at, chosen)


def _named(past: Past, point_id: str) -> Goal:
    for point in past.restore_points:
        if point.id == point_id:
            return Goal(point.at, point)
    raise _not_found(past, "no longer has that restore point")


def _latest_until(past: Past, at: float) -> Goal:
    if named := [point for point in past.restore_points if math.floor(point.at) == at]:
        return Goal(named[-1].at, named[-1])
    if any(span.start <= at < span.end for span in past.ranges):
        return Goal(at)
    goals = _list_goals(past, at)
    if not goals:
        raise _not_found(
            past, "has no backup" + ("" if at == math.inf else f" from {format_time(at)} or earlier")
        )
    newest = max(goals, key=lambda goal: goal.at)
    earlier = max((goal.at for goal in _list_goals(past.without_stand_ins(), at)), default=newest.at)
    if at == math.inf and earlier < newest.at:
        raise Conflict(
            f"stack {past.stack} has a new volume in place of an earlier one, so choose a time:\n"
            f"  with the earlier volume: --at '{format_time(earlier, UTC)}'\n"
            f"  with the new one, which may have started empty: --at '{format_time(newest.at, UTC)}'"
        )
    return newest


def _list_goals(past: Past, at: float) -> list[Goal]:
    # Replaced data is a state that the stack has left on purpose, so only its own time selects it.
    states = (m for m in past.restore_points if m.kind != "replaced" or (m.is_removal and m.removed_at))
    saved = (m for m in states if m.at <= at and past.is_reachable(m))
    ends = (min(at, span.end) for span in past.ranges if span.start <= at)
    return [*(Goal(point.at, point) for point in saved), *map(Goal, ends)]


def _not_found(past: Past, problem: str) -> NotFound:
    return NotFound(t"stack {past.stack} {problem}: see `pyswarm stack backups {past.stack}`")
