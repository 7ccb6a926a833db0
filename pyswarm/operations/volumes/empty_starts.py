"""Lets the tasks of a service start without a disk that they wait for."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from pyswarm.api.node_commands import VolumeCopies, WaiveDisk
from pyswarm.errors import Conflict
from pyswarm.objects import Reason, Service
from pyswarm.plumbing.concurrency import within
from pyswarm.remote import node_client
from pyswarm.remote.changes import changes
from pyswarm.rules.tasks.states import awaited_disk
from pyswarm.rules.volumes.generations import has_data
from pyswarm.status.codes import DiskProblem
from pyswarm.status.risks import RiskCode
lazy from pyswarm.client import Client

TIMEOUT = 30.0
"""Seconds for which the tasks may go on reporting a wait that has been lifted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskWait:
    """A disk for which tasks wait on one node."""

    node_id: str
    hostname: str
    disk: str
    """Its mount point."""
    paths: tuple[str, ...]
    volumes: tuple[str, ...]
    """The names of the volumes whose own directories are among the `paths`."""


async def plan_empty_start(client: Client, service: Service) -> Sequence[DiskWait]:
    """Return the disks that the service would do without. Raises Conflict if it waits for none that can be given up."""
    waiting = await _list_waiting(client, service)
    if not waiting:
        name = service.spec.name
        raise Conflict(t"service {name} does not wait for a disk: `pyswarm why {name}` shows its state")
    hostnames = {node.id: node.hostname_or_id for node in await client.nodes()}
    waits: list[DiskWait] = []
    for node_id, cause in waiting:
        hostname = hostnames.get(node_id, node_id)
        if cause.argument("problem") == DiskProblem.HUNG:
            raise Conflict(
                f"the file system of {cause.argument('source')} hangs on {hostname}: unmount it first"
            )
        paths, volumes = tuple(json.loads(cause.argument("paths"))), tuple(cause.argument("volumes").split())
        waits.append(
            DiskWait(
                node_id=node_id, hostname=hostname, disk=cause.argument("disk"), paths=paths, volumes=volumes
            )
        )
    return list(dict.fromkeys(waits))


async def start_empty(client: Client, service: Service, waits: Sequence[DiskWait]) -> None:
    """Give up the disks, and return once no task waits for them. It deletes nothing, and can be repeated."""
    for wait in waits:
        # The node checks the user's role, so it is asked before any volume changes.
        await node_client.ask(client, WaiveDisk(disk=wait.disk), node=wait.node_id)
        await _give_up_volumes(client, wait)
        await node_client.ask(client, WaiveDisk(disk=wait.disk, paths=wait.paths), node=wait.node_id)
    if not await within(TIMEOUT, _until_lifted(client, service, waits)):
        name = service.spec.name
        raise Conflict(t"service {name} still waits for its disk: `pyswarm why {name}` shows its state")


async def _give_up_volumes(client: Client, wait: DiskWait) -> None:
    """Begin a new generation of each volume whose data is on the disk. The node would otherwise refuse to create it."""
    if not wait.volumes:
        return
    rows = await node_client.ask(client, VolumeCopies(names=wait.volumes, sizes=False), node=wait.node_id)
    missing = set(wait.volumes) - {row["Name"] for row in rows}
    for volume in await client.volumes():
        if volume.spec.name in missing and volume.node_id == wait.node_id and has_data(volume):
            await client.accepting(RiskCode.VOLUME_STARTS_EMPTY).bind(volume, wait.node_id)


async def _until_lifted(client: Client, service: Service, waits: Sequence[DiskWait]) -> None:
    lifted = {(wait.node_id, wait.disk) for wait in waits}
    async for waiting in changes(client, partial(_list_waiting, client, service), ("service", service.id)):
        if lifted.isdisjoint((node_id, cause.argument("disk")) for node_id, cause in waiting):
            return


async def _list_waiting(client: Client, service: Service) -> list[tuple[str, Reason]]:
    """Return the node and the reason of each task that waits for a disk."""
    tasks = await client.tasks([("service", service.id)])
    # A replacement in its preflight check has no node yet.
    checking_nodes = {task.preflight_for: task.node_id for task in tasks}
    return [
        (task.node_id or checking_nodes.get(task.id, ""), cause)
        for task in tasks
        if (cause := awaited_disk(task)) and (task.node_id or task.id in checking_nodes)
    ]
