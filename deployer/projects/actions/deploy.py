"""Submits a project's specs, and reports what the managers make of them."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from deployer.projects import steps
from deployer.projects.containers import container_name
from deployer.projects.observed import Observed
from deployer.projects.scope import Scope
from deployer.projects.stopping import find_unreachable, temporary_stop_timeout, wait_until_stopped
from pyswarm.api import DeployAction
from pyswarm.objects import alive
from pyswarm.plumbing.concurrency import run_all
from pyswarm.specs import ServiceSpec

_PROGRESS_VERBS = {"create": "Created", "update": "Recreated", "remove": "Removed"}
_DONE = {"Creating": "Created", "Recreate": "Recreated"}


async def deploy(scope: Scope, step: steps.Deploy, *, only_check: bool) -> Collection[str]:
    """Create the containers, and wait until those that they replace have exited. Returns the names of the
    services whose containers are replaced."""
    before, specs = scope.observed, step.checkable if only_check else step.specs
    wanted = {spec.name: spec for spec in specs.services}
    async with temporary_stop_timeout(scope, wanted, None if only_check else step.grace):
        response = await scope.client.deploy(scope.request(specs))
    await scope.refresh()
    recreated = {action.name for action in response.actions if action.recreates}
    changes = {
        name: list(_find_changes(before, spec, recreated=name in recreated)) for name, spec in wanted.items()
    }
    for action in response.actions:
        if action.kind != "service":
            _report(scope, action)
    for container, status in (change for found in changes.values() for change in found):
        scope.report("Container", container, status)
    for text in (
        *map(str, response.image_warnings),
        *(response.plain_warnings or ()),
        *map(str, response.left_data),
    ):
        scope.display.warn(text)
    if not only_check:
        await _finish_creating(scope, changes)
    return recreated


async def _finish_creating(scope: Scope, changes: Mapping[str, Sequence[tuple[str, str]]]) -> None:
    """Wait until the stopped services have freed their ports and volumes, and report their new containers."""
    stopped = [service for service in scope.services if service.spec.name in changes and service.spec.stopped]
    ids = {service.id for service in stopped}
    if any(task.service_id in ids and alive(task.status.state) for task in scope.tasks):
        unreachable = await find_unreachable(scope)
        await run_all(wait_until_stopped(scope, service, unreachable) for service in stopped)
    for service in stopped:
        for container, status in changes[service.spec.name]:
            if status in _DONE:
                scope.report("Container", container, _DONE[status])


def _report(scope: Scope, action: DeployAction) -> None:
    if (action.kind, action.action) == ("network", "update"):  # only its labels have changed
        scope.report("Network", action.name, "Updated")
    elif action.action != "unchanged":
        scope.report(action.kind.capitalize(), action.name, _PROGRESS_VERBS[action.action])


def _find_changes(before: Observed, spec: ServiceSpec, *, recreated: bool) -> Iterator[tuple[str, str]]:
    """Yield the name and the status of each container that is new, is replaced, or goes on running."""
    previous = before.deployed(spec.name)
    tasks = {each.task.slot: each.task for each in before.containers_of(previous)} if previous else {}
    for slot in range(1, spec.mode.replicas + 1):
        if slot not in tasks or recreated:
            yield container_name(spec, slot), "Recreate" if slot in tasks else "Creating"
        elif alive(tasks[slot].status.state):
            yield container_name(spec, slot), "Running"
