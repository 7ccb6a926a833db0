"""Writes the notification for a finished deploy, or for a git commit that could not be deployed. Does no I/O."""

from collections.abc import Iterator, Sequence

from manager.core.state import View
from manager.data.risks.data_warnings import anonymous_volume_notes
from manager.notifications.quoting import body_of
from pyswarm.docker import human
from pyswarm.identity.stack_kinds import REPORTS_PROBLEMS
from pyswarm.objects import GitSource, Notice, Service, StackRevision
from pyswarm.rules.domains.exposure import list_guards
from pyswarm.rules.services.jobs import has_replicas
from pyswarm.rules.stacks.failed_releases import (
    advice_for,
    failure_text,
    output_origin,
    rollback_hint,
    skip_hint,
)
from pyswarm.rules.stacks.repositories import describe_retry
from pyswarm.rules.stacks.revisions import (
    author_of,
    describe_image_changes,
    description,
    in_progress,
    is_unattended,
    short_commit,
)

LOG_LINES = 5


def unreported(view: View, since: float) -> Iterator[tuple[StackRevision, StackRevision | None]]:
    """Yield (revision, its rollback) for each unreported deploy that finished at or after `since`, oldest first.

    A failed deploy is not yielded until its automatic rollback has finished, so that one notification can report both.
    """
    ended = filter(_has_news, view.all(StackRevision))
    due = (
        each
        for each in ended
        if not each.reported and each.finished_at >= since and each.trigger != "existing"
    )
    for revision in sorted(due, key=lambda each: each.finished_at):
        if (preview := view.stack(revision.stack).preview) and preview.is_copy:
            continue  # its revisions are only steps of `stack copy` or of a rehearsal, which report the outcome
        history = view.revisions(revision.stack)
        rollback = next((each for each in history if each.number == revision.rolled_back_by), None)
        if rollback is None or not in_progress(rollback):
            yield revision, rollback


def _has_news(revision: StackRevision) -> bool:
    if revision.state == "superseded":
        return bool(revision.new_warnings)
    return revision.state in ("succeeded", "failed")


def write_notice(view: View, revision: StackRevision, rollback: StackRevision | None) -> Notice:
    if revision.state == "succeeded":
        return _succeeded(view, revision)
    is_failure_sent = revision.state == "failed" and REPORTS_PROBLEMS.holds(view.stack(revision.stack).kind)
    if revision.new_warnings and not is_failure_sent:  # the next deploy will not repeat them
        subject = f"revision {revision.number}"
        return warnings_notice(view, revision.stack, subject, revision.new_warnings, _summary(revision))
    return _failed(view, revision, rollback)


def warnings_notice(
    view: View, stack: str, subject: str, warnings: Sequence[str], summary: str = ""
) -> Notice:
    """Return the notification for the warnings of a commit or revision that has no outcome to report."""
    return Notice(
        topic="deploy",
        stack=view.stack(stack).owner,
        level="warning",
        title=f"{stack}: {subject} has new warnings",
        body=body_of(summary, *_label_warnings(warnings)),
    )


def _label_warnings(warnings: Sequence[str]) -> list[str]:
    return [f"Warning: {text}" for text in dict.fromkeys(warnings)]


def _find_revealed_warnings(view: View, revision: StackRevision) -> list[str]:
    """Return the warnings that a terminal shows after the rollout: only running tasks reveal an image's volumes."""
    if not is_unattended(revision):
        return []
    created = list(filter(None, map(view.service_named, revision.created)))
    return [note.text for note in anonymous_volume_notes(view, created)]


def _summary(revision: StackRevision) -> str:
    commit = f" (commit {short_commit(revision)})" if revision.commit else ""
    author = author_of(revision)
    return f"{description(revision)}{commit}{f', by {author}' if author else ''}."


def _idle_notes(view: View, revision: StackRevision) -> Iterator[str]:
    for service in filter(None, map(view.service_named, revision.changed)):
        spec = service.spec
        if service.pending_delete:
            continue
        if spec.stopped or service.schedule_paused:
            yield f"{spec.name} does not run: it is {'stopped' if spec.stopped else 'paused'}."
        elif spec.mode.replicas == 0 if spec.mode.kind == "replicated" else not has_replicas(service):
            yield f"{spec.name} does not run: it has 0 replicas."


def _succeeded(view: View, revision: StackRevision) -> Notice:
    took = human.duration(revision.finished_at - revision.started_at).lower()
    changed = f"It changed {', '.join(revision.changed)}" if revision.changed else "It changed no service"
    title, lines = f"{revision.stack}: revision {revision.number} is live", list[str]()
    if preview := view.stack(revision.stack).preview:
        title = f"{preview.of}: preview {preview.name} is live"
        specs = (service.spec for service in view.stack(preview.stack).members(Service))
        lines = sorted(
            {route.url for spec in specs for route in spec.domains}, key=lambda url: (len(url), url)
        )
    lines += [_summary(revision), f"{changed}, and took {took}.", *_idle_notes(view, revision)]
    lines += _label_warnings([*revision.new_warnings, *_find_revealed_warnings(view, revision)])
    lines += describe_image_changes(revision)
    return Notice(topic="deploy", stack=revision.stack, level="success", title=title, body=body_of(*lines))


def _failed(view: View, revision: StackRevision, rollback: StackRevision | None) -> Notice:
    stack = view.stack(revision.stack)
    # The people behind a closed stack's own channels may have no role for its original.
    output = "" if stack.copy_setting.is_closed and stack.owner == stack.name else revision.output
    lines = (
        _summary(revision),
        f"Cause: {failure_text(revision)}",
        _rollback_note(view, revision, rollback),
        *_list_private_domains(view, revision),
        advice_for(revision),
        log_excerpt(output, f"Last log lines of {output_origin(revision)}:"),
        *_label_warnings(revision.new_warnings),
        *describe_image_changes(revision),
    )
    return Notice(
        topic="deploy-failure",
        stack=revision.stack,
        title=f"{revision.stack}: revision {revision.number} failed",
        body=body_of(*lines),
    )


def _list_private_domains(view: View, revision: StackRevision) -> Iterator[str]:
    """Yield the guards that are in force, because an automatic rollback keeps those of the failed release."""
    for service in filter(None, map(view.service_named, revision.changed)):
        for route in filter(list_guards, () if service.pending_delete else service.spec.domains):
            yield f"{route.address} stays private, with `{'` and `'.join(list_guards(route))}`."


def _rollback_note(view: View, revision: StackRevision, rollback: StackRevision | None) -> str:
    if not revision.applied_at:
        return "No service was changed."
    if rollback is not None and rollback.state == "failed":
        text = f"The rollback to revision {rollback.restores} failed too: {rollback.reason}"
        return "\n".join(filter(None, (text, skip_hint(rollback))))
    if rollback is not None:
        commit = (
            f" It runs commit {short_commit(rollback)}."
            if rollback.commit and rollback.state == "succeeded"
            else ""
        )
        return f"The stack was rolled back to revision {rollback.restores}.{commit}"
    if revision.rollback_refusal is not None:
        return f"It was not rolled back: {revision.rollback_refusal}"
    return rollback_hint(revision, view.revisions(revision.stack))


def log_excerpt(output: str, heading: str = "Last log lines:") -> str:
    lines = [f"  {line[:300]}" for line in output.splitlines()[-LOG_LINES:]]
    return "\n".join([heading, *lines]) if lines else ""


def broken_commit(source: GitSource, retry_seconds: float = 0.0) -> Notice:
    """Return the notification for a commit that failed before any service was changed."""
    if source.refused_risks:
        return held_commit(source)
    advice = "Push a fix, or try again"
    if retry_seconds:
        advice = (
            f"The commit is tried again for {retry_seconds / 60:g} minutes, in case its image is still being built. "
            "If the name is wrong, push a fix. If the image comes later, deploy it"
        )
    return Notice(
        topic="deploy-failure",
        stack=source.id,
        title=f"{source.id}: commit {source.commit[:7]} cannot be deployed",
        body=f"{body_of(source.failure)}\nNothing was changed. {advice} with "
        f"`pyswarm stack git deploy {source.id}`.",
    )


def held_commit(source: GitSource) -> Notice:
    """Return the notification for a commit that has a refusing risk."""
    return Notice(
        topic="deploy-failure",
        stack=source.id,
        title=f"{source.id}: commit {source.commit[:7]} is held back",
        body=f"{body_of(source.failure)}\nPush a fix, or go ahead with `{describe_retry(source)}`.",
    )


def mended_commit(source: GitSource) -> Notice:
    """Return the notification for a commit that follows a broken one, and has no rollout to report."""
    return Notice(
        topic="deploy-failure",
        stack=source.id,
        level="success",
        title=f"{source.id}: commit {source.commit[:7]} is deployed",
        body="The repository can be deployed again. No service had to change.",
    )
