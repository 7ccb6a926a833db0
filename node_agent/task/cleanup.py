"""Runs cleanup steps whose errors must not keep a task from ending.

The agent later removes whatever a failed step has left behind."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from pyswarm.host.limits import lacking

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
    while True:
        try:
            return await work(task_id)
        except Exception as error:  # only log the error, as `attempt` does
            if not lacking(error):
                return _log.exception("task %s: cannot %s", task_id, description)
            _log.warning("task %s: cannot %s yet: %s", task_id, description, error)
        await asyncio.sleep(delay)
