"""Records changes to a stack's services that are made outside a deploy, for example by `service update`."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.data.restore_points.recording import leave_restore_points
from manager.releases import contents, history, order, removals, scope
from manager.releases.views import RevisionScope, updated
from manager.stacks import variables
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import (
    Network,
    Service,
    StackRevision,
)
from pyswarm.rules.stacks.revisions import current
from pyswarm.status.risks import name_refusing

SAME_DEPLOY_WINDOW = 30.0
"""Changes by one user to different services of a stack are merged into one revision if they are at most this many
seconds apart. This is needed because Docker's client deploys a stack one service at a time."""


def record_changes(tx: Transaction, factory: ObjectFactory) -> None:
    """Record the transaction's changes to services. Scaling, stopping and restarting make no revision."""
    originals: dict[str, Service | None] = {}
    edited: set[str] = set()
    for change in tuple(tx.changes):
        before, after = change.of(Service)
        originals.setdefault(change.obj.id, before)
        specs = [service.spec for service in (before, after) if service and not service.pending_delete]
        for stack in set(map(recorded_stack, specs)) - {""}:
            old, new = specs[0], specs[-1]
            if len(specs) == 1 or contents.comparable_spec(old) != contents.comparable_spec(new):
                edited.add(stack)
            elif (old.mode.replicas, old.stopped) != (new.mode.replicas, new.stopped):
                order.note_scaling(tx, stack, new.name)
    # A restore records its own revision.
    recorded = {
        new.stack for old, new in (change.of(StackRevision) for change in tx.changes) if new and not old
    }
    if restore := Staged(tx, factory).find_restore():  # its data's risks were not known when it was made
        tx.put(replace(restore, accepted_risks=name_refusing(tx.risks)))
    for stack in sorted(edited - recorded):
        untouched = [
            service for service in contents.services_of(tx.view, stack) if service.id not in originals
        ]
        touched = [
            service for service in originals.values() if service and recorded_stack(service.spec) == stack
        ]
        _record_edit(tx, factory, stack, [*untouched, *touched])
    _note_emptied_stacks(tx, factory)


def _note_emptied_stacks(tx: Transaction, factory: ObjectFactory) -> None:
    """Treat the variables of a stack without services and networks as `stack rm` does. Docker's client removes a
    stack piece by piece. A service that is removed only to be created again leaves its networks."""
    kinds = (Service, Network)
    touched = {stack_of(change.obj) for change in tx.changes if isinstance(change.obj, kinds)}
    for stack in map(tx.view.stack, sorted(touched - {""})):
        members = (*stack.members(Service), *stack.members(Network))
        if stack.revisions and not stack.preview and all(member.pending_delete for member in members):
            variables.leave(tx, factory, stack.name)
            leave_restore_points(tx, stack.name)


def _record_edit(
    tx: Transaction, factory: ObjectFactory, stack: str, services_before: Sequence[Service]
) -> None:
    order.refuse_during_pre_deploy(tx.view, stack)
    content = contents.snapshot(tx.view, stack)
    before = history.baseline(tx, factory, stack, services_before)
    changed = scope.changed_services(before.running, contents.specs_by_name(content))
    revision = StackRevision(
        id="",
        stack=stack,
        trigger="service",
        author=tx.by,
        changed=tuple(changed),
        applied_at=tx.now,
        accepted_risks=name_refusing(tx.risks),
    )
    revisions = tx.view.revisions(stack)
    is_merged = bool(revisions) and _continues(revisions[-1], revision)
    if contents.specs_by_name(content).keys().isdisjoint(changed):
        # Removals join only removals, so that the revision before them has the whole stack.
        is_merged = is_merged and before.recorded.keys().isdisjoint(revisions[-1].changed)
    if is_merged:
        revision = _merged(revisions[-1], history.successor(tx, revision, before, content))
        tx.put(history.with_content(factory, revision, content))
        order.note_change(tx, revision)
    else:
        history.record(tx, factory, revision, before, content)
    if not content.services:
        _end_stack(tx, factory, stack, current(revisions[:-1] if is_merged else revisions))


def _end_stack(tx: Transaction, factory: ObjectFactory, stack: str, live: StackRevision | None) -> None:
    """Handle the removal of a stack's last service. Docker's client removes its secrets next."""
    if not tx.view.stack(stack).preview:
        removals.record(tx, factory, stack, live)
    _pause_repository(tx, stack)
    if not _was_deployed(tx.view.revisions(stack)):
        for revision in tx.view.revisions(stack):
            tx.delete(revision)
        order.note_removal(tx, stack)


def _was_deployed(revisions: Sequence[StackRevision]) -> bool:
    """Return whether the history outlasts the last service: it may have the only copy of the stack's files.

    A stack that only Docker's client has made has none, and ends with its last service, as in Swarm."""
    return any(revision.trigger in ("deploy", "web", "git") for revision in revisions)


def _pause_repository(tx: Transaction, stack: str) -> None:
    if (source := tx.view.stack(stack).repository) is not None and source.settings.follow:
        # Docker's client removes a stack one service at a time. The next git commit must not deploy it again.
        tx.put(replace(source, paused=True, requested=False, attempt="", preparing=""))


def _continues(last: StackRevision, new: StackRevision) -> bool:
    return (
        (last.trigger, last.author) == (new.trigger, new.author)
        and last.state != "failed"  # its outcome must stay in the history
        and new.applied_at - last.applied_at <= SAME_DEPLOY_WINDOW
        and RevisionScope.of(last).changed.isdisjoint(RevisionScope.of(new).changed)
    )


def _merged(last: StackRevision, new: StackRevision) -> StackRevision:
    merged = updated(new, RevisionScope.of(last).merged_with(RevisionScope.of(new)))
    merged = replace(
        merged,
        headlines=tuple(dict.fromkeys(last.headlines + new.headlines)),
        accepted_risks=tuple(sorted({*last.accepted_risks, *new.accepted_risks})),
    )
    return replace(merged, id=last.id, meta=last.meta, number=last.number, started_at=last.started_at)
