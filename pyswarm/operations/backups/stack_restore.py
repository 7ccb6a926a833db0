"""Returns a stack's code and data to an earlier time: `plan_restore` says how, and `restore_stack` does that."""

from collections.abc import Sequence
from contextlib import aclosing
from functools import partial

from pyswarm.api import DownloadRequest, PlanRestoreRequest, RestoredVolume, RestorePlan, RollbackStackRequest
from pyswarm.api.node_commands import FetchedLog, FetchLog, SeedVolume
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
    replacement = await _describe_replacement(client, plan)
    return await replace_data(client, replacement, Filling(client, plan, on_event).run, on_event)


async def _describe_replacement(client: Client, plan: RestorePlan) -> ReplacementPlan:
    services = [s for s in await client.services([stack_filter(plan.stack)]) if s.spec.name in plan.paused]
    restored = {source.name for source in plan.volumes}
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
        await run_all([self.download_images(), *fills, *logs])
        await run_all(self._replay(s, s.database, scratch) for s in plan.volumes if s.database)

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
        name = scratch.names[source.name]
        if source.kept:
            await self._copy_kept(source, name, scratch.node_ids[source.name])
        else:
            await self._download(
                DownloadRequest(
                    code=self._plan.code, volume=source.name, snapshot=source.snapshot, scratch=name
                )
            )

    async def _copy_kept(self, source: RestoredVolume, scratch_name: str, node_id: str) -> None:
        """Copy a kept volume, which stays as it is, so that its moment can be restored again."""
        client = self._client
        self._on_event(StepBegun(Step.COPYING, subject=source.title))
        kept = await client.get(Volume, source.kept)
        if kept.node_id != node_id:
            await arrived(client, await client.move(kept, node_id))
        copies = await copies_of(client, [source.kept], must_answer=node_id)
        size = max((copy.size or 0 for copy in copies), default=0)
        await node_client.ask(
            client, SeedVolume(name=scratch_name, source=source.kept, size=size), node=node_id
        )
        await client.get(Volume, kept.id)  # if it has expired meanwhile, the copy may lack files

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
