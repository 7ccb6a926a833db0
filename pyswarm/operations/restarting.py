"""Replaces the tasks of services in a rolling update, without changing their settings."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from pyswarm.api import UpdateRequest
from pyswarm.client import Client, update_request
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import Service, TaskState
from pyswarm.operations.events import OnRestartEvent, RestartBegun, RestartSkipped, ignore
from pyswarm.rules.services.jobs import has_replicas
from pyswarm.rules.tasks.states import age_order, by_slot, is_job


@dataclass(frozen=True, slots=True)
class RestartResult:
    restarted: Sequence[Service]
    skipped: Sequence[Service]
    failures: Mapping[str, PyswarmError]
    """By the service's name."""


def restart_request(service: Service) -> UpdateRequest:
    """Return the write of `restart_service`, for `Client.expect`."""
    return replace(update_request(service, service.spec), force=True)


async def restart_service(client: Client, service: Service) -> Service:
    """Begin to replace every task of a service, and return the updated service. A job runs again."""
    return await client.amend(service, lambda spec: spec, force=True)


async def run_job(client: Client, job: Service) -> Service:
    """Start a run of a scheduled job now. Raises Invalid if it would have no task."""
    if not has_replicas(job):
        raise Invalid(
            f"job {job.spec.name} cannot run, because it has 0 replicas: deploy it with at least one"
        )
    return await restart_service(client, job)


async def restart_services(
    client: Client, services: Sequence[Service], on_event: OnRestartEvent = ignore
) -> RestartResult:
    """Begin to restart the services, except those that run once. A failure does not stop the others."""
    skipped = {service.id: service for service in services if await runs_once(client, service)}
    for service in skipped.values():
        on_event(RestartSkipped(service))
    await client.expect(restart_request(service) for service in services if service.id not in skipped)
    restarted: list[Service] = []
    failures: dict[str, PyswarmError] = {}
    for service in services:
        if service.id in skipped:
            continue
        try:
            restarted.append(await restart_service(client, service))
        except PyswarmError as error:
            failures[service.spec.name] = error
        else:
            on_event(RestartBegun(service))
    return RestartResult(restarted, [*skipped.values()], failures)


async def runs_once(client: Client, service: Service) -> bool:
    """Return whether the service is a job, or acts as one: its tasks have succeeded and are not restarted."""
    if is_job(service):
        return True
    if service.spec.task.restart.condition == "any":
        return False
    latest = [max(slot, key=age_order) for slot in by_slot(await client.tasks([("service", service.id)]))]
    return bool(latest) and all(task.status.state == TaskState.COMPLETE for task in latest)
