"""Carries out a database's upgrade, and the return to the data from before it."""

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial

from pyswarm.api.node_commands import SeedVolume
from pyswarm.docker import human
from pyswarm.docker.labels import KEPT_OF, KEPT_PATH, KEPT_SOURCE
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.objects import DatabaseUpgrade, Service, Volume
from pyswarm.objects.anonymous_volumes import is_within, mount_at
from pyswarm.operations.databases import directories
from pyswarm.operations.databases.directories import Directory, replace_files
from pyswarm.operations.databases.idle_jobs import OLD_DATA, plain_mount, start_job
from pyswarm.operations.databases.upgrade.containers import with_server_of
from pyswarm.operations.databases.upgrade.methods import RowCounts, Side
from pyswarm.operations.databases.upgrade.planning import PROBE_LIFETIME, UpgradePlan
from pyswarm.operations.databases.upgrade.writers import find_writers, require_one_replica
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import arrived, copies_of
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.operations.volumes.replacing import (
    Replaced,
    ReplacementPlan,
    Scratch,
    replace_data,
    wait_for_replacements,
)
from pyswarm.plumbing.concurrency import both
from pyswarm.remote import node_client
from pyswarm.rules.data.mounts import written_sources
from pyswarm.specs import Mount, ServiceSpec
lazy from pyswarm.client import Client

_SCRATCH = "/pyswarm/new"
_SHOWN_DIFFERENCES = 5


@dataclass(frozen=True, slots=True)
class Upgraded:
    rows: RowCounts
    """What both the old and the new server have counted."""
    replaced: Replaced


@dataclass(frozen=True, slots=True, kw_only=True)
class RevertPlan:
    service: Service
    upgrade: DatabaseUpgrade
    kept: Mapping[str, Volume]
    """The data from before the upgrade, by the name of its volume, or its own for a bind's files."""
    sizes: Mapping[str, int]
    """The bytes that a copy of that data takes."""
    paused: Sequence[Service]


async def upgrade_database(client: Client, plan: UpgradePlan, on_event: OnEvent = ignore) -> Upgraded:
    """Convert the data, switch the service to it and to the new image, and wait until the paused services serve.

    Until the switch, a failure or a cancellation leaves the old data in place, and the services start again."""
    change = plan.change
    replacement = ReplacementPlan(
        subject=change.service,
        volumes=[volume.spec.name for volume in plan.volumes],
        paused=plan.paused,
        cause="database upgrade",
        way_back=f"pyswarm database upgrade --revert {change.service.spec.name}",
        change_spec=partial(with_server_of, other=change.new.spec),
        upgraded_from=change.old.spec,
    )
    rows: dict[str, int] = {}

    async def fill(scratch: Scratch) -> None:
        on_event(StepBegun(Step.PREPARING))
        await _seed(client, plan, scratch.names)
        rows.update(await _convert(client, plan, scratch, on_event))

    if plan.directory:
        return Upgraded(rows, await replace_files(client, plan.directory, replacement, fill, on_event))
    return Upgraded(rows, await replace_data(client, replacement, fill, on_event))


async def _seed(client: Client, plan: UpgradePlan, scratch: Mapping[str, str]) -> None:
    for name, scratch_name in scratch.items():
        if plan.directory:
            files, is_emptied = plan.places[0].path, not plan.method.is_in_place
            await directories.seed(client, plan.directory, scratch_name, files, is_emptied=is_emptied)
            continue
        emptied = () if plan.method.is_in_place else tuple(p.path for p in plan.places if p.volume == name)
        seed = SeedVolume(name=scratch_name, source=name, emptied=emptied, size=plan.size)
        await node_client.ask(client, seed, node=plan.node.id)


async def _convert(client: Client, plan: UpgradePlan, volumes: Scratch, on_event: OnEvent) -> RowCounts:
    change, method, scratch = plan.change, plan.method, volumes.names
    if method.is_in_place:
        old_mounts, new_mounts = _on_scratch(change.old, scratch), _on_scratch(change.new, scratch)
    else:
        old_mounts, new_mounts = _on_originals(change.old, scratch), _beside_originals(plan, scratch)
    async with AsyncExitStack() as jobs:
        old, new = await both(
            jobs.enter_async_context(start_job(client, change.old.spec, old_mounts, role="old")),
            jobs.enter_async_context(start_job(client, change.new.spec, new_mounts, role="new")),
        )
        # Only a job that exists while the replacement is open is ended before the service may open its data again.
        await volumes.renew()
        before, after = await method.convert(change, old, new, on_event)
        # The switch goes on after a power cut, so the new files must be on the disk before it begins.
        await new.run('sync -f "$1" 2> /dev/null || sync', change.new.directory)
    require_equal_counts(before, after)
    return after


def _on_scratch(side: Side, scratch: Mapping[str, str]) -> list[Mount]:
    """Return the container's mounts with the scratch volumes in place of the originals. It can change nothing else."""
    return [
        plain_mount(mount, source=scratch[mount.source])
        if mount.source in scratch
        else replace(mount, read_only=mount.read_only or _may_hold_data(mount, side))
        for mount in side.mounts
    ]


def _may_hold_data(mount: Mount, side: Side) -> bool:
    """A mount around the data directory must stay writable, because a mount point may have to be made in it."""
    return mount.type in ("volume", "bind") and not is_within(side.directory, mount.target)


def _on_originals(side: Side, scratch: Mapping[str, str]) -> list[Mount]:
    """Return the container's own mounts. The scratch volumes are what admits it to them during the replacement."""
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


async def plan_revert(client: Client, name: str, on_event: OnEvent = ignore) -> RevertPlan:
    """Plan the return to the data and the image from before the service's last upgrade. Raises NotFound."""
    service = await client.get(Service, name)
    await wait_for_replacements(client, service, on_event)
    service = await client.get(Service, service.id)
    candidates = await client.volumes([("label", KEPT_OF)])
    if (upgrade := service.last_upgrade) is None:
        raise NotFound(_describe_missing_upgrade(service, candidates))
    if not (upgrade.kept_in and service.spec.stopped):  # an interrupted copy into a bind leaves it stopped
        require_one_replica(service)
    if upgrade.kept_in:
        kept = {upgrade.kept_in: await client.get(Volume, upgrade.kept_in)}
    else:
        kept = _select_kept(upgrade, candidates)
    on_event(StepBegun(Step.CHECKING))
    await _fetch_image(client, with_server_of(service.spec, upgrade.previous), next(iter(kept)))
    copies = await copies_of(client, [volume.spec.name for volume in kept.values()])
    sizes = {copy.volume: copy.size or 0 for copy in copies}
    return RevertPlan(
        service=service,
        upgrade=upgrade,
        kept=kept,
        sizes={name: sizes.get(volume.spec.name, 0) for name, volume in kept.items()},
        paused=await find_writers(client, service),
    )


def _select_kept(upgrade: DatabaseUpgrade, candidates: Sequence[Volume]) -> dict[str, Volume]:
    kept = {v.spec.labels[KEPT_OF]: v for v in candidates if v.kept_at == upgrade.kept_at}
    if missing := ", ".join(name for name in upgrade.volumes if name not in kept):
        raise NotFound(
            t"the data that {missing} had before the upgrade has been removed: `pyswarm volume backups "
            t"{upgrade.volumes[0]}` lists any backups of it"
        )
    return {name: kept[name] for name in upgrade.volumes}


def _describe_missing_upgrade(service: Service, kept: Sequence[Volume]) -> str:
    """The record of an upgrade ends with its service, as after `compose down`, but the old data stays."""
    problem, mounted = f"service {service.spec.name} has no upgrade to revert", written_sources(service.spec)
    originals = sorted(mounted.intersection(volume.spec.labels[KEPT_OF] for volume in kept))
    if not originals:
        return problem
    return (
        f"{problem}. To return to older data by hand, choose it from `pyswarm volume backups {originals[0]}`, run "
        f"`pyswarm volume restore --detach --snapshot ID {originals[0]}`, and deploy the image and mount of that time"
    )


async def _fetch_image(client: Client, spec: ServiceSpec, volume: str) -> None:
    """Run the image once on the volume's node, which may have pruned it. Raises NotConverged."""
    mount = Mount(source=volume, target=OLD_DATA, read_only=True, volume_no_copy=True)
    async with start_job(client, spec, [mount], role="check", lifetime=PROBE_LIFETIME):
        pass


async def revert_upgrade(client: Client, plan: RevertPlan, on_event: OnEvent = ignore) -> Replaced:
    """Switch the service to a copy of its old data and to its old image. The upgraded data is kept in turn."""
    replacement = ReplacementPlan(
        subject=plan.service,
        volumes=plan.upgrade.volumes,
        paused=plan.paused,
        cause="database upgrade --revert",
        change_spec=partial(with_server_of, other=plan.upgrade.previous),
        is_revert=True,
    )
    if plan.upgrade.kept_in:
        files = plan.kept[plan.upgrade.kept_in]
        return await replace_files(client, _find_origin(plan.service, files), replacement, files, on_event)
    node_id = (await client.get(Volume, plan.upgrade.volumes[0])).node_id
    for kept in plan.kept.values():
        if kept.node_id != node_id:  # the database has moved since
            on_event(StepBegun(Step.PREPARING))
            await arrived(client, await client.move(kept, node_id))

    async def fill(scratch: Scratch) -> None:
        on_event(StepBegun(Step.COPYING))
        for name, scratch_name in scratch.names.items():
            seed = SeedVolume(name=scratch_name, source=plan.kept[name].spec.name, size=plan.sizes[name])
            await node_client.ask(client, seed, node=node_id)

    return await replace_data(client, replacement, fill, on_event)


def _find_origin(service: Service, kept: Volume) -> Directory:
    """Return the directory from which the files in a kept volume are. Raises Invalid if it is no longer mounted."""
    source, path = (kept.spec.labels.get(label, "") for label in (KEPT_SOURCE, KEPT_PATH))
    for mount in service.spec.task.container.mounts:
        if mount.source == source and not mount.read_only:
            return Directory(service=service, mount=mount, path=path, node_id=kept.node_id)
    raise Invalid(f"service {service.spec.name} no longer mounts {source}, from which its old files are")
