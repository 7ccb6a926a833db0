"""Waits until the services that a move, copy or restore of their volumes has stopped serve again."""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress

from pyswarm.errors import Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import join_advice
from pyswarm.objects import Service, Volume, alive
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.objects.volumes import volume_name
from pyswarm.operations.backups.events import Notice, OnEvent, Starting
from pyswarm.operations.volumes.copies import ReplacedData
from pyswarm.operations.volumes.events import Step
from pyswarm.operations.volumes.starting import await_commands
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.plumbing.grouping import group_by
from pyswarm.remote.wait import NotConverged, Unseen, Wait, converged, reason_of
from pyswarm.rules.databases.database_versions import explain_failure
from pyswarm.rules.services.convergence.progress import Progress
from pyswarm.rules.tasks.states import PAUSED_UPDATE, is_job, live
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.risks import RiskCode
from pyswarm.status.wording import advice
lazy from pyswarm.client import Client

BLOCKED_WAIT = 10.0
"""Seconds after which the wait ends if all remaining services need something else, such as the next restore."""
DIAGNOSIS_PERIOD = 1.0


async def wait_until_serving(
    client: Client,
    volume: Volume,
    before: Sequence[Volume],
    replaced: Sequence[ReplacedData],
    on_event: OnEvent,
    clock: Clock,
) -> None:
    """Wait as a deploy does for the services that mount a volume's group. `volume` and the list of all volumes are from
    the beginning of its move.

    Raises NotConverged if a service fails on the data. One that waits for something else only gets a notice."""
    if (move := volume.move) is None:
        return
    names = {
        member.spec.name for member in (volume, *before) if member.move and member.move.group == move.group
    }
    awaited: list[str] = []
    for service in await _find_services(client, names):
        if service.update_status is not None and service.update_status.state in PAUSED_UPDATE:
            on_event(Notice(f"service {service.spec.name} is not awaited, because its update is paused"))
        else:
            awaited.append(service.id)
    if not awaited:
        return
    # An earlier rollback is no failure of this operation.
    wait = Wait(services=awaited, rolling_back=True)
    try:
        _fail_as_foreseen(client)
        async with run_concurrently(
            converged(client, wait, clock, _Starts(on_event, clock)),
            _fail_on_unreadable_data(client, awaited),
        ) as waits:
            await until_first(*waits)
            next(wait for wait in waits if wait.done()).result()
        if volume.gets_new_data and (stack := stack_of(volume)):
            await await_commands(
                client, stack, lambda name: on_event(Notice(f"{Step.MIGRATING.value} {name}", "note"))
            )
    except _Blocked as blocked:
        for lag in (lag for service in blocked.services for lag in service.lagging):
            on_event(Notice(f"{reason_of(lag)}. It starts as soon as it can"))
    except NotConverged as error:
        outcome = f"the data of volume {display_name(volume)} is in place, but its services do not serve"
        raise NotConverged(
            join_advice("\n", (outcome, str(error), *map(ReplacedData.with_undo, replaced)))
        ) from error


def _fail_as_foreseen(client: Client) -> None:
    """Raise NotConverged if the leader has answered the request with the risk that a database cannot open the data."""
    for risk in client.consent.last_risks if client.consent else ():
        if risk.code == RiskCode.DATABASE_VERSION_MISMATCH:
            raise NotConverged(risk.text)


async def _fail_on_unreadable_data(client: Client, service_ids: Sequence[str]) -> None:
    """Raise NotConverged once a database has failed on files that its image cannot open. No restart would help."""
    filters = [("service", service_id) for service_id in service_ids]
    # These tasks may have seen the replaced data.
    earlier = {task.id for task in await client.tasks(filters) if not alive(task.status.state)}
    while True:
        await asyncio.sleep(DIAGNOSIS_PERIOD)
        with suppress(Unavailable):  # the wait outlasts a change of leader
            tasks = [task for task in await client.tasks(filters) if task.id not in earlier]
            ended = [task for task in tasks if task.status.contents and not alive(task.status.state)]
            for service_id, own in group_by(ended, lambda task: task.service_id).items():
                service = await client.get(Service, service_id)
                if problem := explain_failure(service, own, await client.volumes()):
                    name = service.spec.name
                    raise NotConverged(f"service {name}: {problem}. {advice(problem, name=name)}")


async def _find_services(client: Client, volumes: Collection[str]) -> list[Service]:
    """Return the long-running services with a task that mounts one of these volumes and is meant to run."""
    ids = {
        task.service_id
        for task in await client.tasks()
        if live(task) and any(volume_name(task, mount) in volumes for mount in mounts_of(task))
    }
    return [service for service in await client.services() if service.id in ids and not is_job(service)]


class _Blocked(Exception):
    def __init__(self, services: Sequence[Progress]) -> None:
        self.services = services


class _Starts(Unseen):
    """Reports the services that are still starting, and each replica's first failure.

    Raises _Blocked once none has been able to start for a while."""

    def __init__(self, on_event: OnEvent, clock: Clock) -> None:
        self._on_event = on_event
        self._clock = clock
        self._unblocked_at = clock.monotonic()
        self._reported: Starting | None = None
        self._troubled: set[str] = set()

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        remaining = [service for service in found if service.verdict != "stable"]
        if not remaining or not all(map(_is_blocked, remaining)):
            self._unblocked_at = self._clock.monotonic()
        elif self._clock.monotonic() - self._unblocked_at >= BLOCKED_WAIT:
            raise _Blocked(remaining)
        for lag in (lag for service in remaining for lag in service.lagging):
            if lag.troubled and lag.name not in self._troubled:
                self._troubled.add(lag.name)
                self._on_event(Notice(reason_of(lag)))
        event = Starting([service.name for service in remaining])
        if remaining and event != self._reported:
            self._reported = event
            self._on_event(event)


def _is_blocked(service: Progress) -> bool:
    """Return whether the service waits for another volume, another service or a node."""
    needs = {lag.needs for lag in service.lagging}
    return service.awaits_data or (bool(needs) and needs <= {"service", "deploy", "place"})
