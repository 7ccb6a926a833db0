"""Streams a dump of a service's database: a new one, or one from a backup."""

from collections.abc import AsyncGenerator, Callable

from pyswarm.api.node_commands import Backup, DumpDatabase, Dumped, ExtractBackup
from pyswarm.errors import NotFound
from pyswarm.objects import Service, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.operations.databases.tools import Database
from pyswarm.remote import node_client
from pyswarm.rules.volumes.backup_rules import backup_settings
lazy from pyswarm.client import Client


def _request(database: Database, *, app_only: bool) -> tuple[DumpDatabase, str]:
    task = database.running_task()
    return DumpDatabase(task=task.id, engine=database.files.engine, app_only=app_only), task.node_id


async def dump_database(
    client: Client, database: Database, write: Callable[[bytes], object], *, app_only: bool = False
) -> Dumped:
    """Pass a dump of all databases and roles to `write`. The leader records its time in `Service.dumped_at`.

    After an error, what was written lacks the trailer, so that it cannot be loaded."""
    request, node = _request(database, app_only=app_only)
    return await node_client.ask_streaming(client, request, write, node=node)


def stream_dump(client: Client, database: Database) -> AsyncGenerator[bytes]:
    """Yield the chunks that `dump_database` writes, as far as the service's `dump` asks. The caller must close it."""
    request, node = _request(database, app_only=database.service.spec.dump_app_only)
    return node_client.pieces(client, request, node=node)


async def extract_dump(client: Client, name: str, backup: str, write: Callable[[bytes], object]) -> Backup:
    """Pass the dump in a backup of a service's volumes to `write`, and return that backup. The service need not run.

    `backup` is an id, or the text of a `BackupReference`. Raises NotFound."""
    service = await client.get(Service, name)
    tasks = await client.tasks([("service", service.id)])
    names = {mount.source for mount in service.spec.task.container.mounts}
    names.update(volume_name(task, mount) for task in tasks for mount in mounts_of(task))
    settings = (await client.cluster()).spec
    errors: list[NotFound] = []
    for volume in sorted(await client.volumes(), key=lambda volume: volume.spec.name):
        if volume.spec.name in names and backup_settings(volume, settings):
            request = ExtractBackup(name=volume.spec.name, path=service.spec.name, snapshot=backup, dump=True)
            try:
                return (await node_client.ask_streaming(client, request, write))["backup"]
            except NotFound as error:
                errors.append(error)
    cause = "; ".join(map(str, errors)) or f"no volume of {service.spec.name} is backed up"
    remedy = "" if service.spec.dump else ". Set `x-pyswarm: {dump: true}` on the service"
    raise NotFound(cause + remedy)
