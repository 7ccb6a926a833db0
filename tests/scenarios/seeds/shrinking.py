"""Makes a differing case smaller."""

import re
from collections.abc import Callable, Iterator
from dataclasses import replace

from tests.scenarios.seeds.cases import Case, Service
from tests.scenarios.seeds.comparison import Difference
from tests.scenarios.seeds.generator import HEALTHY


def shrink(
    case: Case, difference: Difference, judge: Callable[[Case], Difference | None]
) -> tuple[Case, Difference]:
    """Return a smaller case that differs in the same way. A play is slow, so each reduction is tried only once."""
    case = replace(case, steps=case.steps[: difference.number])
    position = 0
    while position < len(reductions := list(_reductions(case))):
        smaller = reductions[position]
        result = judge(smaller)
        if result and _symptoms(result) & _symptoms(difference):
            case, difference = replace(smaller, steps=smaller.steps[: result.number]), result
        else:
            position += 1
    return case, difference


def _symptoms(difference: Difference) -> set[tuple[object, ...]]:
    """Return the differing facts without the numbers of steps, which change in a smaller case."""
    return {(re.sub(r"step \d+", "", subject), *values) for subject, values in difference.facts.items()}


def _reductions(case: Case) -> Iterator[Case]:
    for project, services in case.projects.items():
        if len(case.projects) > 1:
            projects = {title: kept for title, kept in case.projects.items() if title != project}
            yield Case(projects, tuple(step for step in case.steps if step.project != project))
        if len(services) > 1:
            yield from (_without_service(case, project, service.name) for service in services)
    for index in range(len(case.steps) - 1):
        yield replace(case, steps=case.steps[:index] + case.steps[index + 1 :])
    for project, services in case.projects.items():
        for service in services:
            for plainer in _plainer_services(service, services):
                changed = tuple(plainer if other is service else other for other in services)
                yield replace(case, projects=case.projects | {project: changed})


def _without_service(case: Case, project: str, name: str) -> Case:
    services = tuple(
        replace(service, depends_on={key: how for key, how in service.depends_on.items() if key != name})
        for service in case.projects[project]
        if service.name != name
    )
    steps = tuple(step for step in case.steps if step.project != project or name not in step.arguments)
    return Case(case.projects | {project: services}, steps)


def _plainer_services(service: Service, services: tuple[Service, ...]) -> Iterator[Service]:
    needs_health = any(other.depends_on.get(service.name) == HEALTHY for other in services)
    for setting in service.settings():
        if setting != "health" or not needs_health:
            yield replace(service, **{setting: getattr(Service(service.name), setting)})
