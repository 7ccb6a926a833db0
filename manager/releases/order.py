"""Keeps a stack's changes in the order in which they started. Does no I/O.

A deploy reads its start before it builds, and submits it with the stack. Nothing is locked meanwhile, so a client that
dies blocks nobody."""

from dataclasses import replace

from manager.core import closing
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.recording import leave_restore_points
from manager.stacks import notes
from pyswarm.api import DeployRequest, Release
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import DeployStart, Service, ServiceCount, StackOrder, StackRevision
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint

MAX_REMOVED = 1000
"""The number of removed stacks that are remembered."""


def of_stack(view: View, stack: str) -> StackOrder:
    return view.get(StackOrder, stack) or StackOrder(id=stack)


def start(view: View, stack: str, now: float) -> DeployStart:
    return DeployStart(changes=of_stack(view, stack).changes, time=now)


def effective_start(order: StackOrder, stated: DeployStart | None) -> DeployStart:
    """Return a change's start. Without a plausible stated one, it follows every deploy that has started so far."""
    return stated if stated and stated.changes <= order.changes else DeployStart(changes=order.changes + 1)


def check(order: StackOrder, release: Release) -> None:
    """Refuse a deploy that would replace a change which started after it."""
    started = effective_start(order, release.start)
    if not started.precedes(order.latest):
        return
    author = order.author or ("an image update" if order.trigger == "image" else "another user")
    change = f"made revision {order.revision}" if order.revision else "removed the stack"
    # After a Conflict, a git deploy starts again by itself. That must not replace a user's change.
    error = Invalid if release.git_attempt and order.trigger != "image" else Conflict
    raise error(
        f"stack {order.id}: {author} {change} after this deploy started, so nothing was changed: "
        "deploy again to replace the newer change"
    )


def refuse_during_pre_deploy(view: View, stack: str) -> None:
    for revision in view.revisions(stack):
        if is_at_checkpoint(revision):
            raise Conflict(
                t"stack {stack}: revision {revision.number} is taking its checkpoint: wait for it, "
                t"or cancel that revision with `pyswarm stack cancel {stack}`"
            )
        if revision.state == "pre_deploy" and view.get(Service, revision.job) is not None:
            raise Conflict(
                t"stack {stack}: the pre_deploy command of revision {revision.number} is still running: wait for it, "
                t"or cancel that revision with `pyswarm stack cancel {stack}`"
            )
        if revision.state == "pre_deploy":
            raise Conflict(f"stack {stack}: revision {revision.number} is being cancelled: try again")


def scaled_since(order: StackOrder, started: DeployStart | None) -> set[str]:
    return {scaling.service for scaling in order.scaled if started and scaling.count > started.changes}


def note_change(tx: Transaction, revision: StackRevision) -> None:
    """Refuse from now on the deploys that started before this revision."""
    order = of_stack(tx.view, revision.stack)
    started = effective_start(order, revision.start)
    tx.put(
        replace(
            order,
            changes=order.changes + 1,
            latest=started,
            revision=revision.number,
            author=revision.author,
            trigger=revision.trigger,
            scaled=tuple(scaling for scaling in order.scaled if scaling.count > started.changes),
            abandoned=False,
            purged_images=(),
        )
    )
    if revision.number:
        closing.settle_left_setting(tx, revision.stack)


def note_scaling(tx: Transaction, stack: str, service: str) -> None:
    order = of_stack(tx.view, stack)
    scaling = ServiceCount(service=service, count=order.changes + 1)
    others = (other for other in order.scaled if other.service != service)
    tx.put(replace(order, changes=scaling.count, scaled=(*others, scaling)))


def note_pinned_services(tx: Transaction, request: DeployRequest) -> None:
    """Record which services have a digest in their files. The request's tags must not have been resolved yet."""
    order = of_stack(tx.view, request.stack)
    pinned = {name for name in order.pinned_in_files if tx.view.service_named(name)}
    for spec in request.services:
        tag, _, digest = spec.task.container.image.partition("@")
        if digest and tag not in request.built_images:
            pinned.add(spec.name)
        else:
            pinned.discard(spec.name)
    if tx.view.revisions(request.stack) and pinned != set(order.pinned_in_files):
        tx.put(replace(order, pinned_in_files=tuple(sorted(pinned))))


def note_removal(tx: Transaction, stack: str) -> None:
    note_change(tx, StackRevision(id="", stack=stack, author=tx.by))
    leave_restore_points(tx, stack)
    closing.leave_setting(tx, stack)
    notes.remember(tx, stack, cluster_notes=(), project_notes=())
    tx.put(replace(of_stack(tx.view, stack), removed_services=()))
    _forget_old_removals(tx)


def note_last_images(tx: Transaction, stack: str) -> None:
    """Remember the images of a stack whose history is about to end. After a rollback, the newest build is not live."""
    if images := {image for revision in tx.view.revisions(stack)[-2:] for image in revision.images}:
        tx.put(replace(of_stack(tx.view, stack), last_images=tuple(sorted(images))))


def note_purge(tx: Transaction, stack: str) -> None:
    order = of_stack(tx.view, stack)
    tx.put(replace(order, purged_images=order.last_images, purged_at=tx.now))


def note_abandoned(tx: Transaction, stack: str) -> None:
    if tx.view.revisions(stack):
        tx.put(replace(of_stack(tx.view, stack), abandoned=True))


def _forget_old_removals(tx: Transaction) -> None:
    removed = [order for order in tx.view.all(StackOrder) if not tx.view.revisions(order.id)]
    for order in sorted(removed, key=lambda order: (order.meta.updated_at, order.id))[:-MAX_REMOVED]:
        tx.delete(order)
