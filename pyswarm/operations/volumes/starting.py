"""Waits until services serve on new data, and reports the `pre_deploy` commands that the leader runs on it."""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from pyswarm.errors import NotFound
from pyswarm.identity.stack_names import stack_filter
from pyswarm.objects import Service
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote.resuming import outlast_outages
from pyswarm.remote.wait import NotConverged, Unseen, Wait, converged
from pyswarm.rules.data.mounts import database_sources
from pyswarm.rules.tasks.states import is_job
lazy from pyswarm.client import Client

BEGIN_TIMEOUT = 150.0
"""Seconds for which a due command may not begin although the databases serve. A 0.10.0 leader never begins it."""


async def wait_until_serving(client: Client, services: Iterable[Service]) -> None:
    """Wait for those of the services that are meant to keep running. Raises NotConverged."""
    if ids := [service.id for service in services if not (is_job(service) or service.pending_delete)]:
        await converged(client, Wait(services=ids), SystemClock(), Unseen())


async def start_on_new_data(
    client: Client, stack: str, services: Sequence[Service], on_event: OnEvent
) -> None:
    """Wait for the stack's due commands and for the services. Raises NotConverged."""
    on_event(StepBegun(Step.STARTING))
    if stack and await _read_due(client, stack):
        await wait_until_serving(client, filter(database_sources, services))
        await await_commands(client, stack, lambda name: on_event(StepBegun(Step.MIGRATING, subject=name)))
        on_event(StepBegun(Step.STARTING))
    await wait_until_serving(client, services)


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
    while await _read_due(client, stack) == due:
        await client.wait_for_change(stack_filter(stack))


async def _await_failure(client: Client, due: Mapping[str, str], on_begun: Callable[[str], object]) -> str:
    """Follow the command that has begun, and return why it has failed, with its output."""
    if name := next((name for name, job in due.items() if job), None):
        on_begun(name)
        try:
            job = await client.get(Service, due[name])
            await converged(client, Wait(services=[job.id]), SystemClock(), Unseen())
        except (NotConverged, NotFound) as error:
            return f"the pre_deploy command of {name} failed, and the next deploy runs it again: {error}"
    await asyncio.sleep(BEGIN_TIMEOUT)
    return (
        f"the managers have not run the pre_deploy command of {min(due)}: to run it, deploy the stack again"
    )
