"""Decides whether a node restarts a container itself, because no manager can be reached.

Normally the managers replace a task that has exited. Without them the node applies the task's restart policy to the
same container, and reports the number of restarts when a manager is back.
"""

import asyncio
from collections.abc import Awaitable, Callable

from pyswarm.objects import Task, TaskState
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.tasks import restarts

MIN_WAIT = 5.0
"""Minimum seconds to wait for the managers before restarting a container locally, even if the restart delay
is shorter. It is longer than a leader election and an agent's first registration take.
"""


def restart_delay(task: Task, state: TaskState, crashes: int) -> float | None:
    """Return the seconds to wait before the node restarts a container that exited in `state`. Returns None if the
    task's restart policy allows no restart.

    `crashes` is the number of times that the container has failed in a row. The node never restarts a job's container
    itself, because the managers may have started the job on another node.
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
        """Return whether the node should restart the task's container itself, after waiting `delay` seconds for a
        manager to answer.

        Returns False as soon as a manager answers. Also returns False if the task may have failed over to another node.
        """
        contact = self._contact
        if await self._heartbeat() or await within(max(delay, MIN_WAIT), contact.wait()):
            return False
        return not self._fenced(task_id)
