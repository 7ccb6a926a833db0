"""Brings a started container to RUNNING (hooks, health check or ports, route checks), and keeps watching it."""

import asyncio
import math
from dataclasses import replace

from node_agent.task import lifecycle, memory_kills, readiness, traffic
from node_agent.task.assigned import AssignedTask
from node_agent.task.container_health import ContainerHealth
from node_agent.task.context import NodeContext, RunningTask
from node_agent.task.hooks import Hooks
from node_agent.task.lifecycle import Health, HealthPolicy
from node_agent.task.route_checks import RouteChecker
from node_agent.task.task_container import TaskContainer
from pyswarm.identity.workloads import FAILS_DEPLOY_WITHOUT_CHECK, REPORTS_CRASHES, STOPS_WITH_NETWORK_OWNER
from pyswarm.objects import Reason, TaskState
from pyswarm.plumbing.concurrency import first_result, run_concurrently, until_first
from pyswarm.rules.tasks import startup
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


class Monitor:
    """Decides when one started container is ready, and when it must be stopped."""

    def __init__(
        self,
        context: NodeContext,
        assigned: AssignedTask,
        container: TaskContainer,
        hooks: Hooks,
        unpaused: asyncio.Event,
    ) -> None:
        """Create the monitor. It runs health checks only while `unpaused` is set."""
        self._context, self._clock = context, context.clock
        self._assigned, self._container, self._hooks, self._unpaused = assigned, container, hooks, unpaused
        self.health = ContainerHealth(context, assigned)
        self.routes = RouteChecker(context, assigned)
        self._listening = readiness.Listening(context, assigned)
        self._passed_check = asyncio.Event()

    @property
    def ready_at_start(self) -> bool:
        """Whether the task has nothing to wait for between its container's start and RUNNING."""
        task = self._assigned.task
        return (
            self._container.health_policy() is None
            and not task.spec.container.post_start
            and not readiness.has_to_wait(self._assigned.with_status())
            and not task.route_ports
        )

    @property
    def awaits_ports(self) -> bool:
        """Whether the task still has to open the ports of its routes."""
        return bool(self._assigned.task.route_ports) and self._starting

    @property
    def _starting(self) -> bool:
        return self._assigned.status.state < TaskState.RUNNING

    async def run(self) -> Reason:
        """Return the reason why the container must be stopped. Never returns for a healthy container.

        A container can share another container's network namespace. If that other container exits, this one is left
        without a network, which is such a reason.
        """
        owner = (
            self._container.network_owner() if STOPS_WITH_NETWORK_OWNER.holds(self._assigned.task) else None
        )
        causes = [self._until_unhealthy(), self.routes.until_rejected()]
        if owner is not None:
            causes.append(_until_gone(owner))
        async with (
            run_concurrently(self._listening.watch(), self.routes.keep_answering()),
            run_concurrently(memory_kills.watch(self._context, self._assigned)),
            run_concurrently(*causes) as waits,
        ):
            await until_first(*waits)
            return next(wait for wait in waits if wait.done()).result()

    async def _until_unhealthy(self) -> Reason:
        if self._starting and (error := await self._hooks.post_start()):
            return error
        policy = self._container.health_policy()
        if policy is None:
            if self._starting and (error := await self._run_once_serving()):
                return error
            await asyncio.Event().wait()
        assert policy is not None
        task = self._assigned.task
        if startup.may_stay_starting(self._assigned.with_status()):
            policy = replace(policy, first_start_deadline=math.inf)
        elif task.first_start_deadline is not None and self._starting:
            policy = replace(policy, first_start_deadline=task.first_start_deadline or math.inf)
        checks = self.health.until_unhealthy(
            policy, self._assigned.status, self._unpaused, self._show_health, self._is_spared
        )
        async with run_concurrently(checks) as (unhealthy,):
            if self.awaits_ports:
                await first_result(self._run_once_serving(), until_first(unhealthy))
            return await unhealthy

    def _is_spared(self, policy: HealthPolicy, health: Health) -> bool:
        """Return whether an unhealthy container is left running."""
        return startup.outlives_failed_checks(self._assigned.with_status()) or self._is_only_slow(
            policy, health
        )

    def _is_only_slow(self, policy: HealthPolicy, health: Health) -> bool:
        task = self._assigned.with_status()
        return lifecycle.only_times_out(policy, health) and startup.outlives_slow_checks(task)

    async def _run_once_serving(self) -> Reason | None:
        """Report the task as RUNNING once its routes answer, and it has passed its health check or else listens.

        Returns why it must be stopped instead, which only a task without a health check may have to be."""
        if self._assigned.status.health not in ("", "healthy"):
            self._passed_check.clear()
            await self._passed_check.wait()
        if self.awaits_ports:
            await traffic.wait_for_ports(
                self._context, self._assigned.with_status(), self._assigned.show_obstacle
            )
        missed = frozenset[int]() if self._assigned.status.health else await self._listening.until_ready()
        if error := await self._listening.find_fault():
            return error
        await self.routes.until_admitted()
        if missed:  # whether the deploy fails depends on the ports that are open instead
            await self._listening.report_ports()
        self._assigned.set_status_and_error(
            TaskState.RUNNING,
            None,
            message="started",
            running_since=self._clock.now(),
            missed_ports=tuple(sorted(missed)),
        )
        return None

    def _show_missing_program(self, error: Reason | None) -> None:
        """Report that the health check's program is missing or, with None, that it no longer is."""
        if (error is None) != (startup.missing_check(self._assigned.with_status()) is None):
            self._assigned.set_status_and_error(self._assigned.status.state, error)

    def _show_health(self, policy: HealthPolicy, health: Health) -> None:
        """Report a change in the container's health, or in the reason why it is not healthy yet."""
        if self._starting and FAILS_DEPLOY_WITHOUT_CHECK.holds(self._assigned.task):
            self._show_missing_program(lifecycle.missing_program_error(policy, health))
        status = self._assigned.status
        message, failed_check = status.message, None
        if health.state == "healthy" and self.awaits_ports:
            self._passed_check.set()
            message = "starting container"
        elif health.state == "healthy" and self._starting:
            now = self._clock.now()
            self._assigned.set_status(
                TaskState.RUNNING, message="started", health="healthy", running_since=now, failed_check=None
            )
            return
        elif self._starting:
            message = lifecycle.waiting_message(policy, health)
            failed_check = lifecycle.failed_check(policy, health)
        else:
            self._show_running_health(policy, health)
            return
        if health.state != status.health or message != status.message:
            self._assigned.set_status(
                status.state, message=message, health=health.state, failed_check=failed_check
            )

    def _show_running_health(self, policy: HealthPolicy, health: Health) -> None:
        """Report a change in a running container's health, with an error if it is left running unhealthy."""
        task, error = self._assigned.with_status(), None
        is_slow = self._is_only_slow(policy, health)
        if health.state == task.status.health and is_slow == startup.runs_with_slow_checks(task):
            return
        if is_slow:
            error = reason(Code.HEALTH_CHECK_TIMES_OUT)
        elif health.state == "unhealthy" and REPORTS_CRASHES.holds(task) and self._is_spared(policy, health):
            error = lifecycle.unhealthy_error(health)
        self._assigned.set_status_and_error(task.status.state, error, health=health.state, failed_check=None)


async def _until_gone(owner: RunningTask) -> Reason:
    await owner.gone.wait()
    return reason(Code.NETWORK_OWNER_STOPPED, task=owner.task.name)
