"""The Control method that tells the risks of writes without making them."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager import risks
from manager.auth.permissions import Permissions
from manager.backups.handlers import BackupService
from manager.control.image_removals import ImageRemovals
from manager.control.objects import ObjectService
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.staged import Disks, Staged, list_drained
from manager.core.state import View
from manager.core.writes import dry_run
from manager.mounts.mount_contents import find_contents
from manager.nodes.disk_survey import DiskSurvey
from manager.nodes.reboot_requests import stage_reboots
from manager.nodes.removal_risks import list_removed
from manager.releases.handlers.deploys import DeployService
from manager.releases.handlers.revisions import RevisionService
from manager.stacks.variables import VariableService
from manager.users import handlers as user_handlers
from pyswarm.api import (
    CheckRisksRequest,
    DeployRequest,
    RisksResponse,
    RollbackStackRequest,
    SpecBox,
    WriteBox,
)
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import Node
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


@dataclass(frozen=True)
class RiskService:
    controller: Controller
    permissions: Permissions
    objects: ObjectService
    deploys: DeployService
    revisions: RevisionService
    variables: VariableService
    disk_survey: DiskSurvey
    image_removals: ImageRemovals

    async def check(self, request: CheckRisksRequest, peer: Peer) -> RisksResponse:
        if len(request.writes) > MAX_WRITES:
            raise Invalid(f"one command can change at most {MAX_WRITES:,} objects")

        writes = await self._pin_images(request.writes, peer)
        removed_images = await self._list_removed_images(writes, peer)

        def find(disks: Disks, tx: Transaction) -> tuple[RisksResponse, list[Node], list[Node]]:
            release, disks = self._stage_all(tx, writes, peer), replace(disks, removed_images=removed_images)
            deploy = release if isinstance(release, DeployRequest) else None
            staged = Staged(
                tx, self.permissions.factory, release.stack if release else "", disks, request=deploy
            )
            return RisksResponse(risks=risks.find(staged)), list_drained(staged), list_removed(staged)

        response, drained, removed = await self.controller.submit(partial(dry_run, partial(find, Disks())))
        if (
            drained or removed
        ):  # the first run has shown which nodes to ask, and that the caller may change them
            disks = await self.disk_survey.take(drained, removed)
            response, _, _ = await self.controller.submit(partial(dry_run, partial(find, disks)))
        return response

    backups: BackupService

    async def _list_removed_images(self, writes: Sequence[WriteBox], peer: Peer) -> list[str]:
        images: list[str] = []
        for command in filter(None, (write.node_command for write in writes)):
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
        pinning = self.deploys.pinning
        if write.deploy:
            services, _ = await pinning.pinned_for_deploy(peer, write.deploy)
            return replace(write, deploy=replace(write.deploy, services=tuple(services)))
        if write.create:
            [spec], _ = await pinning.pinned(peer, _list_specs(write), write.create.resolve_image)
            return replace(write, create=replace(write.create, spec=SpecBox(service=spec)))
        assert write.update is not None
        [spec], _ = await pinning.pinned(peer, _list_specs(write), write.update.resolve_image)
        return replace(write, update=replace(write.update, spec=SpecBox(service=spec)))

    def _stage_all(
        self, tx: Transaction, writes: Sequence[WriteBox], peer: Peer
    ) -> DeployRequest | RollbackStackRequest | None:
        """Stage the writes that would succeed, and return the last that deploys or rolls back a stack, if any."""
        release = None
        for write in writes:
            mark = len(tx.changes)
            try:
                self._stage(tx, write, peer)
            except PyswarmError:  # the write itself reports this
                tx.undo(mark)
                continue
            release = write.deploy or write.rollback_stack or release
        return release

    def _stage(self, tx: Transaction, write: WriteBox, peer: Peer) -> None:
        """Stage a write as its own method would, and raise PermissionDenied unless the caller may make it."""
        access, mark = self.permissions.begin(tx, peer), len(tx.changes)
        if write.change_variables:
            self.variables.stage(tx, write.change_variables, peer)
            return  # it checks the role itself, because users may not write its records directly
        if write.create:
            self.objects.stage_create(tx, write.create, peer)
        elif write.update:
            self.objects.stage_update(tx, replace(write.update, version=0), peer)
        elif write.remove:
            self.objects.stage_remove(tx, write.remove)
        elif write.deploy:
            self.deploys.stage_deploy(tx, replace(write.deploy, dry_run=True), peer)
        elif write.remove_stack:
            self.deploys.stage_removal(tx, write.remove_stack, peer)
        elif write.rollback_stack:
            self.revisions.stage_rollback(tx, write.rollback_stack, peer)
        elif write.reboot_nodes:
            stage_reboots(tx, write.reboot_nodes)
        elif write.set_up_backups:
            self.backups.stage(tx, write.set_up_backups, created=False)
        elif write.save_user:
            user_handlers.stage_save(tx, write.save_user)
        elif write.remove_user:
            user_handlers.stage_removal(tx, write.remove_user)
        elif write.refill:
            self.objects.stage_refill(tx, write.refill, peer, is_trial=True)
        access.authorize(tx.view, tx.changes[mark:])
