"""Returns a stack's code and data to an earlier time: `plan_restore` says how, and `restore_stack` does that."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from functools import partial

from pyswarm.api import (
    CompletedVolume,
    DownloadRequest,
    PlanRestoreRequest,
    RestoredVolume,
    RestorePlan,
    RollbackStackRequest,
)
from pyswarm.api.node_commands import FetchedLog, FetchLog, MergeVolume, SeedVolume
from pyswarm.docker import human
from pyswarm.identity.stack_names import stack_filter
from pyswarm.objects import Reason, Volume
from pyswarm.operations.backups.replay import replay_log
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import arrived, copies_of
from pyswarm.operations.volumes.events import Notice, OnEvent, Step, StepBegun
from pyswarm.operations.volumes.replacing import (
    Replaced,
    ReplacementPlan,
    Scratch,
    accept_risks,
    list_risks,
    replace_data,
    wait_for_replacements,
)
from pyswarm.operations.volumes.starting import start_on_new_data
from pyswarm.plumbing.concurrency import run_all
from pyswarm.remote import node_client
from pyswarm.remote.resuming import outlast_outages
from pyswarm.rules.data.mounts import database_sources
from pyswarm.specs import ServiceSpec
lazy from pyswarm.client import Client


async def plan_restore(
    client: Client, request: PlanRestoreRequest, on_event: OnEvent = ignore
) -> RestorePlan:
    """Choose the time, the code and each volume's data. Changes nothing. Raises NotFound if there is none to choose."""
    await wait_for_replacements(client, request.stack, on_event)
    return await client.plan_restore(request)


async def find_restore_risks(client: Client, plan: RestorePlan) -> Sequence[Reason]:
    """Return the risks that `restore_stack` has the client's user accept."""
    if not plan.volumes:
        return await client.check_risks([RollbackStackRequest(stack=plan.stack, code=plan.code)])
    return await list_risks(client, await _describe_replacement(client, plan))


async def restore_stack(client: Client, plan: RestorePlan, on_event: OnEvent = ignore) -> Replaced:
    """Prepare the plan's data while the stack runs, switch code and data together, and wait until the stack serves.

    Raises Unconfirmed for a risk that the client does not accept. See `replace_data` for what a failure leaves."""
    accept_risks(client, await find_restore_risks(client, plan))
    if not plan.volumes:
        await Filling(client, plan, on_event).download_images()
        await client.restore_code(plan.code)
        await start_on_new_data(
            client, plan.stack, await client.services([stack_filter(plan.stack)]), on_event
        )
        return Replaced((), "")
    filling = Filling(client, plan, on_event)
    replacement = replace(await _describe_replacement(client, plan), catch_up=filling.catch_up)
    return await replace_data(client, replacement, filling.run, on_event)


async def _describe_replacement(client: Client, plan: RestorePlan) -> ReplacementPlan:
    services = [s for s in await client.services([stack_filter(plan.stack)]) if s.spec.name in plan.paused]
    restored = {volume.name for volume in (*plan.volumes, *plan.completed)}
    return ReplacementPlan(
        subject=plan.stack,
        volumes=sorted(restored),
        # A database stops as the writer of its volume, after the services that use it.
        paused=[service for service in services if restored.isdisjoint(database_sources(service))],
        cause="stack restore",
        fills_first=True,
        basis=plan.basis,
        code=plan.code,
    )


class Filling:
    """Fills a plan's scratch volumes side by side, and reports their downloads as one step."""

    def __init__(self, client: Client, plan: RestorePlan, on_event: OnEvent) -> None:
        self._client = client
        self._plan = plan
        self._on_event = on_event
        self._downloads: dict[str, tuple[int, int]] = {}
        """The bytes that have arrived and that are expected, by the name of each volume."""
        self._logs: dict[str, FetchedLog] = {}

    async def run(self, scratch: Scratch) -> None:
        self._on_event(StepBegun(Step.PREPARING))
        plan = self._plan
        logs = (self._fetch_log(source, scratch) for source in plan.volumes if source.database)
        fills = (self._fill(source, scratch) for source in plan.volumes)
        merges = (self._complete(files, scratch) for files in plan.completed)
        await run_all([self.download_images(), *fills, *merges, *logs])
        await run_all(self._replay(s, s.database, scratch) for s in plan.volumes if s.database)
        await self.catch_up(scratch)  # so that little is left for the stop

    async def catch_up(self, scratch: Scratch) -> None:
        """Copy what the services have written since to the volumes that keep their files."""
        names = (files.name for files in self._plan.completed)
        await run_all(self._merge(scratch, name, name, updates=True) for name in names)

    async def _merge(self, scratch: Scratch, name: str, source: str, *, updates: bool = False) -> None:
        request = MergeVolume(name=scratch.names[name], source=source, updates=updates)
        work = partial(node_client.ask, self._client, request, node=scratch.node_ids[name])
        await outlast_outages(self._client, work, ignore)

    async def _complete(self, files: CompletedVolume, scratch: Scratch) -> None:
        """Copy the present files, so that the volume's old data stays exactly as it was, and add the missing ones."""
        self._on_event(StepBegun(Step.COPYING, subject=files.title))
        await self._seed(scratch, files.name, files.name)
        for copy in files.copies:
            if copy.kept:
                async with self._reading(copy.kept, scratch.node_ids[files.name]):
                    await self._merge(scratch, files.name, copy.kept)
            else:
                await self._download_backup(copy, scratch, merges=True)

    async def download_images(self) -> None:
        if self._plan.images:
            await self._download(DownloadRequest(code=self._plan.code))

    async def _fetch_log(self, source: RestoredVolume, scratch: Scratch) -> None:
        name = source.name
        request = FetchLog(name=name, scratch=scratch.names[name], snapshot=source.snapshot, until=source.at)
        work = partial(node_client.ask, self._client, request, node=scratch.node_ids[name])
        self._logs[name] = await outlast_outages(self._client, work, ignore)

    async def _replay(self, source: RestoredVolume, server: ServiceSpec, scratch: Scratch) -> None:
        self._on_event(StepBegun(Step.REPLAYING, subject=f"of {source.title}"))
        members = (member.name for member in self._plan.volumes if member.log_of == source.name)
        await replay_log(
            self._client,
            server,
            source.name,
            {name: scratch.names[name] for name in members},
            self._logs[source.name],
            node_id=scratch.node_ids[source.name],
            until=source.at,
        )

    async def _fill(self, source: RestoredVolume, scratch: Scratch) -> None:
        name, node_id = source.name, scratch.node_ids[source.name]
        if source.kept:
            self._on_event(StepBegun(Step.COPYING, subject=source.title))
            async with self._reading(source.kept, node_id):
                await self._seed(scratch, name, source.kept)
        elif source.snapshot:
            await self._download_backup(source, scratch)
        else:
            request = SeedVolume(name=scratch.names[name], source=name, emptied=("/",))
            await node_client.ask(self._client, request, node=node_id)

    @asynccontextmanager
    async def _reading(self, name: str, node_id: str) -> AsyncGenerator[None]:
        """Bring a kept volume to this node for a copy. It stays as it is, so that its time can be restored again."""
        client = self._client
        kept = await client.get(Volume, name)
        if kept.node_id != node_id:
            await arrived(client, await client.move(kept, node_id))
        yield
        await client.get(Volume, kept.id)  # if it has expired meanwhile, the copy may lack files

    async def _seed(self, scratch: Scratch, name: str, source: str) -> None:
        node_id = scratch.node_ids[name]
        copies = await copies_of(self._client, [source], must_answer=node_id)
        size = max((copy.size or 0 for copy in copies), default=0)
        request = SeedVolume(name=scratch.names[name], source=source, size=size)
        await node_client.ask(self._client, request, node=node_id)

    async def _download_backup(
        self, source: RestoredVolume, scratch: Scratch, *, merges: bool = False
    ) -> None:
        request = DownloadRequest(
            code=self._plan.code, volume=source.name, snapshot=source.snapshot, merges=merges
        )
        await self._download(replace(request, scratch=scratch.names[source.name]))

    async def _download(self, request: DownloadRequest) -> None:
        work = partial(self._follow_download, request)
        await outlast_outages(self._client, work, lambda text: self._on_event(Notice(text)))

    async def _follow_download(self, request: DownloadRequest) -> None:
        async with aclosing(self._client.download(request)) as reports:
            async for progress in reports:
                self._downloads[request.volume] = progress.done, progress.total
                done, total = map(sum, zip(*self._downloads.values(), strict=True))
                amount = f"{human.decimal_size(done)} of {human.decimal_size(total)}" if total else ""
                self._on_event(StepBegun(Step.DOWNLOADING, amount=amount))
