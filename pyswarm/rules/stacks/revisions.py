"""Interprets a stack's deploy history: a list of its revisions, oldest first. Does no I/O."""

import heapq
from collections.abc import Iterable, Mapping, Sequence

from pyswarm.identity.stack_names import member_key
from pyswarm.next_steps import advised
from pyswarm.objects import GitSource, StackRevision
from pyswarm.rules.volumes.left_data import format_moment
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def dns_names(specs: Iterable[ServiceSpec]) -> tuple[str, ...]:
    """Return the services' names, aliases and host names in lower case, sorted."""
    names: set[str] = set()
    for spec in specs:
        names.update((spec.name, spec.task.container.hostname))
        names.update(alias for attachment in spec.task.networks for alias in attachment.aliases)
    return tuple(sorted({name.lower() for name in names if name}))


def in_progress(revision: StackRevision) -> bool:
    """Return whether the revision has no outcome yet."""
    return revision.state in ("pre_deploy", "deploying")


def is_unattended(revision: StackRevision) -> bool:
    """Return whether the managers deployed the revision, from git or as an image update."""
    return revision.trigger in ("git", "image")


def current(history: Sequence[StackRevision]) -> StackRevision | None:
    """Return the newest revision whose specs were applied to the services. A revision whose `pre_deploy` command failed
    was never applied."""
    return next((each for each in reversed(history) if each.applied_at), None)


def files_revision(history: Sequence[StackRevision]) -> StackRevision | None:
    """Return the revision whose files the stack runs, apart from later changes to its services."""
    revision = current(history)
    while revision is not None and not revision.has_sources:
        if revision.trigger not in ("service", "image", "rollback"):
            return None
        last = _restored_number(revision) or revision.number - 1
        revision = current([each for each in history if each.number <= last])
    return revision


def _restored_number(revision: StackRevision) -> int:
    """Return `restores`, or 0 if that cannot be in this history, as after the restore of a removed stack."""
    return revision.restores if revision.restores < revision.number else 0


def live_commit(history: Sequence[StackRevision]) -> str:
    """Return the commit that the stack runs, or ""."""
    revision = current(history)
    return (revision.live_commit or revision.commit) if revision else ""


def warnings(revision: StackRevision) -> tuple[str, ...]:
    return tuple(
        advised(
            t"service {name} was already unhealthy, and does not count for this release: see `pyswarm why {name}`"
        )
        for name in revision.excused
    )


def good_services(revision: StackRevision) -> set[str]:
    """Return the services whose version in this revision has worked."""
    if not revision.applied_at:
        return set()
    return {*revision.worked, *(revision.services if revision.state == "succeeded" else ())}


def last_good(history: Sequence[StackRevision], service: str) -> StackRevision | None:
    """Return the newest revision with a version of the service that has worked."""
    return next((revision for revision in reversed(history) if service in good_services(revision)), None)


def failure_is_undone(history: Sequence[StackRevision]) -> bool:
    """Return whether the newest release failed and left nothing to roll back."""
    revision = current(history)
    if revision is None or revision.state == "failed":
        return False
    return revision.automatic or (revision.state == "succeeded" and history[-1].state == "failed")


def rollback_target(history: Sequence[StackRevision]) -> StackRevision | None:
    """Return the revision that a rollback restores by default: the last successful one before the current revision.

    If the current revision is itself a rollback to revision N, and has not failed, the result is the last successful
    revision before N. Repeated rollbacks thus go further back, instead of returning to the revision that the previous
    rollback undid. Revisions with the current one's services and volume settings are skipped."""
    now = current(history)
    if now is None or failure_is_undone(history):
        return None
    by_number = {each.number: each for each in history}
    before = now.number
    if now.state != "failed":
        while before in by_number and _restored_number(by_number[before]):
            before = by_number[before].restores
    succeeded = (each for each in reversed(history) if each.state == "succeeded")
    earlier = [revision for revision in succeeded if revision.number < before]
    if now.state == "succeeded":
        earlier = [revision for revision in earlier if _differs(revision, now)]
    return earlier[0] if earlier else None


def _differs(first: StackRevision, second: StackRevision) -> bool:
    return (first.digest, first.protection_digest) != (second.digest, second.protection_digest)


def with_broken_commits(
    stack: str, history: Sequence[StackRevision], sources: Sequence[GitSource]
) -> list[StackRevision]:
    """Return the history for display. Each git commit that failed before it could become a revision is inserted, by its
    time, as a failed revision with the number 0."""
    broken = (
        StackRevision(
            id=each.commit,
            stack=stack,
            author=source.author,
            trigger="git",
            commit=each.commit,
            message=each.subject,
            state="failed",
            reason=reason(Code.ERROR, detail=each.error),
            started_at=each.at,
            commit_author=each.author,
            log=each.log,
        )
        for source in sources
        if source.id == stack
        for each in source.broken
    )
    return list(heapq.merge(history, broken, key=lambda each: each.started_at))


SHOWN_HEADLINES = 3
_TRIGGERS: Mapping[str, str] = {
    "deploy": "Deploy",
    "web": "Deploy from the web UI",
    "git": "Deploy from git",
    "image": "Image update",
    "existing": "Found running",
}


def description(revision: StackRevision) -> str:
    """Return the revision's one-line description, as `stack history` shows it."""
    change, accepted = _describe_change(revision), ", ".join(revision.accepted_risks)
    return f"{change} (accepted: {accepted})" if accepted else change


def _describe_change(revision: StackRevision) -> str:
    if revision.restored_to:
        return f"Restore to {format_moment(revision.restored_to)}"
    if revision.restores:
        return f"Rollback to {revision.restores}"
    if revision.headlines and not revision.message and revision.trigger in ("deploy", "web", "service"):
        more = " and more" if revision.headlines[SHOWN_HEADLINES:] else ""
        return "; ".join(revision.headlines[:SHOWN_HEADLINES]) + more
    if revision.trigger == "service":
        return "Changed " + ", ".join(member_key(revision.stack, name) for name in revision.changed)
    return revision.message or _TRIGGERS.get(revision.trigger, "Deploy")


def describe_image_changes(revision: StackRevision) -> tuple[str, ...]:
    return tuple(
        f"Image of {change.service}: {_short_image(change.old)} -> {_short_image(change.new)}"
        for change in revision.image_changes
    )


def _short_image(reference: str) -> str:
    name, separator, digest = reference.partition("@sha256:")
    return name + separator + digest[:12]


def short_commit(revision: StackRevision) -> str:
    """Return the revision's commit as git abbreviates it."""
    commit, dash, dirty = revision.commit.partition("-")
    return commit[:7] + dash + dirty


def author_of(revision: StackRevision) -> str:
    """Return the author to show. A commit can state any name, so the user whose permissions applied is named too."""
    if revision.commit_author and revision.author:
        return f"{revision.commit_author} (via {revision.author})"
    return revision.commit_author or revision.author
