"""Finds the services that pause while their database is upgraded."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_key, stack_filter, stack_of
from pyswarm.objects import Service
from pyswarm.rules.data.mounts import written_sources
from pyswarm.rules.databases.database_remedies import OWN_TOOLS, can_pause, has_one_set_of_data
from pyswarm.rules.tasks.states import is_job, live
from pyswarm.specs import ServiceSpec

if TYPE_CHECKING:
    from pyswarm.client import Client


def require_one_replica(service: Service) -> None:
    """Raise Invalid unless the service is meant to run, with one set of data."""
    name, spec = service.spec.name, service.spec
    if not has_one_set_of_data(spec):
        raise Invalid(f"service {name} has data for each of its tasks: {OWN_TOOLS}")
    if spec.stopped:
        raise Invalid(f"service {name} is stopped: start it first")
    if service.replicas != 1:
        raise Invalid(
            f"service {name} needs exactly one replica for this: run `pyswarm service scale {name}=1`"
        )


async def find_writers(client: Client, database: Service) -> list[Service]:
    """Return the stack's running services and scheduled jobs that use the database.

    Any other client only loses its connection, which loses no write that the database has acknowledged."""
    stack = stack_of(database)
    if not stack:
        return []
    active = {task.service_id for task in await client.tasks([stack_filter(stack)]) if live(task)}
    return [
        service
        for service in await client.services([stack_filter(stack)])
        if service.id != database.id
        and (service.spec.cron or (service.id in active and not is_job(service) and can_pause(service.spec)))
        and uses_database(service.spec, database.spec)
    ]


def uses_database(spec: ServiceSpec, database: ServiceSpec) -> bool:
    """Return whether the service depends on the database, mounts its data or its socket, or names its host."""
    if any(dependency.service == database.name for dependency in spec.depends_on):
        return True
    written = written_sources(database, "volume")
    if any(mount.source in written for mount in spec.task.container.mounts):
        return True
    aliases = (alias for network in database.task.networks for alias in network.aliases)
    hosts = "|".join(map(re.escape, {database.name, member_key(stack_of(database), database.name), *aliases}))
    # As in `DB_HOST=db`, `--host db` or `postgres://app@db:5432/shop`, but not as a URL's scheme, user or path.
    as_host = re.compile(rf"(?:^|[=@ ]|//)(?:{hosts})(?:$|[/ ;,?]|:\d)")
    container = spec.task.container
    values = (entry.partition("=")[2] for entry in container.env)
    return any(map(as_host.search, (*values, *(container.command or ()), *(container.args or ()))))
