"""Adds revisions to a stack's deployment history, and deletes old ones. The functions run inside the caller's
transaction on the cluster state."""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.bundles.references import mounted_bundles
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import Cipher, pack, unpack
from manager.core.state import View
from manager.releases import contents, order, scope
from manager.releases.outcome import health
from manager.releases.scope import Baseline
from manager.releases.views import RevisionScope
from pyswarm.api import RevisionContent
from pyswarm.errors import NoSuchObject, NotFound
from pyswarm.objects import Service, StackRevision
from pyswarm.rules.stacks.revisions import current, files_revision, in_progress, last_good, live_commit

KEPT_ROUNDS = 3
"""How many revisions made by `deploy --watch` (one for each round) a stack keeps."""


def find(view: View, stack: str, number: int) -> StackRevision:
    """Return a revision by its number. Raises NotFound."""
    revisions = view.revisions(stack)
    if not revisions:
        raise NoSuchObject("stack", stack)
    for revision in revisions:
        if revision.number == number:
            return revision
    kept = ", ".join(str(each.number) for each in revisions)
    raise NotFound(f"stack {stack} has no revision {number}: its history has {kept}")


def summary(revision: StackRevision) -> StackRevision:
    return replace(revision, content=b"", log=b"", output="")


def baseline(
    tx: Transaction, factory: ObjectFactory, stack: str, services: Sequence[Service] | None = None
) -> Baseline:
    """Return the stack as it is before a change. If the change is already staged, pass the earlier `services`."""
    services = contents.services_of(tx.view, stack) if services is None else services
    revision = current(tx.view.revisions(stack))
    return Baseline(
        revision=revision,
        recorded=contents.specs_by_name(unpack(factory, revision.content)) if revision else {},
        running={
            service.spec.name: contents.with_network_names(tx.view, service.spec) for service in services
        },
        health=health(tx.view, services, tx.now),
    )


def successor(
    tx: Transaction, revision: StackRevision, before: Baseline, content: RevisionContent
) -> StackRevision:
    """End the current revision, and return the new one with its scope and with what it takes over."""
    if not revision.automatic and revision.start is None:
        revision = replace(
            revision, start=order.effective_start(order.of_stack(tx.view, revision.stack), None)
        )
    previous = scope.closed(before, tx.now)
    if previous is not None:
        tx.put(previous)
        if revision.trigger in ("service", "image"):
            revision = replace(
                revision,
                live_commit=live_commit([previous]),
                declared_replicas=previous.declared_replicas,
                declared_names=previous.declared_names,
            )
    return scope.scoped(revision, replace(before, revision=previous), contents.specs_by_name(content))


def record(
    tx: Transaction,
    factory: ObjectFactory,
    revision: StackRevision,
    before: Baseline,
    content: RevisionContent,
) -> StackRevision:
    """Add the revision and its content to the stack's history, under the next revision number."""
    revision = successor(tx, revision, before, content)
    history = tx.view.revisions(revision.stack)
    number = history[-1].number + 1 if history else 1
    id = revision_id(revision.stack, number)
    revision = with_content(factory, replace(revision, id=id, number=number, started_at=tx.now), content)
    revision = replace(revision, build_node=revision.build_node or _inherited_build_node(revision, history))
    known = merge_build_sources((*history, revision))  # they outlast the revision that built the image
    revision = replace(
        revision, build_sources={image: known[image] for image in revision.images if image in known}
    )
    tx.put(revision)
    if not revision.automatic:
        order.note_change(tx, revision)
    _trim(tx, revision.stack)
    return revision


def merge_build_sources(history: Iterable[StackRevision]) -> dict[str, str]:
    """Return the digest of the sources from which each pinned image was last built."""
    return {image: digest for revision in history for image, digest in revision.build_sources.items()}


def revision_id(stack: str, number: int) -> str:
    return f"{hashlib.sha256(stack.encode()).hexdigest()[:24]}-{number}"


def _inherited_build_node(revision: StackRevision, history: Sequence[StackRevision]) -> str:
    """Return the build node for a revision that built nothing, such as a rollback or an edit: that of the newest
    revision with the most images in common."""
    images = set(revision.images)
    source = max(history, key=lambda old: (len(images.intersection(old.images)), old.number), default=None)
    return source.build_node if source else ""


def with_content(cipher: Cipher, revision: StackRevision, content: RevisionContent) -> StackRevision:
    return replace(
        revision,
        content=pack(cipher, content),
        digest=contents.digest(content),
        protection_digest=contents.digest_protection(content),
        images=contents.images(content),
        files=contents.file_ids(content),
        bundles=tuple(sorted(mounted_bundles(spec.task for spec in content.services))),
        has_sources=content.sources is not None,
        has_trimmed_sources=content.sources is not None and content.sources.is_trimmed,
    )


def trim_histories(tx: Transaction) -> None:
    """Apply a lowered `stack_history_limit` now, instead of at each stack's next revision."""
    for stack in sorted({revision.stack for revision in tx.view.all(StackRevision)}):
        _trim(tx, stack)


def _trim(tx: Transaction, stack: str) -> None:
    """Delete the stack's oldest revisions beyond `stack_history_limit`, except those that a rollback needs. Revisions
    made by `deploy --watch` do not count towards the limit. The newest `KEPT_ROUNDS` of them are kept, unless they are
    older than a revision that the limit deletes."""
    history = tx.view.revisions(stack)
    kept = {revision.number for revision in _needed(history) if revision is not None}
    releases, rounds = ([each for each in history if each.from_watch == flag] for flag in (False, True))
    excess = max(0, len(releases) - tx.view.settings.stack_history_limit)
    old = [each for each in releases if each.number not in kept][:excess]
    outdated = (each for each in rounds[-KEPT_ROUNDS:] if old and each.number < old[-1].number)
    for revision in (*old, *rounds[:-KEPT_ROUNDS], *outdated):
        if revision.number not in kept:
            tx.delete(revision)


def _needed(history: Sequence[StackRevision]) -> Iterable[StackRevision | None]:
    live = current(history) or history[-1]
    yield from (history[-1], live, files_revision(history))
    yield next((revision for revision in reversed(history) if revision.state == "succeeded"), None)
    # A failed revision is reported only when its automatic rollback has ended.
    yield from (revision for revision in history if revision.rolled_back_by == live.number)
    earlier = history
    if in_progress(live):
        since = live.guard.since if live.guard else live.number
        earlier = [revision for revision in history if revision.number < since]
        yield from history[len(earlier) :]
    for name in RevisionScope.of(live).involved:
        yield last_good(earlier, name)
