"""Carries out a database's upgrade, and the return to the data from before it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from pyswarm.api.node_commands import SeedVolume
from pyswarm.docker import human
from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Conflict, NotFound, PyswarmError, reworded
from pyswarm.objects import DatabaseUpgrade, Service, Volume
from pyswarm.objects.anonymous_volumes import is_within, mount_at
from pyswarm.operations.databases.upgrade.containers import with_server_of
from pyswarm.operations.databases.upgrade.events import Notice, OnEvent, Step, StepBegun
from pyswarm.operations.databases.upgrade.jobs import OLD_DATA, plain_mount, start_job
from pyswarm.operations.databases.upgrade.methods import RowCounts, Side
from pyswarm.operations.databases.upgrade.planning import PROBE_LIFETIME, UpgradePlan
from pyswarm.operations.databases.upgrade.writers import find_writers, require_one_replica
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import ReplacedData, arrived, copies_of
from pyswarm.operations.volumes.refilling import Refill, Replacement, wait_for_refills
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import both
from pyswarm.remote import node_client
from pyswarm.remote.wait import NotConverged, Wait, converged
from pyswarm.rules.data.mounts import written_sources
from pyswarm.rules.services.convergence.progress import Progress
from pyswarm.specs import Mount, ServiceSpec

if TYPE_CHECKING:
    from pyswarm.client import Client

_SCRATCH = "/pyswarm/new"
_SHOWN_DIFFERENCES = 5


@dataclass(frozen=True, slots=True)
class Upgraded:
    rows: RowCounts
    """What both the old and the new server have counted."""
    replaced: Sequence[ReplacedData]


@dataclass(frozen=True, slots=True, kw_only=True)
class RevertPlan:
    service: Service
    upgrade: DatabaseUpgrade
    volumes: Sequence[Volume]
    kept: Mapping[str, Volume]
    """The data from before the upgrade, by the name of its volume."""
    sizes: Mapping[str, int]
    """The bytes that a copy of that data takes."""
    paused: Sequence[Service]


async def upgrade_database(client: Client, plan: UpgradePlan, on_event: OnEvent = ignore) -> Upgraded:
    """Convert the data, switch the service to it and to the new image, and wait until the paused services serve.

    Until the switch, a failure or a cancellation leaves the old data in place, and the services start again."""
    change = plan.change
    replacement = Replacement(
        service=change.service,
        volumes=plan.volumes,
        paused=plan.paused,
        change_spec=partial(with_server_of, other=change.new.spec),
        upgraded_from=change.old.spec,
    )
    refill, rows = Refill(client, replacement), dict[str, int]()

    async def fill(scratch: Mapping[str, str]) -> None:
        rows.update(await _convert(client, plan, refill, scratch, on_event))

    replaced = await _replace_data(client, refill, replacement, fill, on_event)
    try:
        await wait_until_serving(client, change.service, plan.paused, on_event)
    except NotConverged as error:
        name = change.service.spec.name
        raise NotConverged(
            f"{error}\nThe data was upgraded. To return to the old data, run `pyswarm database upgrade --revert {name}`"
        ) from None
    return Upgraded(rows, replaced)


async def _convert(
    client: Client, plan: UpgradePlan, refill: Refill, scratch: Mapping[str, str], on_event: OnEvent
) -> RowCounts:
    on_event(StepBegun(Step.PREPARING))
    change, method = plan.change, plan.method
    for name, scratch_name in scratch.items():
        emptied = () if method.is_in_place else tuple(p.path for p in plan.places if p.volume == name)
        seed = SeedVolume(name=scratch_name, source=name, emptied=emptied, size=plan.size)
        await node_client.ask(client, seed, node=plan.node.id)

    if method.is_in_place:
        old_mounts, new_mounts = _on_scratch(change.old, scratch), _on_scratch(change.new, scratch)
    else:
        old_mounts, new_mounts = _on_originals(change.old, scratch), _beside_originals(plan, scratch)
    async with AsyncExitStack() as jobs:
        old, new = await both(
            jobs.enter_async_context(start_job(client, change.old.spec, old_mounts, role="old")),
            jobs.enter_async_context(start_job(client, change.new.spec, new_mounts, role="new")),
        )
        # Only a job that exists while the refill is open is ended before the service may open its data again.
        await refill.renew()
        before, after = await method.convert(change, old, new, on_event)
        # The switch goes on after a power cut, so the new files must be on the disk before it begins.
        await new.run('sync -f "$1" 2> /dev/null || sync', change.new.directory)
    require_equal_counts(before, after)
    return after


def _on_scratch(side: Side, scratch: Mapping[str, str]) -> list[Mount]:
    """Return the container's mounts with the scratch volumes in place of the originals. It can change nothing else."""
    return [
        plain_mount(mount, source=scratch[mount.source])
        if mount.type == "volume" and mount.source in scratch
        else replace(mount, read_only=mount.read_only or _may_hold_data(mount, side))
        for mount in side.mounts
    ]


def _may_hold_data(mount: Mount, side: Side) -> bool:
    """A mount around the data directory must stay writable, because a mount point may have to be made in it."""
    return mount.type in ("volume", "bind") and not is_within(side.directory, mount.target)


def _on_originals(side: Side, scratch: Mapping[str, str]) -> list[Mount]:
    """Return the container's own mounts. The scratch volumes are what admits it to them during the refill."""
    passes = (
        Mount(source=name, target=f"{_SCRATCH}/{index}", read_only=True, volume_no_copy=True)
        for index, name in enumerate(scratch.values())
    )
    return [*side.mounts, *passes]


def _beside_originals(plan: UpgradePlan, scratch: Mapping[str, str]) -> list[Mount]:
    """Return the mounts for a server that starts in an empty directory, and reads the old files."""
    old, new = plan.change.old, plan.change.new
    original, target = mount_at(old.mounts, old.directory), mount_at(new.mounts, new.directory)
    assert original is not None and target is not None, "the plan has found their volume"
    # Files that are mounted into the directory would keep it from being empty.
    mounts = [m for m in new.mounts if m == target or not is_within(m.target, new.directory)]
    return [
        *_on_scratch(replace(new, mounts=mounts), scratch),
        plain_mount(original, target=OLD_DATA, read_only=True),
    ]


def require_equal_counts(before: RowCounts, after: RowCounts) -> None:
    differences = [
        f"{table} had {before.get(table, 'no')} rows and has {after.get(table, 'none')}"
        for table in sorted({*before, *after})
        if before.get(table) != after.get(table)
    ]
    if differences:
        raise Conflict(
            f"the new data differs from the old: {human.list_first(differences, _SHOWN_DIFFERENCES)}"
        )


async def _replace_data(
    client: Client,
    refill: Refill,
    replacement: Replacement,
    fill: Callable[[Mapping[str, str]], Awaitable[None]],
    on_event: OnEvent,
) -> list[ReplacedData]:
    """Run the refill. If it fails before the switch, the error says whether the services run again."""
    service = replacement.service

    async def fill_and_report(scratch: Mapping[str, str]) -> None:
        await fill(scratch)
        on_event(StepBegun(Step.SWITCHING))

    await refill.check_risks()
    on_event(StepBegun(Step.STOPPING))
    try:
        return await refill.run(fill_and_report)
    except PyswarmError as error:
        if refill.is_committed:
            raise
        outcome = await _await_resumption(client, replacement, on_event)
        raise reworded(error, f"{error}\nThe data of {service.spec.name} is unchanged, {outcome}") from None
    except BaseException:
        on_event(Notice(refill.describe_interruption()))
        raise


async def _await_resumption(client: Client, replacement: Replacement, on_event: OnEvent) -> str:
    on_event(StepBegun(Step.RESUMING))
    with suppress(PyswarmError):
        node_ids = {node.id for node in await node_client.ready(client)}
        if replacement.volumes[0].node_id in node_ids:
            await wait_for_refills(client, replacement.service)
            await wait_until_serving(client, replacement.service, replacement.paused)
            return "and its services run again"
    return "but its services do not run yet: see `pyswarm status`"


class _Unseen:
    def show(self, found: Sequence[Progress], waiting: float) -> None:
        pass

    def finish(self, found: Sequence[Progress]) -> None:
        pass


async def wait_until_serving(
    client: Client, database: Service, paused: Sequence[Service], on_event: OnEvent = ignore
) -> None:
    """Wait for the database and its paused services. Raises NotConverged."""
    on_event(StepBegun(Step.STARTING))
    ids = [service.id for service in (database, *paused) if not service.spec.cron]
    await converged(client, Wait(services=ids), SystemClock(), _Unseen())


async def plan_revert(client: Client, name: str, on_event: OnEvent = ignore) -> RevertPlan:
    """Plan the return to the data and the image from before the service's last upgrade. Raises NotFound."""
    service = await client.get(Service, name)
    await wait_for_refills(client, service, lambda: on_event(StepBegun(Step.AWAITING_EARLIER)))
    service = await client.get(Service, service.id)
    candidates = await client.volumes([("label", KEPT_OF)])
    if (upgrade := service.last_upgrade) is None:
        raise NotFound(_describe_missing_upgrade(service, candidates))
    require_one_replica(service)
    kept = {v.spec.labels[KEPT_OF]: v for v in candidates if v.kept_moment == upgrade.kept_moment}
    if missing := ", ".join(name for name in upgrade.volumes if name not in kept):
        raise NotFound(
            f"the data that {missing} had before the upgrade has been removed: `pyswarm volume backups "
            f"{upgrade.volumes[0]}` lists any backups of it"
        )
    on_event(StepBegun(Step.CHECKING))
    await _fetch_image(client, with_server_of(service.spec, upgrade.previous), upgrade.volumes[0])
    copies = await copies_of(client, [kept[name].spec.name for name in upgrade.volumes])
    sizes = {copy.volume: copy.size or 0 for copy in copies}
    return RevertPlan(
        service=service,
        upgrade=upgrade,
        volumes=[await client.get(Volume, name) for name in upgrade.volumes],
        kept={name: kept[name] for name in upgrade.volumes},
        sizes={name: sizes.get(kept[name].spec.name, 0) for name in upgrade.volumes},
        paused=await find_writers(client, service),
    )


def _describe_missing_upgrade(service: Service, kept: Sequence[Volume]) -> str:
    """The record of an upgrade ends with its service, as after `compose down`, but the old data stays."""
    problem, mounted = f"service {service.spec.name} has no upgrade to revert", written_sources(service.spec)
    originals = sorted(mounted.intersection(volume.spec.labels[KEPT_OF] for volume in kept))
    if not originals:
        return problem
    return (
        f"{problem}. To return to older data by hand, run the `volume copy` that `pyswarm why {originals[0]}` shows "
        "for it, with --detach, and then deploy the image and the mount of that time"
    )


async def _fetch_image(client: Client, spec: ServiceSpec, volume: str) -> None:
    """Run the image once on the volume's node, which may have pruned it. Raises NotConverged."""
    mount = Mount(source=volume, target=OLD_DATA, read_only=True, volume_no_copy=True)
    async with start_job(client, spec, [mount], role="check", lifetime=PROBE_LIFETIME):
        pass


async def revert_upgrade(client: Client, plan: RevertPlan, on_event: OnEvent = ignore) -> list[ReplacedData]:
    """Switch the service to a copy of its old data and to its old image. Returns where the upgraded data is kept."""
    node_id = plan.volumes[0].node_id
    for kept in plan.kept.values():
        if kept.node_id != node_id:  # the database has moved since
            on_event(StepBegun(Step.PREPARING))
            await arrived(client, await client.move(kept, node_id))

    async def fill(scratch: Mapping[str, str]) -> None:
        on_event(StepBegun(Step.COPYING))
        for name, scratch_name in scratch.items():
            seed = SeedVolume(name=scratch_name, source=plan.kept[name].spec.name, size=plan.sizes[name])
            await node_client.ask(client, seed, node=node_id)

    replacement = Replacement(
        service=plan.service,
        volumes=plan.volumes,
        paused=plan.paused,
        change_spec=partial(with_server_of, other=plan.upgrade.previous),
        is_revert=True,
    )
    replaced = await _replace_data(client, Refill(client, replacement), replacement, fill, on_event)
    await wait_until_serving(client, plan.service, plan.paused, on_event)
    return replaced
