"""Brings services into service on new data: runs the `pre_deploy` commands that it has made due, and waits."""

from collections.abc import Container, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from graphlib import TopologicalSorter

from pyswarm.errors import NotFound
from pyswarm.identity.one_off import one_off
from pyswarm.identity.stack_names import stack_filter
from pyswarm.objects import Service
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.remote.wait import NotConverged, Wait, converged
from pyswarm.rules.data.mounts import database_sources
from pyswarm.rules.services.convergence.progress import Progress
from pyswarm.rules.tasks.states import is_job
lazy from pyswarm.client import Client


class _Unseen:
    def show(self, found: Sequence[Progress], waiting: float) -> None:
        pass

    def finish(self, found: Sequence[Progress]) -> None:
        pass


async def wait_until_serving(client: Client, services: Iterable[Service]) -> None:
    """Wait for those of the services that are meant to keep running. Raises NotConverged."""
    if ids := [service.id for service in services if not (is_job(service) or service.pending_delete)]:
        await converged(client, Wait(services=ids), SystemClock(), _Unseen())


async def start_on_new_data(
    client: Client, stack: str, services: Sequence[Service], on_event: OnEvent
) -> None:
    """Run the stack's due commands, and wait for the services. Raises NotConverged.

    An app may be unhealthy until its migration has run, so the commands wait only for the databases."""
    on_event(StepBegun(Step.STARTING))
    members = {each.spec.name: each for each in await client.services([stack_filter(stack)])} if stack else {}
    if any(member.is_pre_deploy_due for member in members.values()):
        await wait_until_serving(client, filter(database_sources, services))
        needs = {name: [dep.service for dep in each.spec.depends_on] for name, each in members.items()}
        for name in TopologicalSorter(needs).static_order():
            if name in members and members[name].is_pre_deploy_due:
                on_event(StepBegun(Step.MIGRATING, subject=name))
                await _run_command(client, members[name], members)
        on_event(StepBegun(Step.STARTING))
    await wait_until_serving(client, services)


async def _run_command(client: Client, service: Service, deployed: Container[str]) -> None:
    """If this is cancelled, the command goes on: half a migration may be worse than none."""
    spec = one_off(service.spec, f"pre-deploy-{RandomIds().new_id()[:6]}", service.spec.pre_deploy)
    awaited = tuple(replace(dep, restart=False) for dep in service.spec.depends_on if dep.service in deployed)
    job = await client.create(replace(spec, depends_on=awaited), resolve_image="never")
    failure = None
    try:
        await converged(client, Wait(services=[job.id]), SystemClock(), _Unseen())
    except NotConverged as error:
        failure = error
    with suppress(NotFound):
        await client.remove("service", job.id)
    if failure:
        raise NotConverged(
            f"the pre_deploy command of {service.spec.name} failed, and the next deploy runs it again: {failure}"
        )
