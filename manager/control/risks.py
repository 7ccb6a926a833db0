"""The Control method that tells the risks of writes without making them."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial

from manager.changes.reboots import stage_reboots
from manager.changes.risks import table
from manager.changes.risks.staged import Staged
from manager.control.deploys import DeployService
from manager.control.objects import ObjectService
from manager.control.permissions import Permissions
from manager.control.revisions import RevisionService
from manager.control.variables import VariableService
from manager.control.writes import dry_run
from manager.controller import Controller
from manager.planner import Transaction
from pyswarm.api import CheckRisksRequest, RisksResponse, WriteBox
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.transport.rpc import Peer

MAX_WRITES = 10_000
"""The most writes in one request. The control loop waits while they are staged."""


@dataclass(frozen=True)
class RiskService:
    controller: Controller
    permissions: Permissions
    objects: ObjectService
    deploys: DeployService
    revisions: RevisionService
    variables: VariableService

    async def check(self, request: CheckRisksRequest, peer: Peer) -> RisksResponse:
        if len(request.writes) > MAX_WRITES:
            raise Invalid(f"one command can change at most {MAX_WRITES:,} objects")

        def find(tx: Transaction) -> RisksResponse:
            deployed = ""
            for write in request.writes:
                mark = len(tx.changes)
                try:
                    self._stage(tx, write, peer)
                except PyswarmError:  # the write itself reports this
                    tx.undo(mark)
                    continue
                if release := write.deploy or write.rollback_stack:
                    deployed = release.stack
            return RisksResponse(risks=table.find(Staged(tx, self.permissions.factory, deployed)))

        return await self.controller.submit(partial(dry_run, find))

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
        access.authorize(tx.view, tx.changes[mark:])
