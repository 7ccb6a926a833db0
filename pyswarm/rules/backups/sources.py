"""Chooses what a restore does to each volume. Does no I/O.

A restore changes as little as it must:

- A database and its server's other volumes go back together, to their latest state up to the goal.
- Intact data gives way to a copy from before the requested time only if the user has named its volume.
- Files that have no copy of that time stay, and get back those that the restored databases may refer to."""

import math
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from pyswarm.api import CompletedVolume, PlanRestoreRequest, RestoredVolume, StayingData
from pyswarm.objects import MountContent, RestorePoint, SavedVolume
from pyswarm.rules.backups.choice import Goal, Past, list_saved
from pyswarm.rules.data.contents import holds_cache, holds_database


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A volume that the restored services mount, as it is now."""

    name: str
    has_database: bool = False
    """Whether it has a database server's files."""
    contents: Sequence[MountContent] = ()
    has_data: bool = True
    """Whether it is on a node that is up, so that it can stay as it is."""
    replaced_at: Sequence[float] = ()
    """As in `Volume`."""
    began_at: float = 0.0
    """When it was created, or last started empty. It has none of the files from before. 0 if it has had a restore."""
    companions: Collection[str] = ()
    """The other volumes that its database's server writes to."""

    @property
    def is_database(self) -> bool:
        return self.has_database or holds_database(self.contents)

    @property
    def is_cache(self) -> bool:
        return holds_cache(self.contents)


@dataclass(frozen=True, slots=True)
class Choice:
    """Everything is by the volumes' names. A candidate that is in none of these has no copy."""

    replaced: dict[str, RestoredVolume] = field(default_factory=dict[str, RestoredVolume])
    completed: dict[str, CompletedVolume] = field(default_factory=dict[str, CompletedVolume])
    staying: dict[str, StayingData] = field(default_factory=dict[str, StayingData])
    keeps_code: bool = False


def choose_data(
    past: Past,
    goal: Goal,
    candidates: Sequence[Candidate],
    request: PlanRestoreRequest,
    *,
    has_other_database: bool = False,
) -> Choice:
    """The request has the volumes' full names. `has_other_database` says that the stack also has a database which no
    restore changes."""
    saved = past.saved_volumes()
    candidates = [_with_saved(candidate, saved.get(candidate.name)) for candidate in candidates]
    return _Chooser(past, goal, candidates, request).run(has_other_database)


def _with_saved(candidate: Candidate, saved: SavedVolume | None) -> Candidate:
    """Add what the volume's last copy held, since no task reports on a volume that was removed or emptied."""
    if saved is None:
        return candidate
    contents = (*candidate.contents, *saved.contents)
    return replace(candidate, has_database=candidate.has_database or saved.has_database, contents=contents)


class _Chooser:
    def __init__(
        self, past: Past, goal: Goal, candidates: Sequence[Candidate], request: PlanRestoreRequest
    ) -> None:
        self._past, self._goal, self._request, self._candidates = past, goal, request, candidates
        self._only = _add_companions(request.only, candidates)
        self._excluded = _add_companions(request.excluded, candidates)
        self._choice = Choice()
        self._server_volumes = {n for c in candidates if c.has_database for n in (c.name, *c.companions)}
        self._lost = {candidate.name for candidate in candidates if not candidate.has_data}
        if request.is_plain:  # a volume that has started empty since is lost too
            self._lost |= {candidate.name for candidate in candidates if candidate.began_at > goal.at}
        is_repair = request.is_plain and not self._lost.isdisjoint(past.saved_volumes())
        # After a loss, the user asks for the present, which no copy of an intact volume has.
        self._is_goal_too_old = is_repair or int(goal.at) < int(request.at)

    def run(self, has_other_database: bool) -> Choice:
        goal, choice, candidates = self._goal, self._choice, self._candidates
        for name in (candidate.name for candidate in candidates):
            if self._is_left_out(name):
                choice.staying[name] = StayingData(title=name, cause="excluded")
        if goal.point and goal.point.is_removal:
            sources = (_source(goal.point, volume) for volume in list_saved(goal.point))
            return replace(choice, replaced={s.name: s for s in sources if s.name not in choice.staying})
        for candidate in self._list_open():
            if goal.is_undo and (source := _in_goal(goal, candidate.name) or _as_empty(goal, candidate)):
                choice.replaced[candidate.name] = source
            elif candidate.is_database and not goal.is_undo:
                self._offer(_choose_database(self._past, goal, candidate))
        databases = (choice.replaced.get(c.name) for c in candidates if c.is_database)
        since = max((source.at for source in databases if source), default=0.0)
        leading = {c.name for c in candidates if c.is_database and not c.is_cache}
        if self._request.goal != "undo":
            self._choose_files(since, has_known_database=bool(leading))
            self._mark_later_files(leading)

        if not leading.isdisjoint(choice.replaced):
            for name in (c.name for c in candidates if not c.is_database and self._is_left_out(c.name)):
                choice.staying[name] = StayingData(title=name, cause="excluded-files")

        # A database that stays may refer to any later file.
        self._mark_older_files(math.inf if has_other_database or leading - choice.replaced.keys() else since)
        is_partial = self._is_goal_too_old or bool(self._only or self._excluded)
        held = choice.staying.keys() | choice.completed.keys()
        holds_back = is_partial and any(c.name in held and not c.is_cache for c in candidates)
        return replace(choice, keeps_code=holds_back and leading.isdisjoint(choice.replaced))

    def _is_left_out(self, name: str) -> bool:
        return name in self._excluded or (bool(self._only) and name not in self._only)

    def _mark_older_files(self, since: float) -> None:
        """Mark the copies that may lack files from up to `since`. A server's own volumes have no such files."""
        replaced, point = self._choice.replaced, self._goal.point
        # A recorded restore point took its files after its databases. The backups of earlier releases had no order.
        is_ordered = point is not None and bool(point.definition) and since < math.inf
        for name in replaced.keys() - self._server_volumes:
            if replaced[name].at < since and not (is_ordered and _in_goal(self._goal, name)):
                replaced[name] = replace(replaced[name], is_too_old=True)

    def _mark_later_files(self, databases: Collection[str]) -> None:
        """Mark the copies that lack the files which were deleted after these databases had been saved."""
        replaced, completed = self._choice.replaced, self._choice.completed
        rows_at = min((replaced[name].at for name in databases if name in replaced), default=math.inf)

        def mark(copy: RestoredVolume) -> RestoredVolume:
            return replace(copy, rows_at=rows_at) if copy.at > rows_at else copy

        for name in replaced.keys() - self._server_volumes:
            replaced[name] = mark(replaced[name])
        for name, files in completed.items():
            if files.complete_until is None:  # otherwise an earlier copy has them, or their span is named
                completed[name] = replace(files, copies=tuple(map(mark, files.copies)))

    def _list_open(self) -> Iterator[Candidate]:
        """Yield each candidate that has no decision by the time of its turn."""
        choice = self._choice
        return (c for c in self._candidates if c.name not in choice.replaced and c.name not in choice.staying)

    def _offer(self, sources: Sequence[RestoredVolume]) -> None:
        """Give all these volumes their copies, or none."""
        is_wanted = any(source.name in self._lost or source.name in self._only for source in sources)
        for source in sources:
            if is_wanted or (sources[0].at >= self._goal.at and not self._is_goal_too_old):
                self._choice.replaced[source.name] = source
            else:
                staying = StayingData(title=source.name, cause="older", copy_at=source.at)
                self._choice.staying[source.name] = staying

    def _choose_files(self, since: float, *, has_known_database: bool) -> None:
        """Decide on the volumes without a database. The restored databases may refer to any file from up to `since`."""
        past, goal, choice = self._past, self._goal, self._choice
        intact: list[tuple[Candidate, RestoredVolume]] = []
        for files in self._list_open():
            if files.is_database or (source := _find_files(past, goal, files, since)) is None:
                continue
            name, is_exact = files.name, _in_goal(goal, files.name) is not None
            # Even a volume that the user has named does not lose the files of the rows that come back with it.
            is_chosen = name in self._only and (is_exact or since <= source.at < goal.at or not since)
            if name in self._lost or is_chosen or (is_exact and not self._is_goal_too_old):
                until = _complete(past, name, since).complete_until if since and not is_exact else None
                choice.replaced[name] = replace(source, complete_until=until)
            else:
                intact.append((files, source))
        if not has_known_database:  # then any volume may be one
            since = max((source.at for source in choice.replaced.values()), default=0.0)
        for files, source in intact:
            name = files.name
            if since and (files.companions or any(content.database for content in files.contents)):
                choice.staying[name] = StayingData(title=name, cause="database")
            elif since:
                choice.completed[name] = _complete(past, name, since)
            elif source.at < goal.at or _in_goal(goal, name):
                choice.staying[name] = StayingData(title=name, cause="older", copy_at=source.at)


def _add_companions(names: Collection[str], candidates: Iterable[Candidate]) -> set[str]:
    return {*names, *(other for c in candidates if c.name in names for other in c.companions)}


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


def _find_files(past: Past, goal: Goal, files: Candidate, since: float) -> RestoredVolume | None:
    """Return the one copy that best fits the goal, and databases of the time `since`."""
    if exact := _in_goal(goal, files.name):
        return exact
    lineage = past if 0 < files.began_at <= goal.at else past.without_stand_ins()
    earlier, later = _find_before(past, files.name, goal.at), _find_after(lineage, files.name, goal.at)
    until = later.at if later else math.inf
    if earlier and (earlier.at >= since or later is None or goal.at < files.began_at < until):
        return earlier
    # A restore or failover in between has taken the files back, perhaps to before the database's time.
    return later and replace(later, is_too_old=any(goal.at < time < until for time in files.replaced_at))


def _complete(past: Past, name: str, at: float) -> CompletedVolume:
    """Return the copies with the files that the volume had at the databases' time `at`."""
    together = [point for point in past.restore_points if any(volume.at == at for volume in point.volumes)]
    if copy := _find_after(replace(past, restore_points=together), name, at):
        return CompletedVolume(name=name, at=at, copies=(copy,))
    earlier = _find_before(past, name, at)
    copies = tuple(filter(None, (_find_after(past, name, at), earlier)))
    return CompletedVolume(name=name, at=at, copies=copies, complete_until=earlier.at if earlier else 0.0)


def _find_before(past: Past, name: str, at: float) -> RestoredVolume | None:
    copies = [copy for copy in _list_copies(past, name) if copy.at < at and copy.kind != "replaced"]
    return next(reversed(copies), None)


def _find_after(past: Past, name: str, at: float) -> RestoredVolume | None:
    return next((copy for copy in _list_copies(past, name) if copy.at >= at), None)


def _in_goal(goal: Goal, name: str) -> RestoredVolume | None:
    if (point := goal.point) is None:
        return None
    return next((_source(point, volume) for volume in point.volumes if volume.name == name), None)


def _as_empty(goal: Goal, candidate: Candidate) -> RestoredVolume | None:
    omitted = goal.point.omitted if goal.point and candidate.has_data else ()
    was_empty = any((omission.name, omission.cause) == (candidate.name, "empty") for omission in omitted)
    return RestoredVolume(name=candidate.name, at=goal.at, kind="replaced") if was_empty else None


def _list_copies(past: Past, name: str) -> Iterator[RestoredVolume]:
    """Yield the volume's data in each restore point that has it within reach, oldest first."""
    for point in past.restore_points:
        for volume in list_saved(point):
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
