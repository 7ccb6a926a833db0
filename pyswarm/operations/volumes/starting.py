"""Waits until services serve on new data, and reports the migrations and scrubs that the leader runs on it."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from pyswarm.errors import NotFound
from pyswarm.identity.stack_names import stack_filter, stack_of
from pyswarm.objects import DueScrub, Service
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.events import Notice, OnEvent, Step, StepBegun
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote.changes import changes, read_until
from pyswarm.remote.resuming import outlast_outages
from pyswarm.remote.wait import NotConverged, Unseen, Wait, converged
from pyswarm.rules.data.mounts import database_sources
from pyswarm.rules.services.convergence.progress import Progress
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.tasks.states import is_job
lazy from pyswarm.client import Client

BEGIN_TIMEOUT = 150.0
"""Seconds for which a due command may not begin although the databases serve. A 0.10.0 leader never begins it."""


class _CauseNotices(Unseen):
    """Reports each cause that keeps a service from serving, such as a crash, when it first appears."""

    def __init__(self, on_event: OnEvent) -> None:
        self._on_event = on_event
        self._reported: set[tuple[str, ...]] = set()

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        for cause in (cause for progress in found for cause in progress.causes):
            if cause.key not in self._reported:
                self._reported.add(cause.key)
                output = (f"  | {line}" for line in (cause.detail, *cause.log) if line)
                self._on_event(Notice("\n".join(filter(None, (cause.headline, *output, cause.remedy)))))


async def wait_until_serving(client: Client, services: Iterable[Service], on_event: OnEvent = ignore) -> None:
    """Wait for those of the services that are meant to keep running. Raises NotConverged."""
    if ids := [service.id for service in services if not (is_job(service) or service.pending_delete)]:
        await converged(client, Wait(services=ids), SystemClock(), _CauseNotices(on_event))


async def start_on_new_data(
    client: Client, stack: str, services: Sequence[Service], on_event: OnEvent
) -> None:
    """Wait for the stack's due commands and for the services. Raises NotConverged."""
    on_event(StepBegun(Step.STARTING))
    scrub = stack and await _read_scrub(client, stack)
    if stack and (scrub or await _read_due(client, stack)):
        # Until the scrub, only the leader knows which of these may start.
        await wait_until_serving(client, () if scrub else filter(database_sources, services), on_event)
        await await_commands(client, stack, lambda name: on_event(StepBegun(Step.MIGRATING, subject=name)))
        await _await_scrubs(client, stack, on_event)
        on_event(StepBegun(Step.STARTING))
    await wait_until_serving(client, services, on_event)


async def _await_scrubs(client: Client, stack: str, on_event: OnEvent) -> None:
    """Wait until the stack has no unscrubbed data. Raises NotConverged, with the output of the command that failed."""
    async for scrub in changes(client, partial(_read_scrub, client, stack), ("type", "volume")):
        if not scrub:
            return
        on_event(StepBegun(Step.SCRUBBING))
        if scrub.job:
            try:
                await _await_job(client, scrub.job)
            except NotFound:
                pass  # it has succeeded, or is repeated
            except NotConverged as error:
                if (latest := await _read_scrub(client, stack)) and latest.job == scrub.job:
                    raise NotConverged(
                        f"the scrub has not succeeded, so nothing starts until a deploy has repeated it: {error}"
                    ) from None
        elif scrub.failure:
            raise NotConverged(scrub.failure.text)


async def _await_job(client: Client, name: str) -> None:
    """Raise NotConverged if the job fails, or a step without which it would wait forever."""
    job = await client.get(Service, name)
    steps = [await client.get(Service, step) for step in sorted(find_steps([job.spec]))]
    await converged(client, Wait(services=[service.id for service in (*steps, job)]), SystemClock(), Unseen())


async def _read_scrub(client: Client, stack: str) -> DueScrub | None:
    volumes = await outlast_outages(client, client.volumes, ignore)
    return next((volume.scrub for volume in volumes if volume.scrub and stack_of(volume) == stack), None)


async def await_commands(client: Client, stack: str, on_begun: Callable[[str], object]) -> None:
    """Wait until no command of the stack is due. `on_begun` gets each one's service. Raises NotConverged."""
    while due := await _read_due(client, stack):
        works = _await_failure(client, due, on_begun), _await_change(client, stack, due)
        async with run_concurrently(*works) as (failure, change):
            await until_first(failure, change)
            if await _read_due(client, stack) == due:  # a job is also removed when it has succeeded
                raise NotConverged(await failure)


async def _read_due(client: Client, stack: str) -> dict[str, str]:
    """Return the `pre_deploy_job` of each service whose command is due, by the service's name."""
    services = await outlast_outages(client, partial(client.services, [stack_filter(stack)]), ignore)
    return {service.spec.name: service.pre_deploy_job for service in services if service.is_pre_deploy_due}


async def _await_change(client: Client, stack: str, due: Mapping[str, str]) -> None:
    await read_until(
        changes(client, partial(_read_due, client, stack), stack_filter(stack)), lambda now: now != due
    )


async def _await_failure(client: Client, due: Mapping[str, str], on_begun: Callable[[str], object]) -> str:
    """Follow the command that has begun, and return why it has failed, with its output."""
    if name := next((name for name, job in due.items() if job), None):
        on_begun(name)
        try:
            await _await_job(client, due[name])
        except (NotConverged, NotFound) as error:
            return f"the pre_deploy command of {name} failed, and the next deploy runs it again: {error}"
    await asyncio.sleep(BEGIN_TIMEOUT)
    return (
        f"the managers have not run the pre_deploy command of {min(due)}: to run it, deploy the stack again"
    )
