"""Rehearses a release: runs it on a temporary copy of its stack's present data, and removes that copy again."""

import asyncio
import secrets
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

from deployer import events
from deployer.pre_deploy import follow_commands
from pyswarm.api import CopyPlan, CopyStackRequest, DeployRequest
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.identity.stack_names import member_name, preview_stack_name, stack_filter
from pyswarm.objects import StackRevision
from pyswarm.operations.copies.temporary import discard_copy, fill_copy, plan_copy
from pyswarm.operations.copies.wording import describe_withheld
from pyswarm.operations.volumes import events as data_events
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.plumbing.printable import plain_lines
from pyswarm.remote import releases
from pyswarm.remote.wait import NotConverged
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.stacks.failed_releases import failure_text, output_origin
from pyswarm.rules.tasks.rehearsals import LEASE
from pyswarm.rules.tasks.states import ended_at
lazy from pyswarm.client import Client


class RehearsalFailed(NotConverged):
    """The release has failed on the copy, or the copy could not be made. The stack is unchanged."""

    error_code = "rehearsal-failed"


async def rehearse(client: Client, release: DeployRequest, on_event: events.Listener) -> events.Rehearsed:
    """Migrate and start a copy of the stack with this release, and check its domains.

    Raises RehearsalFailed, or Unavailable if an outage has kept the rehearsal from a verdict."""
    stack = release.stack
    name = preview_stack_name(stack, f"rehearsal-{secrets.token_hex(3)}")
    request = CopyStackRequest(stack=name, original=stack, is_rehearsal=True)
    on_event(events.Rehearsing(f"Rehearsing on {name}, a temporary copy of the data of {stack}"))
    try:
        plan = await plan_copy(client, replace(request, release=release))
        for text in plan.left_out:
            on_event(events.Notice(f"in the rehearsal, {text}", "note"))
        async with _filled_copy(client, request, on_event):
            started = await client.copy_stack(replace(request, action="start", release=release))
            revision = await _follow(client, started, stack, on_event)
            if revision.state == "succeeded":
                return events.Rehearsed(await _measure_migration(client, revision, release))
    except Unavailable:
        raise
    except PyswarmError as error:
        raise RehearsalFailed(
            f"the rehearsal could not run, and stack {stack} is unchanged: {error}"
        ) from None
    raise RehearsalFailed(_as_original("\n".join(_explain(revision, plan, stack)), name, stack))


@asynccontextmanager
async def _filled_copy(
    client: Client, request: CopyStackRequest, on_event: events.Listener
) -> AsyncGenerator[None]:
    """Keep a copy with the stack's running code and its data during the block, so that today's scrub step meets
    today's schema. If this process dies, the copy expires."""
    shown: set[str] = set()

    def report(event: data_events.Event) -> None:
        if isinstance(event, data_events.Notice):
            on_event(events.Notice(event.text, "note"))
        elif str(event) not in shown:  # a step is reported again as it advances
            shown.add(str(event))
            on_event(events.Rehearsing(f"  {event}"))

    try:
        created = await client.copy_stack(replace(request, action="create"))
        async with run_concurrently(_renew(client, request)):
            await fill_copy(client, request, created, report)
            yield
    finally:
        await discard_copy(client, request.stack)


async def _renew(client: Client, request: CopyStackRequest) -> None:
    while True:
        await asyncio.sleep(LEASE / 8)
        with suppress(Unavailable):
            await client.copy_stack(replace(request, action="keep"))


async def _follow(client: Client, started: CopyPlan, stack: str, on_event: events.Listener) -> StackRevision:
    """Report the output of the copy's `pre_deploy` commands, and return its revision with the outcome."""
    revision = started.revision
    assert revision is not None, "a copy has services"
    copy = revision.stack

    def report(event: events.Event) -> None:
        if isinstance(event, events.PreDeployStarted):
            service = _as_original(event.service, copy, stack)
            on_event(events.Rehearsing(f"  running the pre_deploy command of {service}"))
        elif isinstance(event, events.PreDeployOutput):
            on_event(events.Rehearsing(f"    {event.line}"))

    if (await follow_commands(client, revision, report)).applied_at:
        on_event(events.Rehearsing("  starting the services, and checking their domains"))
    return await releases.outcome(client, copy, revision.number)


async def _measure_migration(client: Client, revision: StackRevision, release: DeployRequest) -> float | None:
    """Return the seconds that the `pre_deploy` commands and the steps took; None if there are none."""
    has_commands = any(spec.pre_deploy for spec in release.services)
    durations = [revision.applied_at - revision.started_at] if has_commands else []
    of_copy = [stack_filter(revision.stack)]
    steps = find_steps(service.spec for service in await client.services(of_copy))
    runs = [
        task
        for task in await client.tasks(of_copy)
        if task.service_name in steps and revision.applied_at <= task.status.started_at <= ended_at(task)
    ]
    if runs:
        durations.append(max(map(ended_at, runs)) - min(task.status.started_at for task in runs))
    return sum(durations) if durations else None


def _explain(revision: StackRevision, plan: CopyPlan, stack: str) -> Iterator[str]:
    """Yield the lines of a failure. They name no command for the copy, which is gone by the time they are read."""
    yield f"the rehearsal failed: {failure_text(revision) or 'someone changed its copy'}"
    if revision.output:
        yield f"  last lines of {output_origin(revision)}:"
        yield from (f"    {line}" for line in plain_lines(revision.output))
    yield f"Stack {stack} is unchanged. The copy was closed, so it could reach nothing outside itself."
    yield from (f"  {text}" for text in describe_withheld(plan, stack))


def _as_original(text: str, copy: str, stack: str) -> str:
    """Name the services as their user knows them."""
    return text.replace(member_name(copy, ""), member_name(stack, ""))
