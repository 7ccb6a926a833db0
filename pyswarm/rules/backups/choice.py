"""Chooses the time to which a stack returns, and the data that each volume gets for it. Does no I/O.

Times are compared in whole seconds where a user may have copied one from a listing."""

import math
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC

from pyswarm.api import LogRange, PlanRestoreRequest, RestoredVolume
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import RestorePoint, SavedVolume, StackRevision
from pyswarm.rules.backups.times import format_time
from pyswarm.rules.data.contents import holds_database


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
        return {volume.name: volume for point in self.restore_points for volume in _list_saved(point)}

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


def _list_saved(point: RestorePoint) -> list[SavedVolume]:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A volume that the restored services mount, as it is now."""

    name: str
    has_database: bool = False
    has_data: bool = True
    """Whether it is on a node that is up, so that it can stay as it is."""
    replaced_at: Sequence[float] = ()
    """As in `Volume`."""
    began_at: float = 0.0
    """When it was created, or last started empty. It has none of the files from before."""
    companions: Collection[str] = ()
    """The other volumes that its database's server writes to."""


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
            f"stack {past.stack}: the data of {format_time(goal.at)} is kept on a node that is down: bring that node "
            f"back, or choose a backup from `pyswarm stack backups {past.stack}`"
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
    return NotFound(f"stack {past.stack} {problem}: see `pyswarm stack backups {past.stack}`")


def choose_sources(
    past: Past, goal: Goal, candidates: Sequence[Candidate], *, has_other_database: bool = False
) -> list[RestoredVolume]:
    """Return the data for the volumes that do not stay as they are, sorted by name.

    `has_other_database` says that the stack also has a database which no restore changes."""
    if goal.point and goal.point.is_removal:
        return [_source(goal.point, volume) for volume in _list_saved(goal.point)]
    if goal.is_undo:
        return _choose_replaced(past, goal, candidates, has_other_database)
    saved = past.saved_volumes()
    databases = [c for c in candidates if saved.get(c.name, c).has_database]
    chosen: dict[str, RestoredVolume] = {}
    for database in databases:
        if database.name not in chosen:
            chosen |= {source.name: source for source in _choose_database(past, goal, database)}
    stays = has_other_database or any(database.name not in chosen for database in databases)
    # SQLite is restored like files, but refers to others as any database does.
    exact = (v for v in goal.point.volumes if holds_database(v.contents)) if goal.point else ()
    since = max((source.at for source in (*chosen.values(), *exact)), default=0.0)
    for files in candidates:
        if (
            files.name not in chosen
            and files not in databases
            and (source := _choose_files(past, goal, files, since))
        ):
            chosen[files.name] = replace(source, is_too_old=source.is_too_old or stays)
    return [chosen[name] for name in sorted(chosen)]


def _choose_replaced(
    past: Past, goal: Goal, candidates: Sequence[Candidate], has_other_database: bool
) -> list[RestoredVolume]:
    """Return what the undone command has replaced, and for its database the files that have gone back since.

    A database that stays may refer to later files."""
    stays = has_other_database or any(c.has_database and not _in_goal(goal, c.name) for c in candidates)
    # A database's companions, such as tablespaces, are not files that another database refers to.
    parts = {name for c in candidates if c.has_database for name in (c.name, *c.companions)}
    has_database = any(_in_goal(goal, name) for name in parts)
    omitted = {omission.name for omission in goal.point.omitted} if goal.point else ()

    def choose(candidate: Candidate) -> RestoredVolume | None:
        name = candidate.name
        if source := _in_goal(goal, name):
            return replace(source, is_too_old=stays and name not in parts)
        went_back = max(candidate.replaced_at, default=0.0) > goal.at and name not in (*parts, *omitted)
        return _choose_files(past, goal, candidate, goal.at) if has_database and went_back else None

    return list(filter(None, map(choose, sorted(candidates, key=lambda candidate: candidate.name))))


def _choose_database(past: Past, goal: Goal, database: Candidate) -> list[RestoredVolume]:
    """Return a database's latest state up to the goal, if there is one, for each volume that its server writes to."""
    name = database.name
    copies = [copy for copy in _list_copies(past, name) if copy.at <= goal.at and copy.kind != "replaced"]
    copy = _in_goal(goal, name) or next(reversed(copies), None)
    spans = [span for span in past.ranges if span.volume == name and span.start <= goal.at]
    span = max(spans, key=lambda span: (min(goal.at, span.end), span.start), default=None)
    if span is None or (copy and copy.at >= min(goal.at, span.end)):
        return [copy, *_list_companions(past, database, copy.at)] if copy else []
    until = min(goal.at, span.end)
    base = [base for base in span.bases if base.at <= until][-1]
    own = RestoredVolume(name=name, snapshot=base.snapshot, has_database=True)
    return [
        replace(part, at=until, log_of=name) for part in (own, *_list_companions(past, database, base.at))
    ]


def _list_companions(past: Past, database: Candidate, at: float) -> Iterator[RestoredVolume]:
    """Yield the data that was frozen together with the database's, such as a tablespace."""
    for name in sorted(database.companions):
        yield from [copy for copy in _list_copies(past, name) if copy.at == at][:1]


def _choose_files(past: Past, goal: Goal, files: Candidate, since: float) -> RestoredVolume | None:
    """Return the data for a volume without a database, or None if it stays as it is.

    The restored databases may refer to any file from up to the time `since`."""
    if exact := _in_goal(goal, files.name):
        # A recorded restore point took its files after its databases. The backups of earlier releases had no order.
        is_recorded = goal.point is not None and bool(goal.point.definition)
        return replace(exact, is_too_old=exact.at < since and not is_recorded)
    copies = list(_list_copies(past, files.name))
    lineage = past if 0 < files.began_at <= goal.at else past.without_stand_ins()
    later = next((c for c in _list_copies(lineage, files.name) if c.at >= goal.at), None)
    earlier = next((c for c in reversed(copies) if c.at < goal.at and c.kind != "replaced"), None)
    if earlier and earlier.at >= since:
        return earlier
    until = later.at if later else math.inf
    if earlier and goal.at < files.began_at < until:
        return replace(earlier, is_too_old=True)
    if later:
        # A restore or failover in between has taken the files back, perhaps to before the database's time.
        return replace(later, is_too_old=any(goal.at < time < until for time in files.replaced_at))
    if earlier and not files.has_data:
        return replace(earlier, is_too_old=True)
    return None


def _in_goal(goal: Goal, name: str) -> RestoredVolume | None:
    if (point := goal.point) is None:
        return None
    return next((_source(point, volume) for volume in point.volumes if volume.name == name), None)


def _list_copies(past: Past, name: str) -> Iterator[RestoredVolume]:
    """Yield the volume's data in each restore point that has it within reach, oldest first."""
    for point in past.restore_points:
        for volume in _list_saved(point):
            if volume.name == name and volume.kept not in past.unreachable:
                yield _source(point, volume)


def _source(point: RestorePoint, volume: SavedVolume) -> RestoredVolume:
    return RestoredVolume(
        name=volume.name,
        at=volume.at,
        kind=point.kind,
        snapshot=volume.snapshot,
        kept=volume.kept,
        has_database=volume.has_database,
    )
