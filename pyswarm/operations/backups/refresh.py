"""Gives a stack a copy of another's data: `plan_refresh` says how, and `refresh_stack` does that.

A database server's files have its accounts, so it is dumped and loaded. All other volumes are copied as they are."""

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, replace

from pyswarm.api import (
    CopiedDatabase,
    CopyVolumesRequest,
    PlanRefreshRequest,
    RefreshedVolume,
    RefreshPlan,
    RestoredVolume,
)
from pyswarm.api.node_commands import MeasureRoomForCopy
from pyswarm.docker import human
from pyswarm.errors import Invalid, NoSpace, PyswarmError
from pyswarm.host.full_disk import COPY_REMEDY
from pyswarm.identity.stack_names import stack_filter
from pyswarm.objects import Reason, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.objects.volumes import is_directory_data
from pyswarm.operations.backups.stack_restore import Filling
from pyswarm.operations.databases.dump import stream_dump
from pyswarm.operations.databases.jobs import describe_job, on_node, running_job
from pyswarm.operations.databases.load.planning import LoadPlan, plan_load
from pyswarm.operations.databases.load.reading import open_dump
from pyswarm.operations.databases.load.running import fill_with_dump
from pyswarm.operations.databases.load.server import await_server, read_carried
from pyswarm.operations.databases.servers import describe_container
from pyswarm.operations.databases.tools import Database, find_database
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.operations.volumes.loans import borrow_volume
from pyswarm.operations.volumes.replacing import (
    Replaced,
    ReplacementPlan,
    Scratch,
    accept_risks,
    list_risks,
    replace_data,
    wait_for_replacements,
)
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote import node_client
from pyswarm.rules.data.mounts import is_written
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.recognition import Dump
from pyswarm.specs import Mount, ServiceSpec
lazy from pyswarm.client import Client

ROOM_PERIOD = 1.0


@dataclass(frozen=True, slots=True)
class Refresh:
    plan: RefreshPlan
    loads: Mapping[str, LoadPlan]
    """By the name of each volume that has a `database`."""

    @property
    def warnings(self) -> list[str]:
        return [*self.plan.warnings, *(text for load in self.loads.values() for text in load.warnings)]


async def plan_refresh(client: Client, request: PlanRefreshRequest, on_event: OnEvent = ignore) -> Refresh:
    """Match the stacks' volumes, and choose the data. Changes nothing. Raises Invalid if it is known not to work."""
    await wait_for_replacements(client, request.stack, on_event)
    plan = await client.plan_refresh(request)
    if (request.only or request.excluded) and not plan.is_selective:
        raise Invalid("a leader of 0.10.0 would copy every volume: finish the cluster's upgrade first")
    return Refresh(
        plan, {v.name: await _plan_load(client, v, v.database) for v in plan.volumes if v.database}
    )


async def _plan_load(client: Client, volume: RefreshedVolume, database: CopiedDatabase) -> LoadPlan:
    if volume.is_live:
        (await find_database(client, database.source_service)).running_task()
    assert database.content and database.content.database, "the leader has found a database"
    header = DumpHeader(engine=database.content.database.engine)
    load = await plan_load(client, database.service, Dump(header=header, format="cluster"))
    if load.target.mount.type == "bind" and is_directory_data(volume.name):
        directory = await client.get(Volume, volume.name)
        subpath = clean_path(load.target.mount.source).removeprefix(directory.node_path).lstrip("/")
        mount = Mount(source=volume.name, target=load.target.mount.target, volume_subpath=subpath)
        load = replace(load, target=replace(load.target, mount=mount, volume=directory))
    if load.target.volume is None or load.target.volume.spec.name != volume.name:
        raise Invalid(
            f"cannot load into {database.service}: it needs to be running, with its database in {volume.title}"
        )
    return replace(load, revokes_passwords=True)


async def find_refresh_risks(client: Client, refresh: Refresh) -> Sequence[Reason]:
    """Return the risks that `refresh_stack` has the client's user accept."""
    return await list_risks(client, await _describe_replacement(client, refresh))


async def refresh_stack(client: Client, refresh: Refresh, on_event: OnEvent = ignore) -> Replaced:
    """Copy the data while both stacks run, switch to it, and wait until the stack has migrated it and serves.

    Raises Unconfirmed for a risk that the client does not accept. See `replace_data` for what a failure leaves."""
    replacement = await _describe_replacement(client, refresh)
    accept_risks(client, await list_risks(client, replacement))
    return await replace_data(client, replacement, _Copying(client, refresh, on_event).run, on_event)


async def _describe_replacement(client: Client, refresh: Refresh) -> ReplacementPlan:
    plan = refresh.plan
    # A database stops as the writer of its volume, after the services that use it.
    first = set(plan.stopped) - {load.target.database.name for load in refresh.loads.values()}
    return ReplacementPlan(
        subject=plan.stack,
        volumes=[volume.name for volume in plan.volumes],
        paused=[s for s in await client.services([stack_filter(plan.stack)]) if s.spec.name in first],
        cause="stack restore --from",
        fills_first=True,
        basis=plan.basis,
        source_stack=plan.source,
    )


@dataclass(frozen=True, slots=True)
class _Copying:
    client: Client
    refresh: Refresh
    on_event: OnEvent

    async def run(self, scratch: Scratch) -> None:
        """Fill the scratch volumes, and give up before they take the room that other stacks need."""
        await self._require_room(scratch)
        async with run_concurrently(self._fill(scratch), self._watch_room(scratch)) as works:
            await until_first(*works)
            filling, watching = works
            (watching if watching.done() else filling).result()
        await self._require_room(scratch)

    async def _watch_room(self, scratch: Scratch) -> None:
        while True:
            await asyncio.sleep(ROOM_PERIOD)
            await self._require_room(scratch)

    async def _require_room(self, scratch: Scratch) -> None:
        for node_id, name in {node_id: name for name, node_id in scratch.node_ids.items()}.items():
            try:
                room = await node_client.ask(self.client, MeasureRoomForCopy(name=name), node=node_id)
            except PyswarmError:
                continue  # the plan has warned of an old node, and the copy itself notices a lost one
            if room < 0:
                raise NoSpace(f"the copy no longer fits on the node of {name}: {COPY_REMEDY}")

    async def _fill(self, scratch: Scratch) -> None:
        """The files come last, so that they have all that the databases refer to."""
        volumes = self.refresh.plan.volumes
        for volume in volumes:
            if volume.database:
                await self._load(volume, volume.database, scratch.names[volume.name])
        files = [volume for volume in volumes if not volume.database]
        names = {volume.source.name: scratch.names[volume.name] for volume in files}
        node_ids = {volume.source.name: scratch.node_ids[volume.name] for volume in files}
        await self._fetch(
            [volume.source for volume in files], replace(scratch, names=names, node_ids=node_ids)
        )

    async def _fetch(self, sources: Sequence[RestoredVolume], scratch: Scratch) -> None:
        """Put the sources' files into `scratch`, whose keys are their names."""
        past = self.refresh.plan.past
        if past and (saved := tuple(source for source in sources if source.snapshot)):
            await Filling(self.client, replace(past, volumes=saved), self.on_event).run(scratch)
        if on_nodes := [source for source in sources if not source.snapshot]:
            step = StepBegun(Step.COPYING, subject=", ".join(source.title for source in on_nodes))
            self.on_event(step)
            request = CopyVolumesRequest(scratch={s.kept or s.name: scratch.names[s.name] for s in on_nodes})
            async with aclosing(self.client.copy_volumes(request)) as reports:
                async for progress in reports:
                    self.on_event(
                        replace(step, amount=human.decimal_size(progress.done) if progress.done else "")
                    )

    async def _load(self, volume: RefreshedVolume, database: CopiedDatabase, scratch_name: str) -> None:
        client, load = self.client, self.refresh.loads[volume.name]
        carried = await read_carried(client, load)
        async with (
            self._serving(volume, database, load.target.node_id) as source,
            aclosing(stream_dump(client, source)) as chunks,
        ):
            await fill_with_dump(client, load, carried, await open_dump(chunks), scratch_name, self.on_event)

    @asynccontextmanager
    async def _serving(
        self, volume: RefreshedVolume, database: CopiedDatabase, node_id: str
    ) -> AsyncGenerator[Database]:
        """Yield the source's own server, or a temporary one for its earlier data.

        That belongs to the source's stack, since it has that stack's passwords, but runs on the target's node."""
        if volume.is_live:
            yield await find_database(self.client, database.source_service)
            return
        service, content = await self.client.get(Service, database.source_service), database.content
        assert content and content.database, "the leader has found a database"
        name = volume.source.name
        async with borrow_volume(self.client, self.refresh.plan.source, name, node_id) as loan:
            await self._fetch([volume.source], loan)
            self.on_event(StepBegun(Step.OPENING, subject=volume.source.title))
            job = on_node(_describe_reader(service.spec, database, loan.names[name]), node_id)
            async with running_job(self.client, job) as task:
                await await_server(
                    self.client,
                    task,
                    content.database.engine,
                    f"a server for the copy of {volume.source.title}",
                )
                yield Database(service=service, content=content, files=content.database, tasks=[task])


def _describe_reader(service: ServiceSpec, database: CopiedDatabase, copy: str) -> ServiceSpec:
    """Return a job that runs the service's server on the volume `copy`, and mounts none of its live data."""
    content, container = database.content, service.task.container
    assert content and content.database, "the leader has found a database"
    settings = tuple(mount for mount in container.mounts if not is_written(mount))
    data = Mount(
        source=copy, target=content.target, volume_subpath=content.subpath.lstrip("/"), volume_no_copy=True
    )
    directory = clean_path(f"{content.target}/{content.database.path}")
    container = replace(container, image=content.image or container.image, mounts=settings)
    return describe_job(service, describe_container(container, data, directory), "read")
