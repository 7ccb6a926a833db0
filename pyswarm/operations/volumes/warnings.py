"""Finds the warnings about volumes that a client shows after a rollout."""

from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress

from pyswarm.errors import PyswarmError
from pyswarm.objects import Reason, Service
from pyswarm.rules.volumes import left_data
from pyswarm.rules.volumes.data_loss import anonymous_paths, anonymous_volume_warning
from pyswarm.status.risks import LEFT_DATA, RiskCode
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

    The volumes' records overrule the `planned` notices, because a rollback may have undone the change. Data that no
    service misses is reported only by the change that has left it."""
    notices = planned
    try:
        yield
    finally:
        with suppress(PyswarmError):
            volumes, named = await client.volumes(), {notice.argument("volume") for notice in planned}
            notices = [notice for notice in planned if not notice.argument("volume")]
            for notice in left_data.in_volumes(volumes, stack=stack, service=service, with_unused=True):
                if notice.code != RiskCode.DATA_UNUSED or notice.argument("volume") in named:
                    notices.append(notice)
        for notice in notices:
            report(notice.text)


def reporting_service_change(
    client: Client, service: Service, report: Callable[[str], object]
) -> AbstractAsyncContextManager[None]:
    """Like `reporting_left_data`, for the client's last write, which has changed one service."""
    risks = client.consent.last_risks if client.consent else ()
    planned = [risk for risk in risks if risk.code in LEFT_DATA]
    return reporting_left_data(client, report, planned, service=service.spec.name)
