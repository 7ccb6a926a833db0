"""Finds the services that pause while their database is upgraded."""

from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_filter, stack_of
from pyswarm.objects import Service
from pyswarm.rules.databases.database_remedies import OWN_TOOLS, can_pause, has_one_set_of_data
from pyswarm.rules.databases.database_users import uses_database
from pyswarm.rules.tasks.states import is_job, live
lazy from pyswarm.client import Client


def require_one_replica(service: Service) -> None:
    """Raise Invalid unless the service is meant to run, with one set of data."""
    name, spec = service.spec.name, service.spec
    if not has_one_set_of_data(spec):
        raise Invalid(f"service {name} has data for each of its tasks: {OWN_TOOLS}")
    if spec.stopped:
        raise Invalid(f"service {name} is stopped: start it first")
    if service.replicas != 1:
        raise Invalid(
            t"service {name} needs exactly one replica for this: run `pyswarm service scale {name}=1`"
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
