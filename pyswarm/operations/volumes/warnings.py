"""Finds the warnings about volumes that a client shows after a rollout."""

from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager, suppress

from pyswarm.errors import PyswarmError
from pyswarm.objects import Reason, Service
from pyswarm.rules.volumes import left_data
from pyswarm.rules.volumes.data_loss import anonymous_paths, anonymous_volume_warning
lazy from pyswarm.client import Client


async def anonymous_volume_warnings(client: Client, names: Sequence[str]) -> list[Reason]:
    """Return the warnings about the named services' anonymous volumes. Returns none if the managers do not answer,
    because the change itself has succeeded."""
    if not names:
        return []
    try:
        tasks = await client.tasks([("service", name) for name in names])
        warnings: list[Reason | None] = []
        for service in await client.services([("name", name) for name in names]):
            own = [task for task in tasks if task.service_id == service.id]
            if service.spec.name in names and anonymous_paths(service.spec, own):
                warnings.append(anonymous_volume_warning(service.spec, own))
    except PyswarmError:
        return []
    return list(filter(None, warnings))


@asynccontextmanager
async def reporting_left_data(
    client: Client,
    report: Callable[[str], object],
    planned: Sequence[Reason] = (),
    *,
    stack: str = "",
    service: str = "",
) -> AsyncGenerator[None]:
    """After the block, however it ends, report the data that a stack or service has left behind.

    The volumes' records overrule the `planned` notices, because a rollback may have undone the change."""
    notices = planned
    try:
        yield
    finally:
        with suppress(PyswarmError):
            recorded = left_data.in_volumes(await client.volumes(), stack=stack, service=service)
            notices = [*(notice for notice in planned if not notice.argument("volume")), *recorded]
        for notice in notices:
            report(notice.text)


@asynccontextmanager
async def reporting_service_change(
    client: Client, before: Service, after: Service, report: Callable[[str], object]
) -> AsyncGenerator[None]:
    """Like `reporting_left_data`, for a change to one service."""
    planned: list[Reason] = []
    if before.spec.task.container.mounts != after.spec.task.container.mounts:
        tasks = await client.tasks([("service", before.id)])
        planned = left_data.outside_volumes(before.spec, [after.spec], tasks, await client.nodes())
    async with reporting_left_data(client, report, planned, service=after.spec.name):
        yield
