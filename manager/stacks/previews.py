"""Creates previews, keeps their settings, and begins their removal. The callers check the user's role."""

import itertools
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from manager.core.closing import close_as_copy
from manager.core.free_names import RemovalPending
from manager.core.planner import Transaction
from manager.core.state import View
from manager.stacks import changes
from pyswarm.api import DeployResponse
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.identity.stack_names import member_name, preview_stack_name, stack_of
from pyswarm.objects import (
    IdleBranch,
    Object,
    Preview,
    PreviewSettings,
    StackOrder,
    StackPreviews,
    unique_name,
)
from pyswarm.rules.stacks.preview_settings import MAX_LIFETIME, settings_problems
from pyswarm.rules.stacks.previews import LABEL_LENGTH, NAME_LENGTH, slug
from pyswarm.rules.tasks import rehearsals

MAX_NAME = 255


def record_of(view: View, stack: str) -> StackPreviews:
    return view.get(StackPreviews, stack) or StackPreviews(id=stack)


def own_settings(view: View, stack: str) -> PreviewSettings | None:
    """Return the settings that the stack's own deploys set. A preview sets its own only if production has none."""
    if preview := view.stack(stack).preview:
        return None if record_of(view, preview.of).settings else preview.settings
    return record_of(view, stack).settings


def save(tx: Transaction, record: StackPreviews) -> None:
    """Store the record, or delete it if it is empty."""
    if record == StackPreviews(id=record.id, meta=record.meta):
        tx.delete(record)
    elif record != tx.view.get(StackPreviews, record.id):
        tx.put(record)


def put(tx: Transaction, preview: Preview) -> None:
    record = record_of(tx.view, preview.of)
    by_stack = {each.stack: each for each in (*record.previews, preview)}
    save(tx, replace(record, previews=tuple(by_stack.values())))


def configure(tx: Transaction, stack: str, settings: PreviewSettings | None) -> None:
    """Store the settings from the stack's own deploy. They apply to the existing previews at once."""
    record = record_of(tx.view, stack)
    if settings is not None:
        _check(settings)
        configured = (
            each if each.is_rehearsal else replace(each, settings=settings) for each in record.previews
        )
        record = replace(record, previews=tuple(configured))
    save(tx, replace(record, settings=settings))


def _check(settings: PreviewSettings) -> None:
    for problem in settings_problems(settings):
        raise Invalid(f"x-pyswarm.previews.{problem.path[0]}: {problem.text}")


def is_valid_name(name: str) -> bool:
    # U+FFFD replaces the bytes of a branch's name that are not UTF-8, so git would not find the branch.
    return bool(name.strip()) and len(name) <= MAX_NAME and name.isprintable() and "\ufffd" not in name


def open_preview(tx: Transaction, stack: str, name: str, fallback: PreviewSettings | None) -> Preview:
    """Return the stack's preview of that name, which may be new, and postpone its expiry. `fallback` applies if the
    stack's own deploy has no settings."""
    record = record_of(tx.view, stack)
    if tx.view.stack(stack).preview:
        raise Invalid(f"stack {stack} is a preview, and cannot have previews of its own")
    if not is_valid_name(name):
        raise Invalid(f"a preview's name must have 1 to {MAX_NAME} printable characters in UTF-8")
    if (settings := record.settings or fallback) is None:
        raise Invalid(
            f"stack {stack} has no domain for previews until it is successfully deployed with "
            "`x-pyswarm: {previews: {domain: try.example.com}}` at the top level of its Compose file"
        )
    _check(settings)
    preview = record.named(name) or _new(tx, record, name, settings)
    preview = replace(preview, settings=settings, deployed_at=tx.now)
    put(tx, preview)
    return preview


def _new(tx: Transaction, record: StackPreviews, name: str, settings: PreviewSettings) -> Preview:
    stack = record.id
    _check_limit(record, settings)
    short, taken = slug(name, NAME_LENGTH), _taken_names(tx.view, preview_stack_name(stack, ""))
    return Preview(
        stack=next(own for own in _numbered(preview_stack_name(stack, short)) if own not in taken),
        of=stack,
        name=name,
        label=_choose_label(tx.view, short, stack),
        created_at=tx.now,
        creator=tx.by,
    )


def open_copy(
    tx: Transaction, stack: str, name: str, lifetime: float, seed: bytes, *, is_rehearsal: bool
) -> Preview:
    """Record the temporary copy `name` of a stack, and close it."""
    record = record_of(tx.view, stack)
    if preview := tx.view.stack(stack).preview:
        raise Invalid(f"stack {stack} is itself a copy of {preview.of}: copy that stack instead")
    if not 1 <= lifetime <= MAX_LIFETIME:
        raise Invalid("a copy's lifetime must be from 1s to 3650d")
    if (earlier := tx.view.stack(name).preview) and earlier.of == stack:
        if earlier.state == "active":
            raise Conflict(t"the name {name} is in use: choose another, or run `pyswarm stack rm {name}`")
        raise RemovalPending(
            f"an earlier copy named {name} is still being removed: choose another name",
            lambda view: view.stack(name).preview is None,
        )
    # Variables that were stored for this name beforehand are the caller's own only if her role covers the name.
    variables = tx.view.stack(name).variables
    is_prepared = variables and not variables.left and tx.operates(name)
    is_foreign = any(
        not tx.operates(name[:end])
        for end, letter in enumerate(name)
        if letter == "_" and tx.view.revisions(name[:end])
    )
    if is_foreign or _is_taken(tx.view, name, variables if is_prepared else None):
        raise Conflict(
            f"the name {name} is in use, or a removed stack has left something under it: choose another"
        )
    if is_rehearsal:
        settings, lifetime = rehearsals.SETTINGS, rehearsals.LEASE
    else:
        settings = record.settings or PreviewSettings()
        _check_limit(record, settings)
    copy = Preview(
        stack=name,
        of=stack,
        name=name,
        label=_choose_label(tx.view, slug(name, NAME_LENGTH), stack),
        settings=settings,
        created_at=tx.now,
        deployed_at=tx.now,
        is_copy=True,
        lifetime=lifetime,
        seed=seed,
        is_rehearsal=is_rehearsal,
        creator=tx.by,
        is_filling=True,
    )
    put(tx, copy)
    if order := tx.view.get(StackOrder, name):  # an earlier stack of this name may have been opened
        tx.delete(order)
    close_as_copy(tx, name, stack)
    return copy


def _check_limit(record: StackPreviews, settings: PreviewSettings) -> None:
    if sum(not preview.is_rehearsal for preview in record.active) >= settings.limit:
        raise Conflict(
            f"stack {record.id} has reached its limit of {settings.limit} previews: remove one with "
            "`pyswarm preview rm`, or raise x-pyswarm.previews.limit"
        )


def _is_taken(view: View, name: str, ignored: Object | None) -> bool:
    prefix = member_name(name, "")
    return bool({name, prefix} & {taken[: len(prefix)] for taken in _taken_names(view, prefix, ignored)})


def _choose_label(view: View, name: str, stack: str) -> str:
    """A preview owns all hosts that begin with its label, so no label may begin with another."""
    taken = [f"{preview.label}-" for record in view.all(StackPreviews) for preview in record.active]
    # If the name itself begins with a label, only a number in front sets it apart.
    is_covered = f"{name}-".startswith(tuple(taken))
    names = (f"{number}-{name}" for number in itertools.count(2)) if is_covered else _numbered(name)
    starts = (slug(f"{text}-{stack}", LABEL_LENGTH) + "-" for text in names)
    return next(s[:-1] for s in starts if not any(s.startswith(t) or t.startswith(s) for t in taken))


def _numbered(name: str) -> Iterator[str]:
    return itertools.chain([name], (f"{name}-{number}" for number in itertools.count(2)))


def _taken_names(view: View, prefix: str, ignored: Object | None = None) -> set[str]:
    """Return the stack names of which the cluster has any trace, so that a preview never adopts what is not its own."""
    objects = [obj for obj in view.objects() if not isinstance(obj, StackOrder) and obj is not ignored]
    users = view.cluster.users if view.cluster else ()
    names = (
        *map(unique_name, objects),
        *(name for node in view.nodes() for name in node.description.volumes),
    )
    return {
        *(stack_of(obj) for obj in objects),
        *(prefix + name.removeprefix(prefix).partition("_")[0] for name in names if name.startswith(prefix)),
        *(preview.stack for record in view.all(StackPreviews) for preview in record.previews),
        *(grant.stack for user in users for grant in user.grants),
    }


def remove(tx: Transaction, preview: Preview) -> DeployResponse:
    """Begin a preview's removal, which `manager.releases.preview_cleanup` completes."""
    if preview.state != "active":
        return DeployResponse()
    put(tx, replace(preview, state="removing"))
    if source := tx.view.stack(preview.stack).repository:
        record = record_of(tx.view, preview.of)
        ended = IdleBranch(name=preview.name, commit=source.preparing or source.commit)
        save(tx, replace(record, branches=(*record.branches, ended)))
    with suppress(NotFound):  # its first deploy failed
        return changes.remove_stack(tx, preview.stack)
    return DeployResponse()


def remove_all(tx: Transaction, stack: str) -> list[Preview]:
    """Remove a stack's previews, with their settings and permissions, but no kept copy. Returns the previews."""
    previews = [preview for preview in record_of(tx.view, stack).active if not preview.is_kept]
    for preview in previews:
        remove(tx, preview)
    record = record_of(tx.view, stack)
    save(tx, StackPreviews(id=stack, meta=record.meta, previews=record.previews))
    return previews


def forget_branches(tx: Transaction, stack: str) -> None:
    """Drop the branches that have no preview, once the stack no longer follows any."""
    save(tx, replace(record_of(tx.view, stack), branches=(), obstacle=""))
