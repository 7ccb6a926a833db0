"""Runs a task's route checks when the managers ask for them. See `manager.tasks.serving`."""

import asyncio

from node_agent.task import traffic
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from pyswarm.objects import Reason, RouteAnswer, TaskState
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.tasks import route_checks
from pyswarm.rules.tasks.route_ports import image_port
from pyswarm.specs import Route

TRIAL_PERIOD, PERIOD = 0.5, 3.0
"""Seconds between the checks of a task that waits for them, and of a running one."""


class RouteChecker:
    """Checks the routes of one started container."""

    def __init__(self, context: NodeContext, assigned: AssignedTask) -> None:
        self._context, self._assigned = context, assigned

    async def until_admitted(self) -> None:
        """Hold a new task back from visitors while it is on trial and fails a check."""
        while self._assigned.task.trial is not None:
            await self._check()
            failed = route_checks.failed_checks(self._assigned.with_status())
            if not failed:
                return
            self._assigned.show_obstacle(route_checks.describe_failure(*failed[0]))
            await within(TRIAL_PERIOD, self._assigned.updated())

    async def until_rejected(self) -> Reason:
        """Return why the managers have rejected the task. Never returns for any other task."""
        while (trial := self._assigned.task.trial) is None or trial.rejection is None:
            await self._assigned.updated()
        return trial.rejection

    async def keep_answering(self) -> None:
        """Repeat the running task's checks for as long as the managers ask."""
        while True:
            if self._assigned.status.state < TaskState.RUNNING or not self._assigned.task.asked_at:
                await self._assigned.updated()
            elif self._owes_answer() or not await within(PERIOD, self._assigned.updated()):
                await self._check()

    async def answer_before_stop(self) -> None:
        """Give the answer that the trial of the task's replacement needs, unless it has been given."""
        if self._assigned.status.state == TaskState.RUNNING and self._owes_answer():
            await self._check()

    def _owes_answer(self) -> bool:
        task = self._assigned.task
        return bool(task.asked_at) and task.asked_at != self._assigned.status.answers_for

    async def _check(self) -> None:
        task = self._assigned.with_status()
        answers = tuple(await asyncio.gather(*map(self._request, route_checks.checked_routes(task))))
        if (answers, task.asked_at) != (task.status.answers, task.status.answers_for):
            self._assigned.note(answers=answers, answers_for=task.asked_at)

    async def _request(self, route: Route) -> RouteAnswer:
        task = self._assigned.with_status()
        address = traffic.proxied_address(task, self._context.dependencies.tables)
        status = await self._context.runtime.request_status(
            task.id, address, route.port or image_port(task), route
        )
        return RouteAnswer(address=route.address, status=status)
