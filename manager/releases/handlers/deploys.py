"""The Control methods that deploy and remove a stack."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager import risks
from manager.auth import authors
from manager.auth.permissions import Permissions
from manager.auth.readers import Reader
from manager.bundles.references import claim_bundles
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import inputs_of
from manager.core.staged import Staged
from manager.core.state import View
from manager.core.writes import dry_run, when_free, with_all_warnings
from manager.data.backups.announcements import announce_directories, find_added_directories
from manager.data.backups.scheduler import notes_on_existing_backups
from manager.data.restore_points.checkpoint_plan import CheckpointPlan
from manager.data.restore_points.checkpoints import Checkpoints
from manager.notifications import protection
from manager.releases import checkpoint_need, deploys, order, removals, unattended
from manager.releases.git import sources as git_sources
from manager.releases.git.follower import Preparation
from manager.releases.git.replies import Refusal
from manager.releases.handlers import previews as preview_deploys
from manager.releases.handlers.pinning import ImagePinning
from manager.releases.supervisor import RevisionSupervisor
from manager.secrets import left_variables
from manager.stacks import changes as stack_changes
from manager.stacks import previews, purging, variables
from pyswarm.api import (
    AbandonDeployRequest,
    DeployAction,
    DeployRequest,
    DeployResponse,
    Empty,
    RemoveStackRequest,
)
from pyswarm.errors import NotFound, PermissionDenied, PyswarmError
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.backups import rehearsal
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint
from pyswarm.rules.stacks.revisions import current
from pyswarm.transport.rpc import Peer

CHECKPOINT_WAIT = 15.0
"""Seconds that a deploy waits for the checkpoint of an earlier one, before it is refused."""


@dataclass(frozen=True)
class DeployService:
    controller: Controller
    clock: Clock
    permissions: Permissions
    factory: ObjectFactory
    pinning: ImagePinning
    supervisor: RevisionSupervisor
    broker: LogBroker
    node_id: str
    preparations: Mapping[str, Preparation]
    """The running git jobs, by stack."""
    checkpoints: Checkpoints

    async def deploy(self, request: DeployRequest, peer: Peer) -> DeployResponse:
        if not request.release.git_attempt or git_sources.is_plan(request):
            return await self._deploy(request, peer)
        try:  # see `manager.releases.git.replies`
            response = await self._deploy(request, peer)
        except PyswarmError as error:
            told = self._reader_of(request.stack).render_error(error)
            if told is error:
                raise
            if job := self.preparations.get(request.stack):
                job.refusal = Refusal(str(told), str(error))
            raise told from None
        return self._reader_of(request.stack).render(response)

    def _reader_of(self, stack: str) -> Reader:
        return Reader.of_stacks(self.controller.state.view, [stack])

    async def _deploy(self, request: DeployRequest, peer: Peer) -> DeployResponse:
        as_written = request
        services, warnings = await self.pinning.pinned_for_deploy(peer, request)
        request = replace(request, services=tuple(services))
        if not request.dry_run:
            await within(CHECKPOINT_WAIT, self.controller.until(partial(_is_past_checkpoint, request.stack)))
        await self.supervisor.advance(request.stack)
        if not (request.dry_run or request.preview) and any(spec.pre_deploy for spec in request.services):
            request = await self._with_surveyed_risks(request, peer)

        def deploy(tx: Transaction) -> DeployResponse:
            preview, access = tx.view.stack(request.stack).preview, self.permissions.access(tx.view, peer)
            may_reopen = preview and preview.state == "active" and access.may("operator", preview.of)
            # This comes first, because the caller's roles extend to the preview.
            if request.preview and (request.dry_run or may_reopen):
                preview_deploys.reopen_preview(tx, access, request.preview)
            source_before = tx.view.stack(request.stack).repository
            stage = partial(self.stage_deploy, request=request, peer=peer)
            response = self.permissions.authorized(
                peer, stage, request.accepted_risks, is_trial=request.dry_run
            )(tx)
            order.note_pinned_services(tx, as_written)
            for owner, names in left_variables.select_used(tx.view, self.factory, request).items():
                variables.adopt(tx, owner, names)
            response = replace(response, image_warnings=tuple(warnings))
            if request.release.git_attempt and not request.dry_run:
                unattended.record_commit(tx, request, response)
                unattended.report_recovery(tx, source_before)
                git_sources.count_missed_lookup(tx, source_before, warnings)
            if response.kept_protection and request.release.trigger == "git":  # no terminal shows it
                title = "protection stays, although the commit lacks it"
                protection.report(tx, request.stack, title, response.kept_protection)
            return response

        directories = await self.controller.read(
            lambda view: find_added_directories(view, request.stack, request.services)
        )
        response = await when_free(
            self.controller, self.clock, partial(dry_run if request.dry_run else _with_bundles, deploy)
        )
        if request.dry_run and (plan := await self._survey(request, response)):
            response = checkpoint_need.add_to_response(response, request.stack, plan)
        created = (each.id for each in response.actions if (each.kind, each.action) == ("volume", "create"))
        existing = await notes_on_existing_backups(
            self.controller,
            self.broker,
            self.factory.unseal,
            () if request.dry_run else created,
            self.node_id,
        )
        response = replace(
            response,
            warnings=(*response.warnings, *existing, *await announce_directories(self.broker, directories)),
            revision=self.controller.state.revision,
        )
        return with_all_warnings(response)

    async def _survey(self, request: DeployRequest, planned: DeployResponse) -> CheckpointPlan | None:
        """Return the planned checkpoint with what only the nodes know: which volumes do not fit."""
        if planned.checkpoint is None or not planned.checkpoint.volumes:
            return None
        return await self.checkpoints.survey(
            request.stack, request.services if planned.checkpoint.migrates else ()
        )

    async def _with_surveyed_risks(self, request: DeployRequest, peer: Peer) -> DeployRequest:
        """Find out before anything changes whether the nodes have room for the checkpoint of a migration."""
        stage = partial(self.stage_deploy, request=replace(request, dry_run=True), peer=peer)
        trial = partial(dry_run, self.permissions.authorized(peer, stage, is_trial=True))
        plan = await self._survey(request, await when_free(self.controller, self.clock, trial))
        found = checkpoint_need.list_risks(request.stack, plan) if plan else ()
        return replace(request, release=replace(request.release, risks=(*request.release.risks, *found)))

    def stage_deploy(self, tx: Transaction, request: DeployRequest, peer: Peer) -> DeployResponse:
        access = preview_deploys.access_for(tx.view, self.permissions.access(tx.view, peer), request)
        access.authorize_stack(tx.view, request)
        inputs = inputs_of(tx.view, self.factory, request.stack)
        request = variables.mark_generated(request, inputs)
        access = authors.limited(tx.view, access, request, inputs)
        deploy = git_sources.deploy if request.release.git_attempt else self._deploy_files
        response = deploy(tx, self.factory, request, access)
        if git_sources.is_confined(tx.view, request):
            access = access.limited_to(request.stack)
        preview_deploys.record_deploy(tx, access, request)
        return response

    @staticmethod
    def _deploy_files(
        tx: Transaction, factory: ObjectFactory, request: DeployRequest, access: authors.LimitedAccess
    ) -> DeployResponse:
        response = deploys.deploy(tx, factory, request, access)
        if access.authors or request.preview:
            access.authorize(tx.view, tx.changes)
        if rehearsal.is_rehearsal(tx.view.cluster) and any(
            s.auto_update or s.domains for s in request.services
        ):
            response = replace(response, warnings=(*response.warnings, rehearsal.WARNING))
        return git_sources.with_note(tx.view, request.stack, response)

    async def abandon_deploy(self, request: AbandonDeployRequest, peer: Peer) -> Empty:
        def abandon(tx: Transaction) -> None:
            self.permissions.access(tx.view, peer).authorize_stack(
                tx.view, DeployRequest(stack=request.stack)
            )
            order.note_abandoned(tx, request.stack)

        await self.controller.submit(abandon)
        return Empty()

    async def remove_stack(self, request: RemoveStackRequest, peer: Peer) -> DeployResponse:
        def remove(tx: Transaction) -> DeployResponse:
            response = self.stage_removal(tx, request, peer)
            return risks.add_to_response(Staged(tx, self.factory), response)

        mutation = self.permissions.authorized(peer, remove, request.accepted_risks)
        return with_all_warnings(await self.controller.submit(mutation))

    def stage_removal(self, tx: Transaction, request: RemoveStackRequest, peer: Peer) -> DeployResponse:
        preview, access = tx.view.stack(request.stack).preview, self.permissions.access(tx.view, peer)
        if request.only_preview and preview is None and preview_deploys.may_miss(access, request.stack):
            raise NotFound(f"stack {request.stack} is not a preview")
        if not access.may("operator", request.stack):
            raise PermissionDenied(
                f"{access.name} may not remove stack {request.stack}: this requires the operator role for it"
            )
        if preview:
            return previews.remove(tx, preview)
        removals.record(tx, self.factory, request.stack, current(tx.view.revisions(request.stack)))
        variables.detach(tx, self.factory, request.stack)
        removed, response = previews.remove_all(tx, request.stack), DeployResponse()
        order.note_last_images(tx, request.stack)
        has_more = removed or (request.volumes and purging.has_data(tx.view, request.stack))
        with suppress(*([NotFound] if has_more else [])):
            response = stack_changes.remove_stack(tx, request.stack)
        variables.leave(tx, self.factory, request.stack)
        order.note_removal(tx, request.stack)
        actions = [DeployAction(kind="preview", name=each.name, action="remove") for each in removed]
        if request.volumes:
            actions += purging.remove_data(tx, request.stack)
            order.note_purge(tx, request.stack)
        return replace(response, actions=(*response.actions, *actions))


def _is_past_checkpoint(stack: str, view: View) -> bool:
    return not any(map(is_at_checkpoint, view.revisions(stack)))


def _with_bundles[T](mutation: Callable[[Transaction], T], tx: Transaction) -> T:
    """Make a change whose bundles must have been uploaded. A dry run comes before the upload."""
    result = mutation(tx)
    claim_bundles(tx)
    return result
