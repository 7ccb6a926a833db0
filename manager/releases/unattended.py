"""Records the warnings of deploys from git and of image updates, which no terminal shows. Does no I/O.

All warnings of the last such deploy are stored, for `status`. Those that the deploy before it lacked are also sent."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.notifications import outbox
from manager.notifications.deploys import mended_commit, warnings_notice
from manager.releases import history
from pyswarm.api import DeployRequest, DeployResponse
from pyswarm.objects import GitSource
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.status.phrases import shorten
from pyswarm.status.reasons import quote
from pyswarm.status.stored_phrases import with_phrases

MAX_WARNINGS, MAX_WARNING_LENGTH = 50, 500


def record_commit(tx: Transaction, request: DeployRequest, response: DeployResponse) -> None:
    """Record the warnings of a deploy from git. Call it after the authorization: users may not write channels."""
    source = tx.view.stack(request.stack).repository
    assert source is not None
    warnings = _bound((*_list_warnings(response), *request.release.git_warnings))
    tx.put(with_phrases(replace(source, warnings=warnings), *warnings))
    sent_separately = (reason.text for reason in response.kept_protection)
    known = {*source.warnings, *sent_separately} - _find_effects(response)
    _send(tx, source, [text for text in warnings if text not in known])


def report_recovery(tx: Transaction, before: GitSource | None) -> None:
    """Tell that a broken commit was mended, unless a rollout will. `before` is the record from before the deploy."""
    if before is None or not before.failure or any(map(in_progress, tx.view.revisions(before.id))):
        return
    source = tx.view.stack(before.id).repository
    assert source is not None
    outbox.post(tx, mended_commit(source))


def with_late_warnings(
    reported: Sequence[str], previous: Collection[str], source: GitSource, tx: Transaction
) -> GitSource:
    """Return the record with the warnings that a git job found after submitting its commit, and send the new ones.

    `reported` has all the job's warnings, and `previous` those of the deploy before it."""
    warnings = _bound((*source.warnings, *reported))
    added = [text for text in warnings if text not in source.warnings]
    _send(tx, source, [text for text in added if text not in previous])
    return with_phrases(replace(source, warnings=warnings), *added)


def record_image_update(tx: Transaction, response: DeployResponse) -> None:
    assert response.stack_revision is not None
    stack, number = response.stack_revision.stack, response.stack_revision.number
    updates = [old for old in tx.view.revisions(stack) if old.trigger == "image" and old.number < number]
    known = set(updates[-1].update_warnings if updates else ()) - _find_effects(response)
    warnings = _bound(_list_warnings(response))
    new = tuple(text for text in warnings if text not in known)
    revision = replace(history.find(tx.view, stack, number), update_warnings=warnings, new_warnings=new)
    tx.put(with_phrases(revision, *warnings))


def record_refusals(tx: Transaction, stack: str, refusals: Collection[str]) -> None:
    """Have `status` show why image updates were not made. An alarm sends that."""
    for newest in tx.view.revisions(stack)[-1:]:
        warnings = _bound((*newest.update_warnings, *refusals))
        if warnings != newest.update_warnings:
            tx.put(with_phrases(replace(newest, update_warnings=warnings), *_bound(refusals)))


def _send(tx: Transaction, source: GitSource, warnings: Sequence[str]) -> None:
    if not warnings:
        return
    for revision in tx.view.revisions(source.id):
        if revision.number == source.revision and in_progress(revision):
            changed = replace(revision, new_warnings=_bound((*revision.new_warnings, *warnings)))
            tx.put(with_phrases(changed, *warnings))
            return
    # The commit changed nothing or its rollout has ended, so no later message could carry the warnings.
    subject = f"commit {source.commit[:7]}"
    for reader, channels in outbox.group_by_reader(tx.view):
        outbox.post(
            tx, warnings_notice(tx.view, source.id, subject, reader.render(tuple(warnings))), channels
        )


def _list_warnings(response: DeployResponse) -> list[str]:
    """Return the leader's warnings. Risks come first, because a long message is cut."""
    reasons = (*response.all_risks, *response.image_warnings)
    return [*map(quote, reasons), *response.warnings]


def _find_effects(response: DeployResponse) -> set[str]:
    """Return the warnings about what this deploy does. They are new even if the previous deploy did the same."""
    texts = (reason.text for reason in response.risks)
    return set(_bound((*texts, *response.undone_changes)))


def _bound(warnings: Iterable[str]) -> tuple[str, ...]:
    distinct = dict.fromkeys(shorten(text, MAX_WARNING_LENGTH) for text in warnings)
    return tuple(distinct)[:MAX_WARNINGS]
