"""The Control methods that plan a stack's refresh from another, and copy its files. A replacement then commits it."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from functools import partial

from manager.auth import directories
from manager.auth.permissions import Permissions
from manager.auth.rbac import Access
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from manager.core.writes import dry_run, when_free
from manager.data.backups.catalog import RestorePointCatalog
from manager.data.replacements.refreshes import authorize_refresh
from manager.data.replicas.group_transfer import send_group
from manager.data.risks.password_risks import warn_about_keys
from manager.data.transfers.directories import attach_directories
from manager.data.transfers.stored_data import require_data
from manager.data.transfers.transfer import Copy, ask_node
from manager.releases.restores.handlers import find_scratch, follow_filling
from manager.releases.restores.refresh_plans import plan_refresh
from manager.releases.restores.refresh_room import require_room
from manager.releases.restores.restore_plans import plan_restore
from pyswarm.api import (
    CopyVolumesRequest,
    DownloadProgress,
    PlanRefreshRequest,
    PlanRestoreRequest,
    RefreshPlan,
    RestorePlan,
    RestorePointsRequest,
    RestorePointsResponse,
)
from pyswarm.api.node_commands import SettleVolume
from pyswarm.errors import Conflict, NoSuchObject
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import Clock, RandomIds
from pyswarm.plumbing.grouping import group_by
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class _Pair:
    source: Volume
    scratch: Volume

    @property
    def turn(self) -> tuple[bool, str]:
        """Files follow the databases, which may refer to them. The volumes of one turn come from one snapshot."""
        return not any(content.database for content in self.source.contents), self.source.node_id


@dataclass(frozen=True)
class RefreshService:
    controller: Controller
    clock: Clock
    permissions: Permissions
    factory: ObjectFactory
    broker: LogBroker
    catalog: RestorePointCatalog

    async def plan(self, request: PlanRefreshRequest, peer: Peer) -> RefreshPlan:
        stack, source = request.stack, request.source
        await self.controller.read_latest(
            lambda view: authorize_refresh(view, self.permissions.access(view, peer), stack, source)
        )
        past, warnings = None, ()
        if request.at:
            listing = await self.catalog.restore_points(RestorePointsRequest(stack=source), peer)
            choose = partial(dry_run, partial(self._choose_past, request, listing, peer))
            past, warnings = await when_free(self.controller, self.clock, choose), listing.warnings

        def match(view: View) -> RefreshPlan:
            is_admin = self.permissions.access(view, peer).everything
            plan = plan_refresh(
                view, stack, source, past, only=request.only, excluded=request.excluded, is_admin=is_admin
            )
            return replace(plan, warnings=tuple(warn_about_keys(view, self.factory, plan)))

        plan = await self.controller.read(match)
        unchecked = await require_room(self.controller, self.broker, plan)
        return replace(plan, warnings=(*plan.warnings, *warnings, *unchecked))

    def _choose_past(
        self, request: PlanRefreshRequest, listing: RestorePointsResponse, peer: Peer, tx: Transaction
    ) -> RestorePlan:
        asked = PlanRestoreRequest(stack=request.source, at=request.at)
        return plan_restore(
            tx, self.factory, self.permissions.begin(tx, peer), asked, listing, takes_all=True
        )

    async def copy(self, request: CopyVolumesRequest, peer: Peer) -> AsyncGenerator[DownloadProgress]:
        def locate(view: View) -> list[_Pair]:
            access = self.permissions.access(view, peer)
            return [_find_pair(view, access, *names) for names in sorted(request.scratch.items())]

        pairs = await self.controller.read_latest(locate)
        for _, batch in sorted(group_by(pairs, lambda pair: pair.turn).items()):
            scratch = [pair.scratch for pair in batch]
            async with aclosing(follow_filling(self.broker, self._copy_together(batch), scratch)) as reports:
                async for progress in reports:
                    yield progress
        # A 0.10.0 client does not pass the plan's basis on, and a move may have taken files away.
        for before, after in zip(pairs, await self.controller.read_latest(locate), strict=True):
            if (before.source.id, before.source.generation) != (after.source.id, after.source.generation):
                raise Conflict(f"volume {before.source.spec.name} was moved or replaced during the copy")

    async def _copy_together(self, batch: Sequence[_Pair]) -> None:
        sources, node_id = [pair.source for pair in batch], batch[0].source.node_id
        cluster = await self.controller.read(lambda view: view.settings)
        for refusal in (await attach_directories(self.broker, cluster, sources)).values():
            raise refusal
        await require_data(self.broker, await self.controller.read(lambda view: view.node(node_id)), sources)
        copies = [
            Copy(
                self.broker, pair.source.spec.name, node_id, pair.scratch.node_id, into=pair.scratch.spec.name
            )
            for pair in batch
        ]
        await send_group(self.broker, self.clock, RandomIds(), sources, copies, known={})
        for pair in batch:
            await ask_node(self.broker, pair.scratch.node_id, SettleVolume(name=pair.scratch.spec.name))


def _find_pair(view: View, access: Access, source_name: str, scratch_name: str) -> _Pair:
    source = view.by_name(Volume, source_name)
    if source is None or not source.node_id or not access.may("operator", stack_of(source)):
        raise NoSuchObject("volume", source_name)
    if not access.everything:
        directories.refuse(access.name, [source_name, scratch_name])
    scratch = find_scratch(view, access, scratch_name)
    if stack_of(scratch) != stack_of(source):
        access.authorize_data(stack_of(source))
    return _Pair(source, scratch)
