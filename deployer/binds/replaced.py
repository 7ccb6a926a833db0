"""Warns about containers that keep a bound file or directory which has been replaced on their node.

A bind mount holds on to the original, and git and many editors replace a file instead of writing to it."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from pyswarm.api.node_commands import ReplacedBinds
from pyswarm.errors import PyswarmError
from pyswarm.objects import Task
from pyswarm.operations.volumes.copies import AT_ONCE
from pyswarm.remote import node_client
from pyswarm.rules.data.mounts import file_binds
from pyswarm.rules.tasks.states import running
from pyswarm.rules.tasks.up_to_date import same_work
from pyswarm.specs import ServiceSpec
lazy from pyswarm.client import Client

_TIMEOUT = 5.0


async def replaced_bind_warnings(client: Client, deployed: Sequence[ServiceSpec]) -> list[str]:
    """Ask the nodes about the tasks that a deploy leaves running. Those that do not answer are skipped."""
    replaced = {spec.name: set[str]() for spec in deployed if file_binds(spec.task.container.mounts)}
    if not replaced:
        return []
    semaphore = asyncio.Semaphore(AT_ONCE)

    async def ask(task: Task) -> None:
        with suppress(PyswarmError):
            async with semaphore:
                paths = await node_client.ask(client, ReplacedBinds(task=task.id), node=task.node_id)
            replaced[task.service_name].update(paths)

    with suppress(PyswarmError, TimeoutError):
        services = await client.services([("name", name) for name in replaced])
        specs = {service.id: service.spec for service in services if service.spec.name in replaced}
        tasks = await client.tasks([("service", id) for id in specs])
        async with asyncio.timeout(_TIMEOUT), asyncio.TaskGroup() as group:
            for task in filter(running, tasks):
                if task.service_id in specs and same_work(task, specs[task.service_id]):
                    group.create_task(ask(task))
    return [
        f"service {name} still has the old {path}, which was replaced or removed after its containers started: "
        f"run `pyswarm service update --force {name}`"
        for name, paths in replaced.items()
        for path in sorted(paths)
    ]
