"""Runs temporary containers with a database's image and settings. They have no network, so no app can reach them."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial

from pyswarm.errors import NotFound, PyswarmError
from pyswarm.identity.one_off import one_off
from pyswarm.objects import Node, Service, Task
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import within
from pyswarm.remote.changes import changes, read_until
from pyswarm.remote.wait import NotConverged, reason_of
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.tasks.states import holds_resources, running
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ContainerSpec, Placement, Resources, ServiceSpec
lazy from pyswarm.client import Client

REMOVAL_TIMEOUT = 5.0


def describe_job(service: ServiceSpec, container: ContainerSpec, role: str) -> ServiceSpec:
    """Return a one-off job of the service, whose container shares no namespace or volume with another."""
    alone = replace(
        container,
        network_mode="none",
        pids_mode="",
        ipc_mode="",
        links=(),
        volumes_from=(),
        volume_sources=(),
        shared_with=(),
    )
    # A reservation would have to fit beside the database's own.
    resources = replace(service.task.resources, reservations=Resources())
    task = replace(service.task, container=alone, networks=(), resources=resources)
    return one_off(replace(service, task=task), f"{role}-{RandomIds().new_id()[:6]}", ())


def on_node(job: ServiceSpec, node_id: str) -> ServiceSpec:
    return replace(job, task=replace(job.task, placement=Placement(constraints=(f"node.id=={node_id}",))))


@asynccontextmanager
async def running_job(
    client: Client, spec: ServiceSpec, *, resolve_image: str = "never", await_end: bool = False
) -> AsyncGenerator[Task]:
    """Run a job during the block. Raises NotConverged if it cannot start.

    With `await_end`, a block that succeeds is left only when the container has stopped."""
    job = await client.create(spec, resolve_image=resolve_image)
    assert isinstance(job, Service), "the manager returns the service that it created"
    try:
        yield await _wait_for_task(client, job)
        if await_end:
            await remove_job(client, job)
    finally:
        with suppress(PyswarmError):
            await within(REMOVAL_TIMEOUT, client.remove("service", job.id))


async def remove_job(client: Client, job: Service) -> None:
    """Remove a job, and wait until its container has stopped."""
    with suppress(NotFound):
        await client.remove("service", job.id)
        await wait_until_stopped(client, job)


async def wait_until_stopped(client: Client, service: Service) -> None:
    read = partial(client.tasks, [("service", service.id)])
    await read_until(
        changes(client, read, ("type", "task")), lambda tasks: not any(map(holds_resources, tasks))
    )


async def _wait_for_task(client: Client, job: Service) -> Task:
    async def read() -> tuple[Sequence[Task], Sequence[Node]]:
        await client.get(Service, job.id)  # raises NotFound if it was removed meanwhile
        return await client.tasks([("service", job.id)]), await client.nodes()

    clock, cause = SystemClock(), ""
    deadline = ProgressDeadline(clock.now())
    async for tasks, nodes in changes(client, read, ("type", "task")):
        if task := next(filter(running, tasks), None):
            return task
        progress = assess(job, tasks, clock.now(), Known({node.id: node for node in nodes}))
        if progress.verdict != "going" or deadline.over([progress], [job], clock.now()):
            cause = progress.why or "; ".join(map(reason_of, progress.lagging))
            break
    raise NotConverged(f"a container of {job.spec.task.container.image} did not start: {cause}")
