"""Finds the database dumps that a backup needs, and records when a service was last dumped."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.volumes.copies import writing_services, writing_tasks
from pyswarm.api.node_commands import DumpDatabase
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Service, Task, Volume, volume_name
from pyswarm.objects.anonymous_volumes import clean_path, mounts_of
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.databases.dumps.tools import SUPPORTED, choose_dumped
from pyswarm.rules.tasks.states import running

REPORT_WAIT = 60.0
"""Seconds after a task's start for which a backup waits until its node has reported a database."""
POLL_INTERVAL = 1.0


@dataclass(frozen=True, slots=True)
class PlannedDump:
    service: str
    volume: str
    """The name of the volume whose backup gets the dump."""
    request: DumpDatabase


@dataclass(slots=True)
class DumpPlan:
    dumps: list[PlannedDump] = field(default_factory=list[PlannedDump])
    obstacles: list[str] = field(default_factory=list[str])
    """Why other dumps cannot be made."""
    is_early: bool = False
    """Whether a task has only just started, so that waiting may remove an obstacle."""


def plan_dumps(view: View, volumes: Sequence[Volume], now: float) -> DumpPlan:
    """Return the dumps for a backup of a consistency group: one of each writing service that has `dump`."""
    plan = DumpPlan()
    tasks = [task for volume in volumes for task in writing_tasks(view, volume)]
    for name in sorted({name for volume in volumes for name in writing_services(view, volume)}):
        service = view.service_named(name)
        if service is None or not service.spec.dump or _is_stopped(service):
            continue
        task = next((task for task in tasks if task.service_id == service.id and running(task)), None)
        content = choose_dumped(task.status.contents) if task else None
        if task is None:
            plan.obstacles.append(f"cannot dump {name}: it has no running task")
        elif content is None or content.database is None:
            plan.obstacles.append(f"cannot dump {name}: no mount holds a database of {SUPPORTED}")
            plan.is_early |= now < task.status.started_at + REPORT_WAIT
        else:
            request = DumpDatabase(
                task=task.id, engine=content.database.engine, app_only=service.spec.dump_app_only
            )
            plan.dumps.append(PlannedDump(name, _choose_volume(task, content.target, volumes), request))
    return plan


def _is_stopped(service: Service) -> bool:
    return service.spec.stopped or (service.spec.mode.kind == "replicated" and not service.replicas)


def _choose_volume(task: Task, data_path: str, volumes: Sequence[Volume]) -> str:
    """Return the database's own volume or, if that is not backed up, another one that the task mounts."""
    names = {volume.spec.name for volume in volumes}
    mounts = sorted(mounts_of(task), key=lambda mount: clean_path(mount.target) != data_path)
    return next((name for mount in mounts if (name := volume_name(task, mount)) in names), min(names))


async def await_dumps(controller: Controller, clock: Clock, volumes: Sequence[Volume]) -> DumpPlan:
    """Return `plan_dumps`, once new databases have had time to appear."""
    while True:
        plan = await controller.read(lambda view: plan_dumps(view, volumes, clock.now()))
        if not plan.is_early:
            return plan
        await asyncio.sleep(POLL_INTERVAL)


async def record_dump(controller: Controller, task_id: str) -> None:
    """Record that a task's node has just completed a dump."""

    def write(tx: Transaction) -> None:
        task = tx.view.get(Task, task_id)
        if task and (service := tx.view.get(Service, task.service_id)):
            tx.put(replace(service, dumped_at=tx.now))

    with suppress(Conflict, Unavailable):  # the dump is good all the same
        await controller.submit(write)
