"""Stages any write as its own method would, for a dry run."""

from dataclasses import dataclass, replace

from manager.auth.permissions import Permissions
from manager.cluster.backup_handlers import BackupService
from manager.cluster.handlers import ClusterService
from manager.control.objects import ObjectService
from manager.core.planner import Transaction
from manager.domains.certificates.handlers import stage_renewal
from manager.nodes.reboot_requests import stage_reboots
from manager.notifications import handlers as channel_handlers
from manager.releases.git.handlers import GitService
from manager.releases.handlers.deploys import DeployService
from manager.releases.handlers.revisions import RevisionService
from manager.stacks.variables import VariableService
from manager.users import handlers as user_handlers
from pyswarm.api import WriteBox
from pyswarm.api.planned_methods import PLANNED_METHODS
from pyswarm.errors import PermissionDenied
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class Stager:
    permissions: Permissions
    objects: ObjectService
    deploys: DeployService
    revisions: RevisionService
    variables: VariableService
    backups: BackupService
    git: GitService
    cluster: ClusterService

    def stage(self, tx: Transaction, write: WriteBox, peer: Peer) -> None:
        """Stage a write and raise PermissionDenied unless the caller may make it."""
        access, mark = self.permissions.begin(tx, peer), len(tx.changes)
        method = PLANNED_METHODS.get(type(write.request))
        if (
            method and method.user_role == "admin" and not access.everything
        ):  # before an error tells what exists
            raise PermissionDenied(f"{access.name} may not do this: it requires the admin role")
        if self._stage_self_checking(tx, write, peer):
            return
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
        elif write.replacement:
            self.objects.stage_replacement(tx, write.replacement, peer, is_trial=True)
        elif write.remove_channel:
            channel_handlers.stage_removal(tx, write.remove_channel)
        elif write.cancel_release:
            self.revisions.stage_cancel(tx, write.cancel_release, peer)
        elif write.rotate_tokens:
            self.cluster.stage_rotation(tx, write.rotate_tokens)
        access.authorize(tx.view, tx.changes[mark:])

    def _stage_self_checking(self, tx: Transaction, write: WriteBox, peer: Peer) -> bool:
        """Stage a write that checks the role itself, because users may not write its records directly. Returns False
        for any other."""
        if write.change_variables:
            self.variables.stage(tx, write.change_variables, peer)
        elif write.change_git:
            self.git.stage_change(tx, write.change_git, peer)
        elif write.renew_certificate:
            stage_renewal(tx, write.renew_certificate, peer)
        else:
            return False
        return True
