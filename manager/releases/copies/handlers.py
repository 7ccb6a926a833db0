"""The Control method that plans, creates, starts and keeps a temporary copy. `stack rm` and its expiry remove it."""

import secrets
from dataclasses import dataclass, replace
from functools import partial

from manager.auth.permissions import Permissions
from manager.auth.previews import refuse_if_removed
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from manager.core.writes import dry_run, when_free
from manager.data.backups.catalog import RestorePointCatalog
from manager.releases import deploys
from manager.releases.copies.deploys import plan_deploy, read_code, read_release
from manager.releases.copies.domain_checks import require_domains
from manager.releases.handlers.pinning import ImagePinning
from manager.releases.restores.refresh_plans import Place, list_possible_places
from manager.releases.restores.refresh_room import require_least_room
from manager.releases.restores.restore_plans import plan_restore
from manager.stacks import previews
from manager.stacks.variables import check_stack_name
from pyswarm.api import (
    ALL_RISKS,
    CopyPlan,
    CopyStackRequest,
    PlanRestoreRequest,
    RestoredCode,
    RestorePlan,
    RestorePointsRequest,
)
from pyswarm.errors import Invalid, NoSuchObject, NotFound, PermissionDenied
from pyswarm.objects import Preview
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.stacks.revisions import current
from pyswarm.rules.tasks.rehearsals import LEASE
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class CopyService:
    controller: Controller
    clock: Clock
    permissions: Permissions
    factory: ObjectFactory
    pinning: ImagePinning
    catalog: RestorePointCatalog
    broker: LogBroker

    async def copy(self, request: CopyStackRequest, peer: Peer) -> CopyPlan:
        if request.action == "keep":
            return await self.controller.submit(partial(self._keep, request, peer))
        present = await self.controller.read_latest(partial(self._find_present_code, request.original, peer))
        check_stack_name(request.stack)
        past = await self._choose_past(request, peer) if request.at and not request.code else None
        code = replace(request.code or (past.code if past else present), stack=request.original)
        request = replace(request, code=code)
        if request.release:
            release = replace(request.release, stack=request.original)
            services, _ = await self.pinning.pinned_for_deploy(peer, release)
            request = replace(request, release=replace(release, services=tuple(services)))
        if request.action == "plan":
            plan = await self._plan(request, peer)
        else:
            plan = await when_free(self.controller, self.clock, partial(self._stage, request, peer))
        return replace(plan, past=past and RestorePlan(code=code, kind=past.kind, cause=past.cause))

    async def _plan(self, request: CopyStackRequest, peer: Peer) -> CopyPlan:
        def stage(tx: Transaction) -> tuple[CopyPlan, list[Place]]:
            plan, is_admin = self._stage(request, peer, tx), self.permissions.access(tx.view, peer).everything
            return plan, list_possible_places(
                tx.view, request.stack, request.original, request.excluded, is_admin=is_admin
            )

        plan, places = await when_free(self.controller, self.clock, partial(dry_run, stage))
        await require_least_room(self.controller, self.broker, request.original, places)
        return plan

    def _find_present_code(self, stack: str, peer: Peer, view: View) -> RestoredCode:
        self._authorize(view, peer, stack, "copy")
        if (revision := current(view.revisions(stack))) is None:
            raise NoSuchObject("stack", stack)
        return RestoredCode(stack=stack, revision=revision.number)

    async def _choose_past(self, request: CopyStackRequest, peer: Peer) -> RestorePlan:
        listing = await self.catalog.restore_points(RestorePointsRequest(stack=request.original), peer)
        asked = PlanRestoreRequest(stack=request.original, at=request.at)

        def choose(tx: Transaction) -> RestorePlan:
            return plan_restore(
                tx, self.factory, self.permissions.begin(tx, peer), asked, listing, takes_all=True
            )

        return await when_free(self.controller, self.clock, partial(dry_run, choose))

    def _stage(self, request: CopyStackRequest, peer: Peer, tx: Transaction) -> CopyPlan:
        assert request.code is not None, "`copy` has chosen it"
        self._authorize(tx.view, peer, request.original, "copy")
        access = self.permissions.begin(tx, peer)
        if request.release:
            original = read_release(tx, self.factory, request.release, access)
        else:
            original = read_code(tx.view, self.factory, request.code)
        if request.action == "start":
            copy = _find_copy(tx.view, request.stack, request.original)
        else:
            seed = self.factory.seal(secrets.token_bytes())
            copy = previews.open_copy(
                tx, request.original, request.stack, request.lifetime, seed, is_rehearsal=request.is_rehearsal
            )
        deploy, plan = plan_deploy(tx.view, self.factory, copy, original, request)
        # The caller's roles now extend to the copy. It has nothing to lose, and it is closed, so no risk applies.
        stage = partial(
            deploys.deploy,
            factory=self.factory,
            request=deploy,
            access=self.permissions.access(tx.view, peer),
        )
        response = self.permissions.authorized(peer, stage, [ALL_RISKS])(tx)
        if request.action == "start":
            previews.put(tx, replace(_find_copy(tx.view, copy.stack, copy.of), is_filling=False))
        if copy.is_rehearsal and response.stack_revision:
            require_domains(tx, copy.of, deploy, response.stack_revision.number)
        return replace(plan, revision=None if request.action == "plan" else response.stack_revision)

    def _keep(self, request: CopyStackRequest, peer: Peer, tx: Transaction) -> CopyPlan:
        stack = request.stack
        self._authorize(tx.view, peer, stack, "keep")
        copy = _find_copy(tx.view, stack, tx.view.stack(stack).owner)
        if copy.is_rehearsal and not request.is_rehearsal:
            raise Invalid(f"{stack} ends with its rehearsal: for a copy that lasts, use `pyswarm stack copy`")
        lifetime = tx.now - copy.created_at + LEASE if copy.is_rehearsal else 0.0
        previews.put(tx, replace(copy, lifetime=lifetime))
        return CopyPlan(code=RestoredCode(stack=copy.of))

    def _authorize(self, view: View, peer: Peer, stack: str, verb: str) -> None:
        access = self.permissions.access(view, peer)
        if not access.may("operator", stack):
            raise PermissionDenied(
                f"{access.name} may not {verb} stack {stack}: this requires the operator role for it"
            )


def _find_copy(view: View, stack: str, original: str) -> Preview:
    copy = view.stack(stack).preview
    if copy is None or not copy.is_copy or copy.of != original:
        raise NotFound(t"there is no temporary copy {stack}: see `pyswarm stack ls`")
    refuse_if_removed(copy)
    return copy
