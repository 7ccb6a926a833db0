"""Ends the current step of a revision, and starts the next one. Each step is one store transaction."""

from collections.abc import Callable, Collection
from dataclasses import replace

from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.core.free_names import RemovalPending
from manager.core.planner import Transaction
from manager.core.sealed import unpack
from manager.images.plan import refuse_lost_images
from manager.releases import contents, domains, history, order, pre_deploy, retries, rollbacks
from manager.releases.outcome import Outcome, rollback_blocker
from manager.releases.views import RevisionOutcome, RevisionProgress, RevisionScope, updated, views
from pyswarm.api import DeployResponse
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import Reason, Service, StackRevision
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint
from pyswarm.rules.stacks.revisions import (
    in_progress,
)
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason
from pyswarm.status.risks import require_accepted


def cancel(
    tx: Transaction, factory: ObjectFactory, stack: str, access: Access, lost_images: Collection[str] = ()
) -> DeployResponse:
    """Fail the stack's revision in progress and, unless it is a rollback, undo its changes."""
    revision = next(filter(in_progress, tx.view.revisions(stack)), None)
    if revision is None:
        raise NotFound(f"stack {stack} has no release in progress")
    outcome = Outcome(reason(Code.RELEASE_CANCELLED, user=access.name))
    conclude(tx, factory, revision, outcome, lambda: access, lost_images)
    cancelled = tx.view.get(StackRevision, revision.id)
    return DeployResponse(stack_revision=cancelled and history.summary(cancelled))


def conclude(
    tx: Transaction,
    factory: ObjectFactory,
    revision: StackRevision,
    outcome: Outcome,
    author: Callable[[], Access],
    lost_images: Collection[str] = (),
) -> None:
    """Record the outcome of the current step of a stack deploy (`revision`), and start the next step.

    A deploy takes its checkpoint, runs each `pre_deploy` command and then rolls out. A failed rollout may get an
    automatic rollback, which is refused if it needs one of the `lost_images`, or would stop a task that is starting
    with data.

    The next step runs with the current permissions of the user who started the deploy. The callback `author` returns
    those permissions. Raises RemovalPending if the step would create an object while an old one of the same name is
    still being removed."""
    revision = retries.count_missed_attempt(tx.view, factory, revision, outcome.failure)
    if is_at_checkpoint(revision):
        revision = replace(revision, output="")  # its outcome explains no failure
    if revision.state == "pre_deploy":
        progress = RevisionProgress.of(revision)
        pre_deploy.remove(tx, [progress.job])
        revision = updated(revision, progress.job_removed())
        failure = outcome.failure or _attempt(tx, author, lambda _: _continue(tx, factory, revision))
        if failure is not None:
            early = filter(None, (tx.view.get(Service, id) for id in progress.started_early))
            refusal = _blocker(tx, outcome, [service.spec.name for service in early])
            if refusal is None:
                pre_deploy.remove(tx, progress.started_early)
            ended = _ended(revision, failure, tx.now)
            tx.put(updated(ended, replace(RevisionOutcome.of(ended), rollback_refusal=refusal)))
        return
    ended = _ended(revision, outcome.failure, tx.now)
    tx.put(ended)
    names = views(ended).undone
    if outcome.failure is not None and outcome.failure.find(Code.DOMAIN_BROKEN):
        names -= {service.spec.name for service in domains.select_stateful(tx.view, names)}
    if names:

        def undo(access: Access) -> None:
            rollbacks.undo(tx, factory, ended, names, access)
            refuse_lost_images(tx.changes, lost_images)

        refusal = _blocker(tx, outcome, names) or _attempt(tx, author, undo)
        if refusal is not None:
            tx.put(updated(ended, replace(RevisionOutcome.of(ended), rollback_refusal=refusal)))


def _blocker(tx: Transaction, outcome: Outcome, names: Collection[str]) -> Reason | None:
    """Return why a failed revision must leave these services in place. Nothing blocks a user's cancellation."""
    cancelled = outcome.failure is not None and outcome.failure.code == Code.RELEASE_CANCELLED
    return None if cancelled else rollback_blocker(tx.view, names)


def _ended(revision: StackRevision, failure: Reason | None, now: float) -> StackRevision:
    progress = RevisionProgress.of(revision).ended("succeeded" if failure is None else "failed", now)
    return updated(revision, progress, replace(RevisionOutcome.of(revision), failure=failure))


def _continue(tx: Transaction, factory: ObjectFactory, revision: StackRevision) -> None:
    """Start the revision's next `pre_deploy` command or, after the last one, update its services."""
    pre_deploy.note_success(tx, revision)
    content = unpack(factory, revision.content)
    scope, progress = RevisionScope.of(revision), RevisionProgress.of(revision).command_succeeded()
    if progress.commands:
        tx.put(pre_deploy.start(tx, updated(revision, progress), content.services))
        return
    scaled = order.scaled_since(order.of_stack(tx.view, revision.stack), revision.start)
    specs = (spec for spec in content.services if spec.name in scope.awaited)
    deployed = contents.with_current_scale(tx.view, specs, scaled)
    response = rollbacks.apply_stored(
        tx, factory, revision.stack, replace(content, services=deployed), scope.removed
    )
    require_accepted(
        response.all_risks, revision.accepted_risks
    )  # the cluster may have changed during the commands
    revision = updated(revision, progress.applied(tx.now), scope.without_rescaling(scaled))
    content = replace(
        contents.snapshot(tx.view, revision.stack), sources=content.sources, declared=content.declared
    )
    tx.put(history.with_content(factory, revision, content))


def _attempt(
    tx: Transaction, author: Callable[[], Access], step: Callable[[Access], object]
) -> Reason | None:
    """Run one step of a deploy with the permissions of the user who started the deploy. The callback `author` returns
    those permissions. If the step is refused, undo its changes and return the reason."""
    mark = len(tx.changes)
    try:
        access = author()
        tx.by, tx.sees = access.name, access.sees
        step(access)
        access.authorize(tx.view, tx.changes[mark:])
    except RemovalPending:
        raise
    except PyswarmError as error:
        tx.undo(mark)
        return reason(Code.ERROR, detail=phrase("{}", error))
    return None
