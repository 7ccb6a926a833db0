"""The state of a stack's git repository, as the command line and the web UI show it. Does no I/O."""

from __future__ import annotations

from typing import Literal

from pyswarm.objects import GitSource

State = Literal["preparing", "following", "retrying", "paused", "not following"]


def state_of(source: GitSource) -> State:
    """Return the state to display for a stack's git repository. It is `preparing` while a commit is being fetched and
    built, and `retrying` while the repository cannot be read. Otherwise it is `following` (new commits are deployed),
    `not following` or `paused`."""
    if source.preparing or (source.requested and not source.trouble):
        return "preparing"
    if not source.settings.follow:
        return "not following"
    return "paused" if source.paused else "retrying" if source.trouble else "following"
