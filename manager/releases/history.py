"""Adds revisions to a stack's deployment history, and deletes old ones. The functions run inside the caller's
transaction on the cluster state."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import replace

from manager.bundles.references import mounted_bundles
from manager.control.stacks import Builder
from manager.planner import Transaction
from manager.releases import content as contents
from manager.releases.outcome import has_converged
from manager.state import Changed
from pyswarm.api import RevisionContent
from pyswarm.objects import GitSource, Service, StackRevision
from pyswarm.status.revisions import current, recorded_stack

SAME_DEPLOY_WINDOW = 30.0
"""Changes by one user to different services of a stack are merged into one revision if they are at most this many
seconds apart. This is needed because Docker's client deploys a stack one service at a time."""


def record(
    tx: Transaction, builder: Builder, revision: StackRevision, content: RevisionContent
) -> StackRevision:
    """Add the revision and its content to the stack's history, under the next revision number.

    If an earlier revision is still rolling out, it is marked as succeeded if its services have converged, and as
    superseded otherwise."""
    history = tx.view.revisions(revision.stack)
    for earlier in history:
        if earlier.state == "deploying":
            state = "succeeded" if has_converged(tx.view, earlier, tx.now) else "superseded"
            tx.put(replace(earlier, state=state, finished_at=tx.now))
    number = history[-1].number + 1 if history else 1
    id = f"{hashlib.sha256(revision.stack.encode()).hexdigest()[:24]}-{number}"
    revision = with_content(builder, replace(revision, id=id, number=number, started_at=tx.now), content)
    tx.put(revision)
    _trim(tx, revision.stack)
    return revision


def with_content(builder: Builder, revision: StackRevision, content: RevisionContent) -> StackRevision:
    return replace(
        revision,
        content=contents.pack(builder, content),
        images=contents.images(content),
        files=contents.file_ids(content),
        bundles=tuple(sorted(mounted_bundles(spec.task for spec in content.services))),
        has_sources=content.sources is not None,
    )


def trim_histories(tx: Transaction) -> None:
    """Apply a lowered `stack_history_limit` now, instead of at each stack's next revision."""
    for stack in sorted({revision.stack for revision in tx.view.all(StackRevision)}):
        _trim(tx, stack)


def _trim(tx: Transaction, stack: str) -> None:
    """Delete the stack's oldest revisions until no more than `stack_history_limit` remain. The current revision and the
    last successful one are always kept, no matter how many failed deploys follow them."""
    history = tx.view.revisions(stack)
    last_successful = next((each for each in reversed(history) if each.state == "succeeded"), None)
    kept = {each.id for each in (history[-1], current(history), last_successful) if each is not None}
    excess = max(0, len(history) - tx.view.settings.stack_history_limit)
    for revision in [each for each in history if each.id not in kept][:excess]:
        tx.delete(revision)


def record_changes(tx: Transaction, builder: Builder) -> None:
    """Record a revision when a stack's service is changed outside a deploy, for example by `service update`."""
    changed: dict[str, set[str]] = {}
    for change in tuple(tx.changes):
        for stack, service in _changed_services(change):
            changed.setdefault(stack, set()).add(service)
    for stack, services in sorted(changed.items()):
        _record_change(tx, builder, stack, services)


def _changed_services(change: Changed) -> Iterable[tuple[str, str]]:
    """Return (stack, service name) for the old and the new version of a changed service. Returns nothing if the change
    needs no stack revision, for example because the service was only scaled."""
    specs = [each.spec for each in change.of(Service) if each is not None and not each.pending_delete]
    found = [(stack, spec.name) for spec in specs if (stack := recorded_stack(spec))]
    if found and len(specs) == 2 and contents.comparable_spec(specs[0]) == contents.comparable_spec(specs[1]):
        return ()
    return found


def _record_change(tx: Transaction, builder: Builder, stack: str, services: set[str]) -> None:
    history = tx.view.revisions(stack)
    last = history[-1] if history else None
    if last is not None and last.state == "pre_deploy":
        return  # the pending revision is about to replace these specs
    content = contents.snapshot(tx.view, stack)
    if not content.services:
        for revision in history:
            tx.delete(revision)
        if (source := tx.view.get(GitSource, stack)) is not None and source.settings.follow:
            # Docker's client removes a stack one service at a time. The next git commit must not deploy it again.
            tx.put(replace(source, paused=True, requested=False, attempt="", preparing=""))
        return
    revision = _revision_of_running(tx, stack, content)
    revision = replace(revision, trigger="service", author=tx.by, changed=tuple(sorted(services)))
    if last is None or not _continues(last, revision):
        record(tx, builder, revision, content)
        return
    changed = tuple(sorted({*last.changed, *services}))
    revision = replace(revision, id=last.id, meta=last.meta, number=last.number, started_at=last.started_at)
    tx.put(with_content(builder, replace(revision, changed=changed), content))


def _continues(last: StackRevision, new: StackRevision) -> bool:
    return (
        (last.trigger, last.author) == (new.trigger, new.author)
        and new.applied_at - last.applied_at <= SAME_DEPLOY_WINDOW
        and not set(last.changed) & set(new.changed)
    )


def unrecorded(builder: Builder, history: list[StackRevision], running: RevisionContent) -> bool:
    """Return whether the stack's services as they are now (`running`) differ from the newest revision in its `history`.
    That happens if a manager with an older pyswarm version, which records no revisions, created or changed them.

    Returns False if the newest revision did not succeed. A difference is then expected, because services can roll back
    a failed update by themselves."""
    if not running.services or not history:
        return bool(running.services)
    if history[-1].state != "succeeded":
        return False
    recorded = contents.unpack(builder, history[-1].content).services
    return list(map(contents.comparable_spec, recorded)) != list(
        map(contents.comparable_spec, running.services)
    )


def adopt(tx: Transaction, builder: Builder, stack: str) -> None:
    """Record the stack's current services as a new revision if they differ from the newest revision in its history.

    See `unrecorded` for when that happens."""
    running = contents.snapshot(tx.view, stack)
    if unrecorded(builder, tx.view.revisions(stack), running):
        record(tx, builder, _revision_of_running(tx, stack, running), running)


def _revision_of_running(tx: Transaction, stack: str, running: RevisionContent) -> StackRevision:
    services = tuple(spec.name for spec in running.services)
    return StackRevision(id="", stack=stack, trigger="existing", services=services, applied_at=tx.now)
