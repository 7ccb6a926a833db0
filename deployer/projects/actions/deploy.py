"""Submits a project's specs, and reports what the managers make of them."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from deployer.projects import steps
from deployer.projects.containers import container_name
from deployer.projects.events import Status
from deployer.projects.observed import Observed
from deployer.projects.scope import Scope
from deployer.projects.wait import temporary_stop_timeout
from pyswarm.api import DeployAction
from pyswarm.objects import alive
from pyswarm.rules.up_to_date import up_to_date
from pyswarm.specs import ServiceSpec

_PROGRESS_VERBS = {"create": "Created", "update": "Recreated", "remove": "Removed"}


@dataclass(frozen=True, slots=True)
class Deployed:
    before: Observed
    recreated: Collection[str]
    """The names of the services whose containers are replaced."""


async def deploy(scope: Scope, step: steps.Deploy, *, only_check: bool) -> Deployed:
    before, specs = scope.observed, step.checkable if only_check else step.specs
    wanted = {spec.name: spec for spec in specs.services}
    async with temporary_stop_timeout(scope, wanted, None if only_check else step.grace):
        response = await scope.client.deploy(scope.request(specs))
    await scope.refresh()
    recreated: set[str] = set()
    for action in response.actions:
        if action.kind != "service":
            _report(scope, action)
        elif (spec := wanted.get(action.name)) is not None:
            changed = action.action != "unchanged"
            if action.name in step.forced or (
                changed and _is_recreated(before, scope.observed, spec, only_check)
            ):
                recreated.add(action.name)
            for status in _describe_containers(before, spec, recreated=action.name in recreated):
                scope.display.show(status)
    for text in (*map(str, response.image_warnings), *response.other_warnings, *map(str, response.left_data)):
        scope.display.warn(text)
    return Deployed(before, recreated)


def _report(scope: Scope, action: DeployAction) -> None:
    if (action.kind, action.action) == ("network", "update"):  # only its labels have changed
        scope.report("Network", action.name, "Updated")
    elif action.action != "unchanged":
        scope.report(action.kind.capitalize(), action.name, _PROGRESS_VERBS[action.action])


def _is_recreated(before: Observed, after: Observed, spec: ServiceSpec, only_checked: bool) -> bool:
    """Return whether a changed service's containers are replaced. A new label or replica count does not do that."""
    old, new = before.deployed(spec.name), after.deployed(spec.name)
    if old is None or new is None:
        return False
    if only_checked:  # the managers have stored nothing to compare with
        return old.spec.task != spec.task
    return not all(up_to_date(new, container.task) for container in before.containers_of(old))


def _describe_containers(before: Observed, spec: ServiceSpec, *, recreated: bool) -> Iterator[Status]:
    """Say what happens to each container of a service. For a stopped service, that is complete already."""
    previous = before.deployed(spec.name)
    tasks = {each.task.slot: each.task for each in before.containers_of(previous)} if previous else {}
    for slot in range(1, spec.mode.replicas + 1):
        name = container_name(spec, slot)
        if slot not in tasks or recreated:
            begun, done = ("Recreate", "Recreated") if slot in tasks else ("Creating", "Created")
            yield Status("Container", name, begun)
            if spec.stopped:
                yield Status("Container", name, done)
        elif not spec.stopped:
            yield Status("Container", name, "Running" if alive(tasks[slot].status.state) else "Starting")
