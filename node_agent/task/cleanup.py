"""Runs cleanup steps whose errors must not keep a task from ending.

The agent later removes whatever a failed step has left behind."""

import logging
from collections.abc import Awaitable, Callable

from pyswarm.host.limits import lacking
from pyswarm.plumbing import retrying

_log = logging.getLogger(__name__)


async def attempt(description: str, task_id: str, work: Awaitable[None]) -> None:
    """Run a cleanup step, and log any error instead of raising it."""
    try:
        await work
    except Exception:  # No error may crash the supervisor, which would also crash the agent.
        _log.exception("task %s: cannot %s", task_id, description)


async def retry(description: str, task_id: str, work: Callable[[str], Awaitable[None]], delay: float) -> None:
    """Run the cleanup step `work(task_id)`, and retry it while it fails for lack of memory, disk space or a similar
    resource. Any other error is logged, and ends the step."""
    step = retrying.retry(
        lambda: work(task_id),
        Exception,
        only_if=lacking,
        pause=delay,
        report=lambda error: _log.warning("task %s: cannot %s yet: %s", task_id, description, error),
    )
    await attempt(description, task_id, step)
