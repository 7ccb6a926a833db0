"""The Control method that tells the risks and effects of writes without making them."""

import itertools
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager import effects, risks
from manager.control.image_removals import ImageRemovals
from manager.control.staging import Stager
from manager.core.controller import Controller
from manager.core.effects import Draft
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.staged import Disks, Staged, list_drained
from manager.core.state import View
from manager.core.writes import dry_run
from manager.mounts.mount_contents import find_contents
from manager.nodes.disk_survey import DiskSurvey
from manager.nodes.removal_risks import list_removed
from manager.releases import edits
from manager.releases.handlers.pinning import ImagePinning
from pyswarm.api import (
    CheckRisksRequest,
    DeployRequest,
    Effect,
    NodeCommand,
    RisksResponse,
    SpecBox,
    WriteBox,
)
from pyswarm.api.planned_methods import PLANNED_METHODS
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.next_steps import steps_of
from pyswarm.objects import Node, Reason
from pyswarm.specs import ServiceSpec
from pyswarm.transport.rpc import Peer

MAX_WRITES = 10_000
"""The most writes in one request. The control loop waits while they are staged."""


def _list_specs(write: WriteBox) -> Sequence[ServiceSpec]:
    if request := write.create or write.update:
        return [request.spec.service] if request.spec.service else []
    return write.deploy.services if write.deploy else []


def _has_new_image_for_data(view: View, write: WriteBox) -> bool:
    for spec in _list_specs(write):
        service = view.service_named(spec.name)
        if service and service.spec.task.container.image == spec.task.container.image:
            continue
        if (service and service.contents) or view.inherited_volumes(spec.name) or find_contents(view, spec):
            return True
    return False


@dataclass(frozen=True, slots=True)
class _Trial:
    """What one dry run has shown."""

    risks: tuple[Reason, ...]
    drafts: Sequence[Draft]
    drained: Sequence[Node]
    removed: Sequence[Node]


@dataclass(frozen=True)
class RiskService:
    controller: Controller
    factory: ObjectFactory
    stager: Stager
    pinning: ImagePinning
    disk_survey: DiskSurvey
    image_removals: ImageRemovals

    async def check(self, request: CheckRisksRequest, peer: Peer) -> RisksResponse:
        if len(request.writes) > MAX_WRITES:
            raise Invalid(f"one command can change at most {MAX_WRITES:,} objects")
        if request.plan and not all(type(write.request) in PLANNED_METHODS for write in request.writes):
            raise Invalid("one of these writes has no plan: ask only for its risks")
        request = replace(request, writes=tuple(await self._pin_images(request.writes, peer)))
        commands = [write.node_command for write in request.writes if write.node_command]
        removed_images = await self._list_removed_images(commands, peer)

        async def run(disks: Disks) -> _Trial:
            disks = replace(disks, removed_images=removed_images)
            return await self.controller.submit(partial(dry_run, partial(self._try, request, peer, disks)))

        trial = await run(Disks())
        # The first run has shown which nodes to ask, and that the caller may change them.
        if trial.drained or trial.removed:
            trial = await run(await self.disk_survey.take(trial.drained, trial.removed))
        described = await self._add_sizes(trial.drafts)
        for command in commands if request.plan else ():
            described += await self.image_removals.describe(command, peer)
        return RisksResponse(risks=trial.risks, effects=tuple(described))

    def _try(self, request: CheckRisksRequest, peer: Peer, disks: Disks, tx: Transaction) -> _Trial:
        writes = self._stage_all(tx, request, peer)
        releases = [release for write in writes if (release := write.deploy or write.rollback_stack)]
        removals = [write.remove_stack for write in writes if write.remove_stack]
        staged = Staged(
            tx,
            self.factory,
            releases[-1].stack if releases else "",
            disks,
            request=releases[-1] if releases and isinstance(releases[-1], DeployRequest) else None,
            is_rollback=any(write.rollback_stack for write in writes),
            removed_stacks=[removal.stack for removal in removals],
        )
        tx.risks = risks.find(staged)
        # `ObjectService` records its writes in their stacks' histories, after it has found their risks.
        if request.plan and any(write.create or write.update or write.remove for write in writes):
            edits.record_changes(tx, self.factory)
        drafts = effects.find(staged) if request.plan else ()
        return _Trial(tx.risks, drafts, list_drained(staged), list_removed(staged))

    async def _add_sizes(self, drafts: Sequence[Draft]) -> list[Effect]:
        volumes = [draft.sized for draft in drafts if draft.sized]
        sizes = await self.disk_survey.describe_sizes(volumes) if volumes else {}
        return [
            Effect(
                kind=draft.kind,
                text=f"{draft.text} ({sizes[draft.sized.id]})" if draft.sized else draft.text,
                next_steps=steps_of(draft.text),
            )
            for draft in drafts
        ]

    async def _list_removed_images(self, commands: Sequence[NodeCommand], peer: Peer) -> list[str]:
        images: list[str] = []
        for command in commands:
            with suppress(PyswarmError):  # the write itself reports this
                images += await self.image_removals.rehearse(command, peer)
        return images

    async def _pin_images(self, writes: Sequence[WriteBox], peer: Peer) -> list[WriteBox]:
        """Pin images as the writes will, where it matters: a digest decides whether a service's data gets a new task,
        and which version of a database opens it."""
        needed = await self.controller.read(lambda view: [_has_new_image_for_data(view, w) for w in writes])
        pinned = list(writes)
        for index in itertools.compress(range(len(writes)), needed):
            with suppress(PyswarmError):  # the write itself reports this
                pinned[index] = await self._pin(writes[index], peer)
        return pinned

    async def _pin(self, write: WriteBox, peer: Peer) -> WriteBox:
        pinning = self.pinning
        if write.deploy:
            services, _ = await pinning.pinned_for_deploy(peer, write.deploy)
            return replace(write, deploy=replace(write.deploy, services=tuple(services)))
        if write.create:
            [spec], _ = await pinning.pinned(peer, _list_specs(write), write.create.resolve_image)
            return replace(write, create=replace(write.create, spec=SpecBox(service=spec)))
        assert write.update is not None
        [spec], _ = await pinning.pinned(peer, _list_specs(write), write.update.resolve_image)
        return replace(write, update=replace(write.update, spec=SpecBox(service=spec)))

    def _stage_all(self, tx: Transaction, request: CheckRisksRequest, peer: Peer) -> list[WriteBox]:
        """Stage the writes that would succeed, and return them. For a plan, raise the first error instead."""
        staged: list[WriteBox] = []
        for write in request.writes:
            mark = len(tx.changes)
            try:
                self.stager.stage(tx, write, peer)
            except PyswarmError:
                if request.plan:
                    raise
                tx.undo(mark)  # the write itself reports this
            else:
                staged.append(write)
        return staged
