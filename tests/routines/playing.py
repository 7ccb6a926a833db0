"""Plays a routine, and measures what it has cost each app."""

import time
import traceback
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from tests.e2e.cluster import until
from tests.routines import alarms
from tests.routines.apps import APPS, App
from tests.routines.costs import Cost, Traffic, problems
from tests.routines.lab import DEADLINE, Lab, State
from tests.routines.shells import Project, Team

SERVERS = "servers"
"""Stands in a result, beside the apps, for the commands that belong to no project."""


@dataclass(frozen=True)
class Routine:
    name: str
    play: Callable[[Team], None]
    needs: Sequence[str] = ()
    """The earlier routines that it builds on, besides those that every run starts with."""
    needs_health_checks: bool = False
    """Whether only a health check can notice what goes wrong in it."""
    images: Sequence[str] = ()
    """The images that it needs in the registry, besides the apps' own."""
    maintenance_page: bool = False
    """Whether it moves or replaces data, so that visitors may get the maintenance page."""


@dataclass(frozen=True)
class Result:
    routine: Routine
    seconds: float
    costs: dict[str, Cost]
    sections: set[str]
    error: str | None
    """Why the routine could not be finished. The lab is then of no use to later ones."""

    @property
    def problems(self) -> list[str]:
        return [self.error] if self.error else problems(self.costs)


def in_projects(play: Callable[[Project], None], apps: Collection[str] = APPS) -> Callable[[Team], None]:
    """Return a routine that is played in these apps' directories at the same time, as by three colleagues."""

    def play_all(team: Team) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(play, [project for project in team.projects if project.app.name in apps]))

    return play_all


def play(lab: Lab, routine: Routine) -> Result:
    print(f"\n== {routine.name}", flush=True)
    start, team = time.time(), Team(lab)
    for project in team.projects:
        project.allowed.maintenance_page = routine.maintenance_page
    costs, error = {}, None
    try:
        before = lab.state()
        routine.play(team)
        _wait_until_settled(lab)
        after = lab.state()
        costs = {project.app.name: _measure(project, before, after) for project in team.projects}
        writes = {app: cost.traffic[-1].visits for app, cost in costs.items() if cost.traffic}
        wrong_alarms = list(alarms.faults(lab.mailboxes.take("ops"), writes, is_accident=team.is_accident))
        costs[SERVERS] = Cost(
            team.allowed,
            warnings=team.warnings,
            risks=team.risks,
            failed_steps=team.failed_steps,
            wrong_alarms=wrong_alarms,
        )
    except Exception:
        error = traceback.format_exc()
        lab.laptop.attempt("pyswarm status; pyswarm why")
    sections = team.sections.union(*(project.sections for project in team.projects))
    return Result(routine, time.time() - start, costs, sections, error)


def _wait_until_settled(lab: Lab) -> None:
    """Wait for the routine's late effects, so that they do not count against the next one."""
    until(lambda: lab.state().is_settled(), "all replicas run, and no volume moves", DEADLINE)
    now = time.time()
    for app in lab.apps:
        for visitor in app.visitors:
            try:
                until(partial(visitor.is_served_since, now), f"{app.name} serves {visitor.name}", DEADLINE)
            except AssertionError as error:
                error.add_note(f"The last visits: {visitor.visits[-4:]}")
                raise
    if lab.managers:
        until(lambda: not alarms.unresolved(lab.mailboxes.read("ops")), "each alarm is resolved", DEADLINE)


def _measure(project: Project, before: State, after: State) -> Cost:
    app = project.app
    return Cost(
        project.allowed,
        traffic=[Traffic(visitor.name, visitor.needs, visitor.take_visits()) for visitor in app.visitors],
        lost_writes=_take_lost_writes(project) if app.visitors else {},
        restarts=_count_restarts(app, before, after),
        warnings=project.warnings,
        risks=project.risks,
        failed_steps=project.failed_steps,
    )


def _take_lost_writes(project: Project) -> dict[str, float]:
    """Read all records back. Those that are lost are forgotten, so that they count against one routine only."""
    acknowledged = project.app.acknowledged
    missing = set(acknowledged) - project.stored_records()
    # A visitor may have deleted a record meanwhile.
    return {record: at for record in sorted(missing) if (at := acknowledged.pop(record, None))}


def _count_restarts(app: App, before: State, after: State) -> dict[str, int]:
    earlier_starts = {(task.id, task.status.started_at) for task in before.tasks}
    starts = Counter(
        (task.service_name, task.slot)
        for task in after.tasks
        if task.status.started_at and (task.id, task.status.started_at) not in earlier_starts
    )
    restarts = {}
    for service in before.lasting_services():
        stack, _, name = service.spec.name.partition("_")
        counts = [starts[service.spec.name, task.slot] for task in before.running(service.spec.name)]
        if stack == app.name and any(counts):
            restarts[name] = max(counts)
    return restarts
