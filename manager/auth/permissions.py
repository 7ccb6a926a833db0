"""Applies a caller's permissions to the reads and writes of a request."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from functools import partial

from manager import query
from manager.auth import authors, irreversible, reserved_secrets
from manager.auth.rbac import Access, access_of
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.staged import Disks, Staged
from manager.core.state import View
from pyswarm.api import DeployResponse
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Kind, Object, Reason, StackPreviews
from pyswarm.plumbing.clock import Clock
from pyswarm.status.risks import find_unknown_acceptances, require_accepted
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True)
class Permissions:
    controller: Controller
    clock: Clock
    factory: ObjectFactory
    find_risks: Callable[[Staged], tuple[Reason, ...]]
    report_openings: Callable[[Transaction], None]
    """Notifies the channels of what a transaction opens to strangers."""

    def access(self, view: View, peer: Peer) -> Access:
        return access_of(view, peer, self.clock.now())

    async def find(self, kind: Kind, ref: str, peer: Peer) -> Object:
        return await self.controller.read_latest(
            lambda view: query.find(view, kind, ref, self.access(view, peer).sees)
        )

    def begin(self, tx: Transaction, peer: Peer) -> Access:
        """Make the transaction the caller's, and return the caller's permissions."""
        access = self.access(tx.view, peer)
        tx.by, tx.sees, tx.operates = access.name, access.sees, partial(access.may, "operator")
        tx.only_deploys = access.only_deploys
        return access

    def authorized[T](
        self,
        peer: Peer,
        mutation: Callable[[Transaction], T],
        accepted_risks: Collection[str] | None = None,
        disks: Disks | None = None,
        *,
        is_trial: bool = False,
    ) -> Callable[[Transaction], T]:
        """Wrap a state change so that it runs with the caller's permissions. If it changes an object that the caller
        may not change, it raises PermissionDenied and has no effect. A refusing risk outside `accepted_risks` does the
        same with Unconfirmed, unless this `is_trial`: a dry run is how a client learns the risks."""

        def authorized(tx: Transaction) -> T:
            access = self.begin(tx, peer)
            result = mutation(tx)
            access.authorize(tx.view, tx.changes)
            unknown = find_unknown_acceptances(accepted_risks or ())
            if isinstance(result, DeployResponse):  # behind `pre_deploy`, its changes are no longer staged
                result = replace(result, other_risks=(*result.other_risks, *unknown))
                tx.risks = result.all_risks
            else:
                tx.risks = (*self.find_risks(Staged(tx, self.factory, disks=disks or Disks())), *unknown)
            # The record of the previews belongs to their original, which a change to a copy leaves alone.
            stacks = {stack_of(each.obj) for each in tx.changes if not isinstance(each.obj, StackPreviews)}
            if any(map(access.only_deploys, stacks)):
                irreversible.check_risks(access.name, tx.risks, accepted_risks or ())
            if not is_trial:
                require_accepted(tx.risks, accepted_risks or ())
            if access.everything:
                reserved_secrets.record_changed(tx, self.factory.unseal)
            else:
                reserved_secrets.record_operator(tx, access.name)
            authors.credit_git_secrets(tx, access)
            self.report_openings(tx)
            return result

        return authorized
