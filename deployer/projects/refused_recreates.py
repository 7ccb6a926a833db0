"""Undoes a recreate whose new container the node has refused while the old one kept running.

That happens where the managers replace the containers: in a service with a domain or `start-first`."""

from collections.abc import Collection, Sequence
from contextlib import suppress

from deployer.projects.scope import Scope
from pyswarm.errors import NotFound, Unconfirmed
from pyswarm.objects import Service, Task
from pyswarm.rules.tasks.states import live, running
from pyswarm.rules.tasks.up_to_date import same_work, up_to_date
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code


async def undo_refused_recreates(scope: Scope, ids: Collection[str]) -> None:
    """Give those of the services `ids` the spec of their running containers again, so that later commands act on these
    containers and the managers do not retry."""
    for service in scope.services:
        if service.id in ids and (previous := _find_running_spec(service, scope.tasks)):
            with suppress(NotFound, Unconfirmed):  # a guard that came with the new spec stays
                await scope.amend(service, lambda _, previous=previous: previous)


def _find_running_spec(service: Service, tasks: Sequence[Task]) -> ServiceSpec | None:
    """Return the service's previous spec, if that still runs because the current one has failed its preflight check."""
    own = [task for task in tasks if task.service_id == service.id]
    reasons = (task.status.reason for task in own if up_to_date(service, task))
    is_refused = any(reason and reason.code == Code.PREFLIGHT_FAILED for reason in reasons)
    serving = [task for task in own if live(task) and running(task)]
    previous = service.previous_spec
    if not is_refused or not serving or previous is None:
        return None
    return previous if all(same_work(task, previous) for task in serving) else None
