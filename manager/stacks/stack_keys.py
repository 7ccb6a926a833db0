"""Keeps each stack's age key beside its stored variables. No method returns the private key."""

from dataclasses import dataclass, replace

from manager.auth.rbac import Access, access_of
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from manager.stacks.variables import check_stack_name
from pyswarm.api import StackKeyRequest, StackKeyResponse
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.identity.stack_kinds import HAS_OWN_KEY
from pyswarm.identity.stack_names import owner_of
from pyswarm.objects import StackVariables
from pyswarm.plumbing.clock import Clock
from pyswarm.sops import age
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class StackKeyService:
    controller: Controller
    factory: ObjectFactory
    clock: Clock

    async def stack_key(self, request: StackKeyRequest, peer: Peer) -> StackKeyResponse:
        def read(view: View) -> bytes:
            return _record(view, access_of(view, peer, self.clock.now()), request.stack).age_key

        def create(tx: Transaction) -> bytes:
            access = access_of(tx.view, peer, tx.now)
            record = _record(tx.view, access, request.stack)
            if not record.age_key:
                check_stack_name(owner_of(request.stack))
                stack = tx.view.stack(request.stack)
                if not HAS_OWN_KEY.holds(stack.kind):
                    raise Invalid(
                        t"all previews share one key: run `pyswarm stack key --previews {stack.owner}`"
                    )
                record = replace(record, age_key=self.factory.seal(age.new_private_key().encode()))
                tx.put(record)
                access.check_quota(tx.view, tx.changes)
            return record.age_key

        sealed = await (
            self.controller.submit(create) if request.create else self.controller.read_latest(read)
        )
        if not sealed:
            return StackKeyResponse()
        private_key = self.factory.unseal(sealed).decode()
        return StackKeyResponse(
            public_key=age.public_key(private_key), data_key=age.unwrap(request.wrapped_key, private_key)
        )


def _record(view: View, access: Access, stack: str) -> StackVariables:
    if not access.may("operator", owner_of(stack)):
        raise PermissionDenied(
            f"{access.name} may not use the key of stack {stack}: this requires the operator role for it"
        )
    return view.stack(stack).variables or StackVariables(id=stack)
