"""The Control methods that plan a stack's restore, and download what it needs. A replacement then commits it."""

from collections.abc import AsyncGenerator, Awaitable, Sequence
from contextlib import aclosing, suppress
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
from manager.data.replacements.basis import read_basis
from manager.data.restore_points.recording import find_backed_up_volume
from manager.data.transfers.locks import Locks
from manager.data.transfers.transfer import ask_node, backup_of, download_backup
from manager.images.inventory import Inventory
from manager.releases.restores import definition as restores
from manager.releases.restores.images import fetch_images
from manager.releases.restores.restore_plans import for_0_10_0, list_unsettled, plan_restore
from manager.releases.supervisor import RevisionSupervisor
from pyswarm.api import (
    CompletedVolume,
    DownloadProgress,
    DownloadRequest,
    PlanRestoreRequest,
    RestoredCode,
    RestorePlan,
    RestorePointsRequest,
    StayingCause,
    StayingData,
)
from pyswarm.api.node_commands import BackUpVolume, SurveyFiles, TransferProgress
from pyswarm.errors import Invalid, NoSuchObject, PermissionDenied, PyswarmError, reworded
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import run_concurrently, until_first, within
from pyswarm.protocol import number_of
from pyswarm.status.phrases import join, phrase
from pyswarm.transport.rpc import Peer

PROGRESS_PERIOD = 1.0
CLOCK_SKEW = 2.0
RENAME_WAIT = 60.0
"""Seconds for which a plan waits until the nodes have turned removed volumes into restore points."""


@dataclass(frozen=True)
class RestoreService:
    controller: Controller
    clock: Clock
    permissions: Permissions
    factory: ObjectFactory
    broker: LogBroker
    catalog: RestorePointCatalog
    inventory: Inventory
    supervisor: RevisionSupervisor
    locks: Locks
    node_id: str

    async def plan(self, request: PlanRestoreRequest, peer: Peer) -> RestorePlan:
        await self.controller.read(
            lambda view: _require_operator(self.permissions.access(view, peer), request.stack)
        )
        await self.supervisor.advance(request.stack)
        await within(RENAME_WAIT, self.controller.until(lambda view: not list_unsettled(view, request.stack)))
        # Checkpoints and replaced data are on the nodes, and must be within reach while the destination is not.
        asked = RestorePointsRequest(stack=request.stack, only_recorded=request.goal != "time")
        listing = await self.catalog.restore_points(asked, peer)

        def try_out(tx: Transaction) -> RestorePlan:
            access = self.permissions.begin(tx, peer)
            plan = plan_restore(tx, self.factory, access, request, listing)
            access.authorize(tx.view, tx.changes)
            tx.undo()
            names = (volume.name for volume in (*plan.volumes, *plan.completed))
            return replace(plan, basis=read_basis(tx.view, request.stack, names, access.sees))

        try:
            plan = await when_free(self.controller, self.clock, partial(dry_run, try_out))
        except PyswarmError as error:
            raise reworded(error, join("\n", (phrase("{}", error), *listing.warnings))) from None
        plan = replace(plan, images=tuple(sorted(await self._fetch_images(plan.code, peer, dry_run=True))))
        for files in plan.completed:
            if cause := await self._find_cause_to_stay(files, request):
                others = tuple(other for other in plan.completed if other.name != files.name)
                staying = (*plan.staying, StayingData(title=files.title, cause=cause))
                plan = replace(plan, completed=others, staying=staying)
        return for_0_10_0(plan) if peer.protocol == number_of("0.10.0") else plan

    async def _find_cause_to_stay(
        self, files: CompletedVolume, request: PlanRestoreRequest
    ) -> StayingCause | None:
        """Ask the volume's node whether it can take files back, and may lack any."""
        volume = await self.controller.read(lambda view: view.by_name(Volume, files.name))
        try:
            survey = await ask_node(
                self.broker, volume.node_id if volume else "", SurveyFiles(name=files.name)
            )
        except PyswarmError:  # as on a node of 0.10.0, which must not keep a database from coming back
            return "unchecked"
        if survey["has_database"]:
            return "database"
        # On a database that still serves, the app may delete more files until the switch.
        has_all = request.is_plain and survey["changed_at"] < files.at - CLOCK_SKEW
        return "newest" if has_all or survey.get("is_bound_file") else None

    async def download(self, request: DownloadRequest, peer: Peer) -> AsyncGenerator[DownloadProgress]:
        stack = request.code.stack
        await self.controller.read(lambda view: _require_operator(self.permissions.access(view, peer), stack))
        if not request.volume:
            await self._fetch_images(request.code, peer, dry_run=False)
            return
        backup, scratch = await self.controller.submit(partial(dry_run, partial(self._locate, request, peer)))
        filling = self._fill(scratch, backup, request)
        async with aclosing(follow_filling(self.broker, filling, [scratch])) as reports:
            async for progress in reports:
                yield progress

    def _locate(self, request: DownloadRequest, peer: Peer, tx: Transaction) -> tuple[BackUpVolume, Volume]:
        """Return the settings of the volume's backups, and the scratch volume."""
        access, view = self.permissions.begin(tx, peer), tx.view
        scratch, volume = find_scratch(view, access, request.scratch), view.by_name(Volume, request.volume)
        if volume is None or stack_of(volume) != request.code.stack:
            raise NoSuchObject("volume", request.volume)
        if not access.everything:
            directories.refuse(access.name, [request.volume, request.scratch])
        if stack_of(scratch) != request.code.stack:
            access.authorize_data(request.code.stack)
        if volume.replacement and request.volume in volume.replacement.created:
            # Only its definition still has a removed volume's own destination, and the secret for that.
            restores.restore(tx, self.factory, request.code, access)
            access.authorize(view, tx.changes)
        stack, source = request.code.stack, view.get(Volume, volume.id) or volume
        for entry in (entry for point in view.stack(stack).restore_points for entry in point.volumes):
            if (entry.name, entry.snapshot) == (request.volume, request.snapshot):
                source = find_backed_up_volume(view, stack, entry)  # its backups may have ended since
        return backup_of(view, source, self.factory.unseal), scratch

    async def _fill(self, scratch: Volume, backup: BackUpVolume, request: DownloadRequest) -> None:
        async with self.locks.read(backup.to):
            await download_backup(
                self.broker,
                scratch.node_id,
                scratch.spec.name,
                backup,
                request.snapshot,
                merges=request.merges,
            )

    async def _fetch_images(self, code: RestoredCode, peer: Peer, *, dry_run: bool) -> set[str]:
        """Bring back the images that no node or registry has, and return them. Raises Invalid if one has no backup."""
        lost = await self.inventory.lost_images(
            lambda tx: restores.restore(tx, self.factory, code, self.permissions.begin(tx, peer))
        )
        saved = await fetch_images(
            self.controller, self.inventory, self.factory.unseal, lost, self.node_id, dry_run=dry_run
        )
        if missing := sorted(lost - saved):
            raise Invalid(
                f"stack {code.stack} cannot be restored to that time, because no ready node, registry or backup has "
                f"the image {missing[0]}: bring back a node that has it, or choose another time"
            )
        return saved


def find_scratch(view: View, access: Access, name: str) -> Volume:
    """Return a scratch volume that the user may fill. Raises NoSuchObject."""
    scratch = view.by_name(Volume, name)
    if scratch is None or not scratch.is_scratch or not access.may("operator", stack_of(scratch)):
        raise NoSuchObject("volume", name)
    return scratch


async def follow_filling(
    broker: LogBroker, work: Awaitable[None], scratch: Sequence[Volume]
) -> AsyncGenerator[DownloadProgress]:
    """Run the work that fills these scratch volumes, and yield its progress meanwhile."""
    async with run_concurrently(work) as (filling,):
        while not filling.done():
            await until_first(filling, timeout=PROGRESS_PERIOD)
            with suppress(PyswarmError):  # the work reports it
                answers = [
                    await ask_node(broker, v.node_id, TransferProgress(name=v.spec.name)) for v in scratch
                ]
                if transfers := list(filter(None, answers)):
                    done, total = sum(t["done"] for t in transfers), sum(t["total"] for t in transfers)
                    yield DownloadProgress(done=done, total=total)
        filling.result()


def _require_operator(access: Access, stack: str) -> None:
    if not stack or not access.may("operator", stack):
        raise PermissionDenied(
            f"{access.name} may not restore stack {stack}: this requires the operator role for it"
        )
