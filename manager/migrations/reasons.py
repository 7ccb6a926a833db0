"""Brings stored status texts and reasons into today's form."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from manager.migrations import status_texts
from manager.migrations.old_state import OldState
from pyswarm.objects import Object, Reason, StackRevision, UpdateStatus
from pyswarm.status.codes import Code
from pyswarm.status.phrases import restore
from pyswarm.status.reasons import new_argument


def add_reasons(old: OldState) -> Iterator[Object]:
    """Up to 0.2.0, a status was only text. Such a manager also left a later release's reason stale."""
    for task in old.view.tasks():
        status = task.status
        error = _reason_for(status.err, status.reason, status_texts.task_error)
        waiting = _reason_for(task.waiting_for, task.waiting_reason, status_texts.dependencies)
        if (error, waiting) != (status.reason, task.waiting_reason):
            yield replace(task, status=replace(status, reason=error), waiting_reason=waiting)
    for service in old.view.services():
        if service.update_status is not None:
            yield replace(service, update_status=_with_reasons(service.update_status))
    for volume in old.view.volumes():
        backup = _reason_for(volume.backups.trouble, volume.backups.reason, status_texts.backup_failure)
        yield replace(
            volume,
            move_reason=_reason_for(volume.trouble, volume.move_reason, status_texts.move_failure),
            copy_reason=_reason_for(volume.copy_trouble, volume.copy_reason, status_texts.copy_failure),
            backups=replace(volume.backups, reason=backup),
        )
    for node in old.view.nodes():
        cause = _reason_for(node.status.message, node.status.reason, status_texts.other)
        yield replace(node, status=replace(node.status, reason=cause))


def withhold_refusals(old: OldState) -> Iterator[Object]:
    """Up to 0.9.0, the error that ended a revision or its rollback had no references, and it may name any object."""
    for revision in old.view.all(StackRevision):
        failure, refusal = map(_withheld, (revision.reason, revision.rollback_refusal))
        yield replace(revision, reason=failure, rollback_refusal=refusal)


def _withheld(stored: Reason | None) -> Reason | None:
    if stored is None or stored.code != Code.ERROR or any(argument.parts for argument in stored.arguments):
        return stored
    return replace(stored, arguments=(new_argument("detail", restore(stored.text, ())),))


def _reason_for(text: str, stored: Reason | None, parse: Callable[[str], Reason]) -> Reason | None:
    if not text:
        return None
    return stored if stored is not None and stored.text == text else parse(text)


def _with_reasons(status: UpdateStatus) -> UpdateStatus:
    """An update's one message holds two reasons: its state, and why it stops old tasks first."""
    if status.message == "".join(
        part.text for part in (status.reason, status.stop_first) if part is not None
    ):
        return status
    text, stop_first = status_texts.split_update(status.message)
    return replace(
        status, reason=_reason_for(text, status.reason, status_texts.update), stop_first=stop_first
    )
