"""Runs a container's health checks (Compose's `healthcheck`), which act as its readiness and liveness probes."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace

from node_agent.task import lifecycle
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from node_agent.task.lifecycle import Health, HealthPolicy
from pyswarm.errors import PyswarmError
from pyswarm.host.limits import lacking
from pyswarm.objects import Reason, TaskStatus
from pyswarm.status.codes import Code

_log = logging.getLogger(__name__)
PROBES = 5
"""Number of health check results kept, as in Docker."""


@dataclass(frozen=True, slots=True)
class Probe:
    """The result of one health check. Times are Unix times."""

    began: float
    ended: float
    code: int
    output: str
    streak: int
    """Number of consecutive failures up to and including this check."""


class ContainerHealth:
    def __init__(self, context: NodeContext, assigned: AssignedTask) -> None:
        self._disk_stalled, self._dependencies = context.disk_stalled, context.dependencies
        self._runtime, self._clock = context.runtime, context.clock
        self._assigned, self._task_id = assigned, assigned.id
        self.probes: deque[Probe] = deque(maxlen=PROBES)
        """The most recent checks."""
        self.outcomes = [0, 0]
        """Number of successful checks and number of failed checks."""

    async def until_unhealthy(
        self,
        policy: HealthPolicy,
        status: TaskStatus,
        unpaused: asyncio.Event,
        show: Callable[[HealthPolicy, Health], None],
        is_spared: Callable[[HealthPolicy, Health], bool],
    ) -> Reason:
        """Run the container's health checks until it is unhealthy, and return the reason. The checks of an unhealthy
        container go on for as long as `is_spared` returns True.

        Checks are suspended while the container is paused, that is, while the event `unpaused` is not set. `show` is
        called with each result.
        """
        health = self._resumed_health(policy, status)
        while health.state != "unhealthy" or is_spared(policy, health):
            await asyncio.sleep(max(0.0, lifecycle.next_probe(policy, health) - self._clock.monotonic()))
            await unpaused.wait()
            began = self._clock.monotonic()
            try:
                code, output = await self._run(policy)
            # The agent ran out of a resource, which does not mean that the container is unhealthy.
            except OSError as error:
                _log.warning("task %s: cannot run its health check: %s", self._task_id, error)
                health = replace(health, last_at=self._clock.monotonic())
                continue
            ended = self._clock.monotonic()
            reported = self._dependencies.masker_for(self._assigned.task).mask_text(output) if code else ""
            previous, health = health, lifecycle.observe(policy, health, code, reported, began, ended)
            turns_unhealthy = health.state == "unhealthy" and previous.state != "unhealthy"
            if turns_unhealthy and await self._disk_stalled(began):
                _log.warning(
                    "task %s: ignoring failed health checks while the disk is stalled", self._task_id
                )
                health = replace(health, state=previous.state, streak=0, timeouts=0)
            self.probes.append(
                Probe(self._clock.now() - ended + began, self._clock.now(), code, output, health.streak)
            )
            self.outcomes[code != 0] += 1
            show(policy, health)
        return lifecycle.unhealthy_error(health)

    def _resumed_health(self, policy: HealthPolicy, status: TaskStatus) -> Health:
        """Return the initial state for a container's health checks, rebuilt from the task's status.

        The times in the result are from the monotonic clock, so that a change of the system clock cannot delay a check.
        """
        now = self._clock.monotonic()
        age = max(0.0, self._clock.now() - status.started_at) if status.started_at else 0.0
        streak = policy.retries if status.health == "unhealthy" else 0
        timed_out = status.reason is not None and status.reason.code == Code.HEALTH_CHECK_TIMES_OUT
        return replace(
            lifecycle.health_start(now - age),
            streak=streak,
            timeouts=streak if timed_out else 0,
            state=status.health or "starting",
            last_at=now if status.health == "healthy" else now - age,
        )

    async def _run(self, policy: HealthPolicy) -> tuple[int, str]:
        try:
            return await self._runtime.probe(self._task_id, policy.argv, policy.timeout)
        except (PyswarmError, OSError) as error:
            if lacking(error):
                raise
            return 1, str(error)
