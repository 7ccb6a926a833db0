"""The Control methods that read a stack's revisions, roll it back and cancel its release."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from functools import partial

from manager import risks
from manager.auth.permissions import Permissions
from manager.auth.rbac import Access
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import inputs_of, unpack
from manager.core.staged import Staged
from manager.core.state import View
from manager.core.writes import dry_run, when_free, with_all_warnings
from manager.images.inventory import Inventory
from manager.releases import order, reading, rollbacks, steps
from manager.releases.git import sources as git_sources
from manager.releases.git.follower import GitFollower
from manager.releases.restores import definition as restores
from manager.releases.supervisor import RevisionSupervisor
from manager.stacks import notes
from pyswarm.api import (
    CancelReleaseRequest,
    DeployRequest,
    DeployResponse,
    GetRevisionRequest,
    GetRevisionResponse,
    RevisionsRequest,
    RevisionsResponse,
    RollbackStackRequest,
    StackSources,
)
from pyswarm.errors import Conflict
from pyswarm.objects import StackRevision
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.stacks.revisions import current, files_revision, in_progress
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class RevisionService:
    controller: Controller
    clock: Clock
    permissions: Permissions
    factory: ObjectFactory
    supervisor: RevisionSupervisor
    follower: GitFollower
    inventory: Inventory

    async def revisions(self, request: RevisionsRequest, peer: Peer) -> RevisionsResponse:
        await self.supervisor.advance(
            request.stack
        )  # a client that saw the stack converge must also see the revision's outcome
        if request.only_notes:
            return await self.controller.read_latest(lambda view: self._read_notes(view, request.stack, peer))
        return await self.controller.read_latest(
            lambda view: RevisionsResponse(
                revisions=reading.revisions(view, request.stack, self.permissions.access(view, peer)),
                start=order.start(view, request.stack, self.clock.now())
                if self.permissions.access(view, peer).may("viewer", request.stack)
                else None,
            )
        )

    def _read_notes(self, view: View, stack: str, peer: Peer) -> RevisionsResponse:
        may_read = stack and self.permissions.access(view, peer).may("viewer", stack)
        return RevisionsResponse(notes=notes.report(view, stack) if may_read else None)

    async def get_revision(self, request: GetRevisionRequest, peer: Peer) -> GetRevisionResponse:
        return await self.controller.read_latest(
            lambda view: self._read(view, request, self.permissions.access(view, peer))
        )

    def _read(self, view: View, request: GetRevisionRequest, access: Access) -> GetRevisionResponse:
        generated = inputs_of(view, self.factory, request.stack).generated_values()
        return reading.revision(view, self.factory, request, access, generated)

    async def rollback_stack(self, request: RollbackStackRequest, peer: Peer) -> DeployResponse:
        await self.supervisor.advance(request.stack)
        stage = partial(self.stage_rollback, request=request, peer=peer)
        mutation = await self.inventory.guarded(
            self.permissions.authorized(peer, stage, request.accepted_risks, is_trial=request.dry_run)
        )
        if request.dry_run:
            mutation = partial(dry_run, mutation)
        return with_all_warnings(await when_free(self.controller, self.clock, mutation))

    def stage_rollback(self, tx: Transaction, request: RollbackStackRequest, peer: Peer) -> DeployResponse:
        access = self.permissions.access(tx.view, peer)
        access.authorize_stack(tx.view, DeployRequest(stack=request.stack))
        if request.code:
            response = restores.restore(tx, self.factory, replace(request.code, stack=request.stack), access)
            return risks.add_to_response(Staged(tx, self.factory, request.stack), response)
        history = tx.view.revisions(request.stack)
        if request.replaces and (now := current(history)) and now.number != request.replaces:
            raise Conflict(
                f"stack {request.stack} now runs revision {now.number} instead of {request.replaces}, so it was not "
                "rolled back"
            )
        before = files_revision(history)
        response = rollbacks.rollback(
            tx,
            self.factory,
            request.stack,
            request.number,
            access,
            keep_secrets=request.keep_secrets,
            skip=request.skipped_steps,
        )
        notes = self._variable_warnings(tx.view, before)
        response = replace(response, warnings=(*response.warnings, *notes))
        if request.dry_run and response.stack_revision is not None:
            staged = GetRevisionRequest(
                stack=request.stack, number=response.stack_revision.number, reveal=request.reveal
            )
            response = replace(response, restored=self._read(tx.view, staged, access).content)
        return git_sources.pause_after_rollback(tx, request.stack, response)

    def _variable_warnings(self, view: View, before: StackRevision | None) -> list[str]:
        """Warn of the stored variables whose values a rollback from the files of `before` takes out of use."""
        if before is None or (after := files_revision(view.revisions(before.stack))) is None:
            return []
        old, new = (unpack(self.factory, each.content).sources or StackSources() for each in (before, after))
        inputs = inputs_of(view, self.factory, before.stack)
        return [
            f"variable {name} stays stored with its newer value, so the next deploy uses it again: to prevent that, "
            f"change or remove it with `pyswarm stack env`, or under Variables in the web UI"
            for name in old.stored_variables
            if name in inputs.variables.keys() - inputs.generated
            and new.variables.get(name) != old.variables.get(name) == inputs.variables[name]
        ]

    async def cancel_release(self, request: CancelReleaseRequest, peer: Peer) -> DeployResponse:
        await self.controller.read(
            lambda view: self.permissions.access(view, peer).authorize_stack(
                view, DeployRequest(stack=request.stack)
            )
        )
        await self.supervisor.advance(request.stack)
        keep_output = await self.supervisor.output_keeper(request.stack)
        lost_images = await self.inventory.lost_images(
            lambda tx: steps.cancel(tx, self.factory, request.stack, self.permissions.access(tx.view, peer))
        )
        mutation = self.permissions.authorized(
            peer, lambda tx: self.stage_cancel(tx, request, peer, keep_output, lost_images)
        )
        return with_all_warnings(await when_free(self.controller, self.clock, mutation))

    def stage_cancel(
        self,
        tx: Transaction,
        request: CancelReleaseRequest,
        peer: Peer,
        keep_output: Callable[[Transaction], object] = lambda _: None,
        lost_images: Collection[str] = (),
    ) -> DeployResponse:
        access = self.permissions.access(tx.view, peer)
        access.authorize_stack(tx.view, DeployRequest(stack=request.stack))
        has_revision = any(map(in_progress, tx.view.revisions(request.stack)))
        if not has_revision and self.follower.cancel(tx, request.stack, access.name):
            return DeployResponse()
        keep_output(tx)
        return steps.cancel(tx, self.factory, request.stack, access, lost_images)
