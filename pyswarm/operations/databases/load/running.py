"""Carries out a load, and the return to the files that one has kept."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyswarm.api.node_commands import SeedVolume
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Invalid, PyswarmError, reworded
from pyswarm.identity.workloads import RETURNS_AFTER_EVICTION
from pyswarm.objects import Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.operations.databases.load import copying
from pyswarm.operations.databases.load.events import Notice, OnEvent, Step
from pyswarm.operations.databases.load.planning import LoadPlan, Target
from pyswarm.operations.databases.load.reading import DumpReader
from pyswarm.operations.databases.load.server import Carried, make_files, read_carried
from pyswarm.operations.databases.upgrade.jobs import plain_mount
from pyswarm.operations.databases.upgrade.running import wait_until_serving
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.refilling import Refill, Replacement, wait_for_refills
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import within
from pyswarm.remote import node_client
from pyswarm.remote.wait import NotConverged
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import Mount

if TYPE_CHECKING:
    from pyswarm.client import Client

CLEANUP_TIMEOUT = 30.0


@dataclass(frozen=True, slots=True)
class Kept:
    """The data that a load has replaced."""

    volume: str
    return_command: str

    def __str__(self) -> str:
        return (
            f"The previous data is kept in volume {self.volume}. To return to it, run `{self.return_command}`"
        )


async def load_database(
    client: Client, plan: LoadPlan, reader: DumpReader, on_event: OnEvent = ignore
) -> Kept | None:
    """Replace all of a service's databases with a dump, and wait until it and its users serve.

    Until the new files are complete, a failure or a cancellation leaves the old ones as they are."""
    target, carried = plan.target, await read_carried(client, plan)
    if target.volume is None:
        kept = await _load_by_copy(client, plan, carried, reader, on_event)
    else:
        kept = await _load_by_swap(client, plan, target.volume, carried, reader, on_event)
    await _await_service(client, target, kept, on_event)
    return kept


async def _load_by_swap(
    client: Client, plan: LoadPlan, volume: Volume, carried: Carried, reader: DumpReader, on_event: OnEvent
) -> Kept | None:
    target = plan.target
    service = target.database.service

    async def fill(scratch: Mapping[str, str]) -> None:
        name = scratch[volume.spec.name]
        emptied = clean_path(f"{target.mount.volume_subpath}/{target.database.files.path}")
        seed = SeedVolume(name=name, source=volume.spec.name, emptied=(emptied,))
        await node_client.ask(client, seed, node=target.node_id)
        await make_files(client, plan, carried, reader, plain_mount(target.mount, source=name), on_event)
        on_event(Step.SWITCHING)

    replacement = Replacement(
        service=service, volumes=[volume], paused=target.users, change_spec=lambda spec: spec
    )
    refill = Refill(client, replacement)
    await refill.check_risks()
    on_event(Step.STOPPING)
    try:
        replaced = await refill.run(fill)
    except PyswarmError as error:
        if refill.is_committed:
            raise
        with suppress(PyswarmError):  # the cause matters more
            await wait_for_refills(client, service)
            if plan.server is not None:
                await wait_until_serving(client, service, target.users, ignore)
        raise _unchanged(error, target) from None
    except BaseException:
        on_event(Notice(refill.describe_interruption()))
        raise
    name = next((data.kept_in for data in replaced if data.kept_in), None)
    if not name:
        return None
    commands = [f"pyswarm volume copy {name} {display_name(volume)}"]
    if service.spec.task.restart.condition == "none" and not RETURNS_AFTER_EVICTION.holds(service.spec):
        commands.append(f"pyswarm service update --force {service.spec.name}")  # a copy leaves it stopped
    return Kept(name, " && ".join(commands))


async def _load_by_copy(
    client: Client, plan: LoadPlan, carried: Carried, reader: DumpReader, on_event: OnEvent
) -> Kept:
    target = plan.target
    name = f"{target.database.name}.new-{RandomIds().new_id()[:8]}"
    await copying.check_risks(client, target)
    await copying.create_volume(client, target, name)
    try:
        try:
            await make_files(
                client, plan, carried, reader, Mount(source=name, target=target.mount.target), on_event
            )
        except PyswarmError as error:
            raise _unchanged(error, target) from None
        on_event(Step.SWITCHING)
        return _kept_copy(target, await copying.copy_in(client, target, name, target.database.files.path))
    finally:
        with suppress(PyswarmError):
            await within(CLEANUP_TIMEOUT, copying.discard_volume(client, name))


async def check_kept(client: Client, target: Target, name: str) -> Volume:
    """Return the volume for `return_to`. Raises Invalid unless a load has copied the target's files to it."""
    volume = await client.get(Volume, name)
    if original := volume.spec.labels.get(KEPT_OF):
        raise Invalid(f"{name} has the data of a volume: run `pyswarm volume copy {name} {original}`")
    if not volume.spec.name.startswith(copying.kept_prefix(target)) or not volume.node_id:
        raise Invalid(f"volume {name} has no files that a load into {target.database.name} has kept")
    if volume.node_id != target.node_id:
        raise Invalid(
            f"volume {name} is not on the node of {target.database.name}: see `pyswarm volume move`"
        )
    return volume


async def return_to(client: Client, target: Target, volume: Volume, on_event: OnEvent = ignore) -> Kept:
    """Put back the files that a load has copied to a volume. The present ones are kept in turn."""
    await copying.check_risks(client, target)
    on_event(Step.SWITCHING)
    kept = _kept_copy(target, await copying.copy_in(client, target, volume.spec.name, copying.KEPT_DIRECTORY))
    await _await_service(client, target, kept, on_event)
    return kept


def _kept_copy(target: Target, name: str) -> Kept:
    return Kept(name, f"pyswarm database load {target.database.name} --from-volume {name}")


def _unchanged(error: PyswarmError, target: Target) -> PyswarmError:
    return reworded(error, f"{error}\nThe data of {target.database.name} is unchanged")


async def _await_service(client: Client, target: Target, kept: Kept | None, on_event: OnEvent) -> None:
    if not target.database.service.replicas:
        return
    on_event(Step.STARTING)
    try:
        await wait_until_serving(client, target.database.service, target.users, ignore)
    except NotConverged as error:
        raise NotConverged(f"{error}\nThe data was replaced. {kept or ''}".rstrip()) from None
