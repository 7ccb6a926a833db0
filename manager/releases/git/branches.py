"""Keeps a preview of each branch that matches a repository's patterns. Does no I/O.

A branch's preview has a `GitSource` of its own, which is not polled: the list of branches requests its deploys."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from fnmatch import fnmatchcase

from manager.core.planner import Transaction
from manager.core.state import View
from manager.stacks import previews
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import GitSettings, GitSource, IdleBranch, Preview
from pyswarm.status.stored_phrases import with_phrases

MAX_IDLE = 2000
"""The most matching branches without a preview."""


def matching(settings: GitSettings, commits: Mapping[str, str]) -> dict[str, str]:
    names = (name for name in commits if any(fnmatchcase(name, pattern) for pattern in settings.previews))
    return {name: commits[name] for name in sorted(names)}


def list_rivals(stack: str, commits: Mapping[str, str], view: View) -> list[str]:
    """Return the branches that were pushed since the last look, if their order may decide which get a preview."""
    record = previews.record_of(view, stack)
    seen = {branch.name: branch.commit for branch in record.branches}
    pushed = [name for name in commits if seen.get(name) != commits[name] and not record.named(name)]
    room = record.settings.limit - len(record.active) if record.settings else 0
    return list(filter(previews.is_valid_name, pushed)) if max(room, 1) < len(pushed) <= MAX_IDLE else []


def synchronize(
    tx: Transaction, source: GitSource, commits: Mapping[str, str], existing: Collection[str]
) -> list[str]:
    """Bring the stack's previews in line with its matching branches, whose heads are `commits`. A preview keeps its
    data while its branch is among the `existing` ones. Returns the stacks that have a deploy due."""
    for preview in previews.record_of(tx.view, source.id).active:
        if preview.from_branch and preview.name not in existing:
            previews.remove(tx, preview)
    record = previews.record_of(tx.view, source.id)
    known = {branch.name: branch for branch in record.branches if commits.get(branch.name) == branch.commit}
    running = {preview.name for preview in record.active if not preview.is_copy}
    pushed = [
        IdleBranch(name=name, commit=commits[name], waiting=True) for name in commits if name not in known
    ]
    idle, obstacle = [branch for branch in (*pushed, *known.values()) if branch.name not in running], ""
    if len(idle) > MAX_IDLE:
        idle, obstacle = [], f"more than {MAX_IDLE} branches match: narrow the pattern of --previews"
    for branch in [branch for branch in idle if branch.waiting]:
        try:
            previews.open_preview(tx, source.id, branch.name, None)
        except (Invalid, Conflict) as error:
            obstacle = str(error)
            if isinstance(error, Conflict) or record.settings is None:  # it holds for the other branches too
                break
        else:
            idle.remove(branch)
    record = replace(previews.record_of(tx.view, source.id), branches=tuple(idle), obstacle=obstacle)
    previews.save(tx, with_phrases(record, obstacle))
    return [
        preview.stack
        for preview in record.active
        if preview.name in commits
        and not preview.is_copy
        and _request(tx, source, preview, commits[preview.name])
    ]


def _request(tx: Transaction, source: GitSource, preview: Preview, commit: str) -> bool:
    """Keep the preview's `GitSource` current, and return whether a deploy is requested."""
    stored = tx.view.stack(preview.stack).repository
    own = replace(
        stored or GitSource(id=preview.stack, preview_of=source.id),
        settings=replace(
            source.settings,
            ref=f"refs/heads/{preview.name}",
            secret="",
            follow=False,
            poll=0.0,
            privileged=False,
            previews=(),
            rehearse=False,
        ),
        author=source.author,
        author_id=source.author_id,
    )
    own = replace(own, requested=own.requested or own.commit != commit)
    if own.preparing not in ("", commit):
        # A newer push ends the obsolete build, which may hang. The request stays, so the new commit is built.
        own = replace(own, attempt="", preparing="", cancellations=own.cancellations + 1)
    if own != stored:
        tx.put(own)
    is_pushed = own.requested and not (stored and (stored.requested or stored.trouble))
    previews.put(
        tx, replace(preview, from_branch=True, deployed_at=tx.now if is_pushed else preview.deployed_at)
    )
    return own.requested
