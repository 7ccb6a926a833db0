"""Applies a caller's permissions to the reads and writes of a request."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from manager import query
from manager.auth import authors, reserved_secrets
from manager.auth.rbac import Access, access_of
from manager.controller import Controller
from manager.notifications import protection
from manager.planner import Transaction
from manager.state import View
from pyswarm.clock import Clock
from pyswarm.objects import Kind, Object
from pyswarm.transport.rpc import Peer

T = TypeVar("T")


@dataclass(frozen=True)
class Permissions:
    controller: Controller
    clock: Clock
    unseal: Callable[[bytes], bytes]

    def access(self, view: View, peer: Peer) -> Access:
        return access_of(view, peer, self.clock.now())

    async def find(self, kind: Kind, ref: str, peer: Peer) -> Object:
        return await self.controller.read_latest(
            lambda view: query.find(view, kind, ref, self.access(view, peer).sees)
        )

    def authorized(self, peer: Peer, mutation: Callable[[Transaction], T]) -> Callable[[Transaction], T]:
        """Wrap a state change so that it runs with the caller's permissions. If it changes an object that the caller
        may not change, it raises PermissionDenied and has no effect."""

        def authorized(tx: Transaction) -> T:
            access = self.access(tx.view, peer)
            tx.by, tx.sees = access.name, access.sees
            result = mutation(tx)
            access.authorize(tx.view, tx.changes)
            if access.everything:
                reserved_secrets.record_changed(tx, self.unseal)
            else:
                reserved_secrets.record_operator(tx, access.name)
            authors.credit_git_secrets(tx, access)
            protection.report_openings(tx)
            return result

        return authorized
