"""Carries out a load, and the return to the files that one has kept."""

from dataclasses import replace

from pyswarm.api.node_commands import SeedVolume
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Invalid
from pyswarm.objects import Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.operations.databases.directories import Directory, kept_prefix, replace_files
from pyswarm.operations.databases.idle_jobs import plain_mount
from pyswarm.operations.databases.load.planning import LoadPlan, Target
from pyswarm.operations.databases.load.reading import DumpReader
from pyswarm.operations.databases.load.server import Carried, make_files, read_carried
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.events import OnEvent
from pyswarm.operations.volumes.replacing import Fill, Replaced, ReplacementPlan, Scratch, replace_data
from pyswarm.remote import node_client
from pyswarm.specs import Mount
lazy from pyswarm.client import Client


async def load_database(
    client: Client, plan: LoadPlan, reader: DumpReader, on_event: OnEvent = ignore
) -> Replaced:
    """Replace all of a service's databases with a dump, and wait until it and its users serve.

    Until the new files are complete, a failure or a cancellation leaves the old ones as they are."""
    target, carried = plan.target, await read_carried(client, plan)

    async def fill(scratch: Scratch) -> None:
        [name] = scratch.names.values()
        await fill_with_dump(client, plan, carried, reader, name, on_event)

    if target.volume is None:
        return await load_files(client, target, fill, on_event)
    replacement = replace(_describe(target), was_serving=plan.server is not None)
    return await replace_data(client, replacement, fill, on_event)


async def fill_with_dump(
    client: Client, plan: LoadPlan, carried: Carried, reader: DumpReader, scratch_name: str, on_event: OnEvent
) -> None:
    """Make the new files in a scratch volume. It also gets what the target's volume has besides the database."""
    target = plan.target
    mount = Mount(source=scratch_name, target=target.mount.target)
    if target.volume:
        emptied = clean_path(f"{target.mount.volume_subpath}/{target.database.files.path}")
        seed = SeedVolume(name=scratch_name, source=target.volume.spec.name, emptied=(emptied,))
        await node_client.ask(client, seed, node=target.node_id)
        mount = plain_mount(target.mount, source=scratch_name)
    await make_files(client, plan, carried, reader, mount, on_event)


def _describe(target: Target) -> ReplacementPlan:
    return ReplacementPlan(
        subject=target.database.service,
        volumes=[target.mount.source],
        paused=target.users,
        cause="database load",
    )


async def check_kept(client: Client, target: Target, name: str) -> Volume:
    """Return the volume for `load_files`. Raises Invalid unless a load has copied the target's files to it."""
    volume = await client.get(Volume, name)
    if original := volume.spec.labels.get(KEPT_OF):
        raise Invalid(
            t"{name} is a restore point: run `pyswarm volume restore --snapshot {volume.id[:8]} {original}`"
        )
    if not volume.spec.name.startswith(kept_prefix(target.database.service)) or not volume.node_id:
        raise Invalid(f"volume {name} has no files that a load into {target.database.name} has kept")
    if volume.node_id != target.node_id:
        raise Invalid(
            f"volume {name} is not on the node of {target.database.name}: see `pyswarm volume move`"
        )
    return volume


async def load_files(
    client: Client, target: Target, source: Fill | Volume, on_event: OnEvent = ignore
) -> Replaced:
    """Put new files into a directory, or those that a load has copied out of it. The present ones are kept in turn."""
    service, path = target.database.service, target.database.files.path
    directory = Directory(service=service, mount=target.mount, path=path, node_id=target.node_id)
    replacement = replace(_describe(target), fills_first=True, was_serving=False)
    return await replace_files(client, directory, replacement, source, on_event)
