"""The state of a stack's git repository, as the command line and the web UI show it. Does no I/O."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from pyswarm.errors import accept_flags
from pyswarm.next_steps import advised, step
from pyswarm.objects import GitSource, StackRevision
from pyswarm.rules.stacks.failed_releases import failure_text
from pyswarm.rules.stacks.revisions import files_revision, in_progress, live_commit

State = Literal["preparing", "following", "retrying", "paused", "not following"]


def state_of(source: GitSource) -> State:
    """Return the state to display for a stack's git repository. It is `preparing` while a commit is being fetched and
    built, and `retrying` while the repository cannot be read. Otherwise it is `following` (new commits are deployed),
    `not following` or `paused`."""
    if source.preparing or (source.requested and not source.trouble):
        return "preparing"
    if not (source.settings.follow or source.preview_of):
        return "not following"
    return "paused" if source.paused else "retrying" if source.trouble else "following"


def describe_retry(source: GitSource) -> str:
    """Return the command that tries the commit again which could not be deployed."""
    return step(f"pyswarm stack git deploy {source.id} {accept_flags(source.refused_risks)}".strip())


def list_warnings(source: GitSource) -> list[str]:
    """Return what a user should know about a repository that works: its pause, and its last deploy's warnings."""
    warnings = [f"last deploy from git: {text}" for text in source.warnings]
    if source.paused and source.settings.follow:
        warnings.insert(
            0, advised(t"deploys from git are paused: `pyswarm stack git resume {source.id}` resumes them")
        )
    if source.redeploy and source.redeploy.failure:
        warnings.append(f"the running commit could not be deployed again: {source.redeploy.failure}")
    return warnings


def running_commit(history: Sequence[StackRevision]) -> str:
    """Return the commit that a stack runs or is rolling out, or ""."""
    return live_commit([revision for revision in history if not revision.rolled_back_by])


def runs_other_files(history: Sequence[StackRevision]) -> bool:
    """Return whether a stack runs files that are not from its repository."""
    revision = files_revision(history)
    return revision is not None and revision.trigger != "git" and not running_commit(history)


def holds_back_commit(source: GitSource, history: Sequence[StackRevision]) -> bool:
    """Return whether the stack may run an older commit than the latest on purpose, or because that one failed."""
    return source.paused or not source.settings.follow or running_commit(history) != source.commit


def with_last_outcome(source: GitSource) -> GitSource:
    """Return the record with the outcome of its last deploy in place of that of its newest commit."""
    if (last := source.redeploy) is None:
        return source
    return replace(
        source,
        commit=last.commit,
        revision=last.revision,
        failure=last.failure,
        refused_risks=last.refused_risks,
    )


@dataclass(frozen=True, slots=True)
class CommitStatus:
    """The commit that a stack runs, and what became of the repository's newest commit."""

    live: str
    """The commit of the last revision that was rolled out and not undone; "" if it has none."""
    live_failed: bool
    """Whether that revision failed, so that the commit may run only in part."""
    newest: str
    outcome: str
    """`waiting`, `building`, `rolled back` or the state of the newest commit's revision; "" if that is not known."""
    error: str = ""


def commit_status(source: GitSource, history: Sequence[StackRevision]) -> CommitStatus:
    """Return the status of a repository's commits. `history` is the stack's revisions, oldest first."""
    settled = [r for r in history if r.applied_at and not in_progress(r) and not r.rolled_back_by]
    live = live_commit(settled)
    live_failed = bool(live) and settled[-1].state == "failed"
    if source.preparing and not source.keeps_commit:
        return CommitStatus(live, live_failed, source.preparing, "building")
    if source.preview_of and state_of(source) == "preparing":  # other previews may hold all build slots
        return CommitStatus(live, live_failed, "", "waiting")
    revision = next((r for r in history if r.number == source.revision), None)
    if revision is None:
        return CommitStatus(
            live, live_failed, source.commit, "failed" if source.failure else "", source.failure
        )
    undone = revision.rolled_back_by or (
        revision.applied_at
        and live != source.commit
        and any(r.restores for r in settled if r.number > revision.number)
    )
    outcome = "rolled back" if undone else revision.state
    return CommitStatus(live, live_failed, source.commit, outcome, failure_text(revision))
