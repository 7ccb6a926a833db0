"""Starts a temporary copy of a stack beside it: `plan_copy` says how, and `copy_stack` does that."""

from contextlib import aclosing, suppress
from dataclasses import replace

from pyswarm.api import ALL_RISKS, CopyPlan, CopyStackRequest, DownloadRequest, PlanRefreshRequest
from pyswarm.errors import Invalid, PyswarmError, reworded
from pyswarm.next_steps import advised
from pyswarm.operations.backups.refresh import plan_refresh, refresh_stack
from pyswarm.operations.databases.tools import find_database
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.events import Notice, OnEvent, Step, StepBegun
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.remote import releases
from pyswarm.remote.wait import NotConverged
from pyswarm.transport.consent import Consent
lazy from pyswarm.client import Client


async def plan_copy(client: Client, request: CopyStackRequest) -> CopyPlan:
    """Choose the code, and say what the copy lacks. Changes nothing. Raises an error if the leader would refuse it."""
    return await client.copy_stack(replace(request, action="plan"))


async def copy_stack(
    client: Client, request: CopyStackRequest, plan: CopyPlan, on_event: OnEvent = ignore
) -> None:
    """Create the copy, fill it, and wait until its services are healthy. Raises NotConverged if they fail.

    The copy then stays until it expires, so that its logs can be read. Any other error or a cancellation
    removes it."""
    request = replace(request, code=plan.code)
    name = request.stack
    if plan.past:
        await _download_images(client, request, plan, on_event)
    created = await client.copy_stack(replace(request, action="create"))
    try:
        await fill_copy(client, request, created, on_event)
        on_event(StepBegun(Step.STARTING))
        await _await_revision(client, await client.copy_stack(replace(request, action="start")))
    except NotConverged as error:
        advice = advised(
            t"{request.original} is unchanged. See `pyswarm why {name}`, and then `pyswarm stack rm {name}`"
        )
        raise reworded(error, advised(t"{error}\n{advice}")) from None
    except BaseException:
        await discard_copy(client, name)
        raise


async def discard_copy(client: Client, stack: str) -> None:
    with suppress(PyswarmError):  # then it expires, or was never created
        await unbroken(client.remove_stack(stack, only_preview=True))


async def fill_copy(client: Client, request: CopyStackRequest, created: CopyPlan, on_event: OnEvent) -> None:
    """Give a copy that has just been created its original's data. Only its database servers run afterwards."""
    on_event(StepBegun(Step.INITIALIZING if created.databases else Step.PREPARING))
    await _await_revision(client, created)
    for name in created.databases:
        await find_database(client, name)  # this waits until its node has reported its files
    if created.has_data:
        wanted = PlanRefreshRequest(
            stack=request.stack, source=request.original, at=request.at, excluded=request.excluded
        )
        refresh = await plan_refresh(client, wanted, on_event)
        empty = (
            data.title for data in refresh.plan.unmatched if data.cause in ("not-in-source", "scattered")
        )
        for text in (
            *refresh.warnings,
            *(f"{title} gets no data from {request.original}" for title in empty),
        ):
            on_event(Notice(text))
        # The data that this replaces is empty, so its risks are nobody's concern.
        consent = Consent(warn=ignore, accepted=(ALL_RISKS,))
        await refresh_stack(client.with_consent(consent), refresh, on_event)


async def keep_copy(client: Client, stack: str) -> None:
    """End a temporary copy's expiry."""
    await client.copy_stack(CopyStackRequest(stack=stack, action="keep"))


async def _download_images(
    client: Client, request: CopyStackRequest, plan: CopyPlan, on_event: OnEvent
) -> None:
    """Bring back the images of that time which only the backups have."""
    on_event(StepBegun(Step.CHECKING))
    with suppress(*([Invalid] if request.only else [])):  # a lost image may be that of another service
        async with aclosing(client.download(DownloadRequest(code=plan.code))) as reports:
            async for _ in reports:
                pass


async def _await_revision(client: Client, deployed: CopyPlan) -> None:
    assert deployed.revision is not None, "a copy has services"
    revision = await releases.outcome(client, deployed.revision.stack, deployed.revision.number)
    if revision.state != "succeeded":
        raise NotConverged(releases.explained(revision))
