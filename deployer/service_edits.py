"""Finds the revision whose outcome a command must report after it has changed one service of a stack.

The service's convergence does not show that the stack's domains still work. Only the revision does."""

from collections.abc import Sequence

from deployer.rollout import assess_stack
from pyswarm.identity.stack_names import stack_filter
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Service, StackRevision
from pyswarm.rules.services.convergence.progress import Progress
lazy from pyswarm.client import Client


async def assess_before_edit(client: Client, service: Service) -> list[Progress]:
    """Return the progress of the services in this service's stack; none unless that stack has a domain."""
    stack = recorded_stack(service.spec)
    if stack and any(member.spec.domains for member in await client.services([stack_filter(stack)])):
        return await assess_stack(client, stack)
    return []


async def find_revision(client: Client, edited: Service, before: Sequence[Progress]) -> StackRevision | None:
    """Return the revision that records the edit, if it checks a domain and awaits no earlier trouble.

    `edited` is the service as the edit returned it, and `before` comes from `assess_before_edit`."""
    stack, name = recorded_stack(edited.spec), edited.spec.name
    for revision in await client.revisions(stack) if stack else ():
        # One transaction writes both. A later edit that shares the revision moves `applied_at`.
        if revision.applied_at == edited.meta.updated_at and name in revision.changed:
            return (
                revision if revision.working_routes and not _awaits_trouble(revision, name, before) else None
            )
    return None


def _awaits_trouble(revision: StackRevision, edited: str, before: Sequence[Progress]) -> bool:
    """Return whether the revision has taken over a failing domain, or another service's unfinished update."""
    failing_routes = {failure.address for service in before for failure in service.route_failures}
    unsettled = {service.name for service in before if service.verdict != "stable"} - {edited}
    return bool(
        failing_routes.intersection(revision.working_routes) or unsettled.intersection(revision.services)
    )
