"""Decides whether a node restarts a container itself, because no manager can be reached.

Normally the managers replace a task that has exited. Without them the node applies the task's restart policy to the
same container, and reports the number of restarts when a manager is back.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from pyswarm.concurrency import within
from pyswarm.objects import Task, TaskState
from pyswarm.status import restarts

MIN_WAIT = 5.0
"""Minimum seconds to wait for the managers before restarting a container locally, even if the restart delay
is shorter. It is longer than a leader election and an agent's first registration take.
"""


def restart_delay(task: Task, state: TaskState, crashes: int) -> float | None:
    """Return the delay before restarting a container that ended in `state`, or None if its policy does not restart it.

    `crashes` counts its consecutive failures. A job is never restarted here: the managers may be running it elsewhere.
    """
    policy = task.spec.restart
    if task.job_iteration is not None or policy.condition == "none":
        return None
    if state == TaskState.COMPLETE and policy.condition == "on-failure":
        return None
    attempts = (task.window_restarts if policy.window else task.restarts) + task.status.offline_restarts
    if policy.max_attempts and attempts >= policy.max_attempts:
        return None
    return restarts.crash_delay(policy, crashes) if crashes else restarts.base_delay(policy)


class ManagerLink:
    """Tracks whether a manager is reachable, so that a supervisor can decide whether to restart an exited
    container itself.
    """

    def __init__(self, heartbeat: Callable[[], Awaitable[bool]], fenced: Callable[[str], bool]) -> None:
        """Create the object that tracks whether this node can reach the managers.

        The callback `heartbeat` returns whether a manager answers now. The callback `fenced` takes a task id and
        returns whether that task must stay stopped, because another node may have taken over its volume (failover).
        """
        self._heartbeat = heartbeat
        self._fenced = fenced
        self._contact = asyncio.Event()

    def record_contact(self) -> None:
        """Record that a manager has responded."""
        self._contact.set()
        self._contact = asyncio.Event()

    async def may_restart(self, task_id: str, delay: float) -> bool:
        """Wait `delay` seconds, and return whether the node should restart the task's container itself.

        Returns False as soon as a manager answers, or if the task may have failed over to another node.
        """
        contact = self._contact
        if await self._heartbeat() or await within(max(delay, MIN_WAIT), contact.wait()):
            return False
        return not self._fenced(task_id)
