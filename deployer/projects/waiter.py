"""Waits for the containers of a project's services to start, become healthy or complete."""

import asyncio
from collections.abc import Callable, Collection, Sequence
from functools import partial

from deployer.projects import placement, startup
from deployer.projects.containers import Container, containers, short_name, slots
from deployer.projects.errors import NotStarted
from deployer.projects.scope import Scope
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.rules.tasks.pending_reasons import change_key, pending_reason
from pyswarm.specs import Dependency

REPORT_DELAY = 5.0
"""Seconds after which a wait prints what it is still waiting for."""


class Waiter:
    """Does the concurrent waits of one step, and reports each container's progress once.

    Each wait raises NotStarted when its subject has failed or is gone, and Unschedulable if the node cannot run it."""

    def __init__(self, scope: Scope, *, has_timeout: bool = False) -> None:
        self._scope = scope
        self._has_timeout = has_timeout
        """Whether the user has limited the wait, which then outlasts a lack of room on the node."""
        self._shown: set[object] = set()
        self._pending: dict[str, list[str]] = {}

    @property
    def pending(self) -> list[str]:
        """One line for each container that is being waited for, with the reason."""
        return [line for lines in self._pending.values() for line in lines]

    async def until_started(
        self, service: Service, earlier: Collection[str], running: Collection[str]
    ) -> None:
        """Wait for each replica's first run after the `earlier` tasks. The `running` tasks are not reported."""

        def check(container: Container, tasks: Sequence[Task]) -> bool:
            if (done := startup.has_started(container, tasks)) and container.task.id not in running:
                self._report(container, "Started")
            return done

        await self._until(service, partial(startup.find_attempts, earlier=earlier), check)

    async def until_healthy(self, service: Service) -> None:
        await self._until_condition(service, startup.is_healthy, "Healthy")

    async def until_completed(self, service: Service) -> None:
        await self._until_condition(service, startup.has_completed, "Exited")

    async def until_met(self, dependency: Dependency) -> None:
        """Wait for the condition of a dependency that has started. If an optional one fails, only warn."""
        try:
            if (service := self._scope.observed.deployed(dependency.service)) is None:
                raise NotStarted(f"service {dependency.service} has no container")
            if dependency.condition == "service_healthy":
                await self.until_healthy(service)
            elif dependency.condition == "service_completed_successfully":
                await self.until_completed(service)
        except NotStarted as error:
            if dependency.required:
                raise startup.dependency_failure(error) from None
            self._scope.display.warn(f"optional {startup.dependency_failure(error)}")

    async def _until_condition(
        self, service: Service, is_met: Callable[[Container, Sequence[Task], float], bool], status: str
    ) -> None:
        def check(container: Container, tasks: Sequence[Task]) -> bool:
            self._report(container, "Waiting")
            if done := is_met(container, tasks, self._scope.clock.now()):
                self._report(container, status)
            return done

        await self._until(service, startup.find_current, check)

    async def _until(
        self,
        service: Service,
        select: Callable[[Service, Sequence[Task]], list[Container]],
        check: Callable[[Container, Sequence[Task]], bool],
    ) -> None:
        """Wait until each replica has a container that passes `check`, and the surplus ones have stopped."""
        scope, watch = self._scope, placement.PlacementWatch(self._scope, [service.id])
        loop = asyncio.get_running_loop()
        explain_at = loop.time() + REPORT_DELAY
        while True:
            if all(each.id != service.id for each in scope.services):
                raise NotStarted(f"service {short_name(service)} was removed")
            service = scope.latest(service)
            tasks = [task for task in scope.tasks if task.service_id == service.id]
            found = select(service, tasks)
            waiting = [container for container in found if not check(container, tasks)]
            if len(found) < slots(service) and service.spec.stopped:
                raise NotStarted(f"service {short_name(service)} was stopped before it had started")
            if self._has_timeout:
                placement.check(scope, [service.id])
            else:
                watch.check()
            self._pending[service.id] = pending = [
                *map(self._describe, waiting),
                *[f"{service.spec.name}: no container yet"] * (slots(service) - len(found)),
                *(f"{container.name}: stopping" for container in _leaving(service, tasks)),
            ]
            if not pending:
                return
            if loop.time() >= explain_at:
                self._explain(waiting)
            await scope.await_snapshot()

    def _report(self, container: Container, status: str) -> None:
        if self._is_new((container.name, status)):
            self._scope.report("Container", container.name, status)

    def _describe(self, container: Container) -> str:
        task = container.task
        parts = (
            container.name,
            task.status.state.name.lower(),
            pending_reason(task, self._scope.clock.now()),
        )
        return ": ".join(str(part) for part in parts if part)

    def _explain(self, waiting: Sequence[Container]) -> None:
        for container in waiting:
            # The text itself may contain a countdown.
            reason = change_key(pending_reason(container.task, self._scope.clock.now()))
            if self._is_new((container.name, container.task.status.state, reason)):
                self._scope.display.explain(f"waiting for {self._describe(container)}")

    def _is_new(self, key: object) -> bool:
        is_new = key not in self._shown
        self._shown.add(key)
        return is_new


def _leaving(service: Service, tasks: Sequence[Task]) -> list[Container]:
    removed = [task for task in tasks if task.desired_state == TaskState.REMOVE]
    return [container for container in containers([service], removed) if alive(container.task.status.state)]
