"""Waits until a stack's revision has succeeded or failed, and formats the error of a failed one."""

from collections.abc import Callable, Sequence
from functools import partial

from pyswarm.errors import NotFound
from pyswarm.objects import StackRevision
from pyswarm.plumbing.printable import plain_lines
from pyswarm.remote.changes import changes
from pyswarm.rules.stacks.failed_releases import failure_text, output_origin
from pyswarm.rules.stacks.revisions import in_progress
lazy from pyswarm.client import Client

POLL = 0.2
"""Seconds between two polls of a revision's state."""


async def until(
    client: Client, stack: str, number: int, reached: Callable[[StackRevision], bool]
) -> StackRevision:
    """Return the revision once it meets the condition. Raises NotFound if it is removed first."""
    async for revisions in changes(client, partial(client.revisions, stack), poll=POLL):
        revision = next((revision for revision in revisions if revision.number == number), None)
        if revision is None:
            break
        if reached(revision):
            return revision
    raise NotFound(f"revision {number} of stack {stack} was removed")


async def outcome(client: Client, stack: str, number: int) -> StackRevision:
    """Return the revision once it has succeeded, failed or been superseded."""
    return await until(client, stack, number, lambda revision: not in_progress(revision))


def explained(revision: StackRevision, details: Sequence[str] = (), summary: str = "") -> str:
    """Return the error message for a stack revision that failed or was superseded. It includes any log lines recorded
    with a failure. A `summary` replaces the revision's reason."""
    name = f"revision {revision.number} of stack {revision.stack}"
    if revision.state == "superseded":
        return f"{name} was superseded by another change before it had converged"
    text = "\n".join((f"{name} failed: {summary or failure_text(revision)}", *details))
    if revision.output:
        text += f"\n  last lines of {output_origin(revision)}:"
        text += "".join(f"\n    {line}" for line in plain_lines(revision.output))
    if not revision.applied_at and revision.rollback_refusal is None:
        text += "\nNo service was changed"
    if revision.rollback_refusal is not None:
        text += f"\nIt was not rolled back: {revision.rollback_refusal}"
    return text
