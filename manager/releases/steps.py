"""Ends the current step of a revision, and starts the next one. Each step is one store transaction."""

from __future__ import annotations

from dataclasses import replace

from manager.control.auth.rbac import Access
from manager.control.stacks import Builder
from manager.planner import Transaction
from manager.releases.deploys import conclude
from manager.releases.outcome import Outcome
from pyswarm.api import DeployResponse
from pyswarm.errors import NotFound
from pyswarm.objects import StackRevision
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.revisions import in_progress


def cancel(tx: Transaction, builder: Builder, stack: str, access: Access) -> DeployResponse:
    """Fail the stack's newest revision in progress and, unless it is a rollback, undo its changes."""
    revision = next(filter(in_progress, reversed(tx.view.revisions(stack))), None)
    if revision is None:
        raise NotFound(f"stack {stack} has no release in progress")
    outcome = Outcome(reason(Code.RELEASE_CANCELLED, user=access.name))
    conclude(tx, builder, replace(revision, atomic=not revision.restores), outcome, lambda: access)
    cancelled = tx.view.get(StackRevision, revision.id)
    return DeployResponse(stack_revision=cancelled and replace(cancelled, content=b""))
