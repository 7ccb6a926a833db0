"""Finds where a database's files are and how they can be replaced. Nothing is changed."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace

from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.objects import Service, Task, Volume
from pyswarm.objects.anonymous_volumes import SLOT, clean_path, is_anonymous, is_within
from pyswarm.operations.databases.tools import (
    POLL_INTERVAL,
    Database,
    ToolFailed,
    describe_server,
    find_database,
)
from pyswarm.operations.databases.upgrade.writers import find_writers
from pyswarm.operations.volumes.replacing import wait_for_replacements
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.data import engines
from pyswarm.rules.databases.database_remedies import can_pause, has_one_set_of_data
from pyswarm.rules.databases.dumps import mysql
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.loading import check_fit, check_image, expect_server
from pyswarm.rules.databases.dumps.recognition import Dump
from pyswarm.rules.databases.server_commands import names_replica_set
from pyswarm.rules.tasks.states import age_order
from pyswarm.specs import Mount
lazy from pyswarm.client import Client

START_WAIT = 120.0
"""Seconds after a task's start for which a load waits until the server answers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """A database whose files are to be replaced."""

    database: Database
    mount: Mount
    """The mount with its files. An anonymous volume has its name here."""
    volume: Volume | None
    """That mount's volume, if the leader can swap its data. Otherwise, as in a bind mount, the files are copied."""
    node_id: str
    users: Sequence[Service]
    """The services that use the database, and so start again with it."""

    @property
    def directory(self) -> str:
        """Return the files' path in the container."""
        return clean_path(f"{self.mount.target}/{self.database.files.path}")


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadPlan:
    target: Target
    server: DumpHeader | None
    """None if the server does not run, or refuses the credentials in its variables."""
    warnings: Sequence[str]
    revokes_passwords: bool = False
    """Whether the accounts that only the dump has lose their passwords."""


async def find_target(client: Client, name: str) -> Target:
    """Raise Invalid unless the service has one set of data, in one mount, that outlasts its tasks."""
    await wait_for_replacements(client, await client.get(Service, name))
    database = await find_database(client, name)
    service, spec = database.service, database.service.spec
    if not has_one_set_of_data(spec) or service.replicas > 1:
        raise Invalid(
            f"cannot load into {spec.name}: it needs to be a service with one replica and one set of data"
        )
    # A task that still runs the previous image says nothing about the server that will get the dump.
    current = [task for task in database.tasks if task.spec.container.image == spec.task.container.image]
    database = replace(database, tasks=current)
    mount = await _find_mount(client, database)
    volume = await client.get(Volume, mount.source) if mount.type == "volume" else None
    tasks = [task for task in await client.tasks([("service", service.id)]) if task.status.started_at]
    newest: Task | None = max(tasks, key=age_order, default=None)
    node_id = (volume and volume.node_id) or (newest and newest.node_id)
    if not node_id:
        raise Invalid(f"cannot load into {spec.name}: it has to run once, so that its node is known")
    target = Target(
        database=database,
        mount=mount,
        volume=volume if volume and _can_swap(service, volume) else None,
        node_id=node_id,
        users=await find_writers(client, service),
    )
    _require_one_place(target)
    return target


async def _find_mount(client: Client, database: Database) -> Mount:
    path = database.content.target
    for mount in database.service.spec.task.container.mounts:
        if clean_path(mount.target) == path and not is_anonymous(mount):
            return replace(mount, source=mount.source.replace(SLOT, "1"))
    try:
        return Mount(source=(await client.get(Volume, f"{database.name}:{path}")).spec.name, target=path)
    except NotFound:
        raise Invalid(
            f"cannot load into {database.name}: each of its tasks gets a new, empty {path}. Mount a named volume there"
        ) from None


def _can_swap(service: Service, volume: Volume) -> bool:
    if not can_pause(service.spec) or service.spec.stopped or not service.replicas:
        return False
    return bool(volume.node_id) and not (volume.spec.per_node or volume.spec.driver.options)


def _require_one_place(target: Target) -> None:
    """A part of the old database that stayed in another place would corrupt the new one."""
    name, container = target.database.name, target.database.service.spec.task.container
    if target.database.files.engine == engines.MONGODB.name and names_replica_set(container):
        raise Invalid(
            f"cannot load into {name}: new files would lack its replica set's configuration. Use `mongorestore` "
            "through `pyswarm exec -i`"
        )
    parts = [mount.target for mount in container.mounts if _is_data_within(mount, target)]
    parts += [
        entry.partition("=")[2] for entry in container.env if entry.startswith("POSTGRES_INITDB_WALDIR=")
    ]
    if parts := list(filter(None, parts)):
        raise Invalid(
            f"cannot load into {name}: {parts[0]} is mounted or stored apart from its other files. Use the engine's "
            "own client through `pyswarm exec -i`"
        )


def _is_data_within(mount: Mount, target: Target) -> bool:
    is_own = clean_path(mount.target) == clean_path(target.mount.target)
    return not is_own and is_within(mount.target, target.directory)


async def plan_load(client: Client, name: str, dump: Dump) -> LoadPlan:
    """Plan to replace a service's databases with a dump. Raises Invalid if that is known not to work."""
    target = await find_target(client, name)
    database, warnings = target.database, list[str]()
    check_image(target.directory, database.name)
    server = await _ask_server(client, database)
    # The files' version says nothing about an image that has failed to open them.
    check_fit(
        dump.header, server or expect_server(database.service.spec.task, database.files.engine), database.name
    )
    if mysql.has_random_root(database.service.spec.task.container.env):
        warnings.append(
            "root gets a new random password, which is not shown. To choose one, first set the root password's "
            "variable instead of the one for a random password"
        )
    elif server is None:
        warnings.append(
            f"{database.name} does not answer, so only the accounts in its variables keep their passwords"
        )
    return LoadPlan(target=target, server=server, warnings=warnings)


async def _ask_server(client: Client, database: Database) -> DumpHeader | None:
    """Describe the present server. A new one gets time to run its init scripts, which may create the app's account."""
    while database.tasks:
        task = database.tasks[0]
        try:
            return await describe_server(client, task, database.files.engine)
        except Conflict, NotFound:  # it has exited, as on files that it cannot open
            break
        except ToolFailed:
            if SystemClock().now() > task.status.started_at + START_WAIT:
                break
        await asyncio.sleep(POLL_INTERVAL)
    return None
