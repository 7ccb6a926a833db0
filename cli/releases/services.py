"""Finds a stack's services by the names that a user typed."""

from collections.abc import Sequence

from cli.commands.stack import suggestion
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import NoSuchObject, NotFound
from pyswarm.identity.stack_names import member_key, member_name, stack_filter
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Service
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client


async def find_services(client: Client, stack: str, names: Sequence[str]) -> list[Service]:
    """Return the named services of a stack, or all if `names` is empty. A name may omit the stack's prefix."""
    check_name(stack)
    labelled = await client.services([stack_filter(stack)])
    services = {
        service.spec.name: service
        for service in labelled
        if recorded_stack(service.spec) and not service.pending_delete
    }
    if not services:
        raise NoSuchObject("stack", stack, await suggestion(client, stack))

    def full_name(name: str) -> str:
        for candidate in (member_name(stack, name), name):
            if candidate in services:
                return candidate
        known = [member_key(stack, other) for other in services]
        raise NotFound(
            f"stack {stack} has no service {name}{did_you_mean(name, known)}: it has {', '.join(known)}"
        )

    return [services[name] for name in sorted(set(map(full_name, names)) or services)]
