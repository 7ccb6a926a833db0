"""Waits until a task without a health check listens, and keeps reporting its ports for its successor."""

import asyncio
from collections.abc import Callable, Collection, Set

from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from pyswarm.objects import Reason, Task, TaskState
from pyswarm.plumbing.concurrency import first_result, run_concurrently, within
from pyswarm.plumbing.retrying import poll
from pyswarm.rules.tasks import readiness, startup
from pyswarm.rules.tasks.restarts import STABLE
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

PUBLISHED_TIMEOUT, EXPOSED_TIMEOUT = 5.0, 1.0
"""Seconds for which a service's first tasks without `patience` wait for a published port, or else for one that the
image exposes. Nothing shows yet that they will open it: a background worker often has the same image as a server."""
BUSY_SHARE, BUSY_TIMEOUT = 0.05, 60.0
"""The wait for a published port goes on while the task uses this share of a core, up to these seconds."""
MAX_PORTS = 64
"""The most listening ports that are reported, from the lowest."""
_FIRST_PAUSE, _MAX_PAUSE = 0.01, 0.25
_LAST_CHANCE = 2.0
_STARTING_MAX_AGE, _RUNNING_MAX_AGE = 1.0, 300.0
_MIN_WATCH_PAUSE, _MAX_WATCH_PAUSE = 1.0, 30.0


def guess_ports(task: Task) -> tuple[frozenset[int], float]:
    """Return the ports of which a task without `awaited_ports` may open one, and the seconds to wait for that."""
    if not task.networks or not task.service_id or task.job_iteration is not None or task.route_ports:
        return frozenset(), 0.0
    if published := readiness.published_ports(task):
        return published, PUBLISHED_TIMEOUT
    return frozenset(task.status.image_ports), EXPOSED_TIMEOUT


def has_to_wait(task: Task) -> bool:
    if task.awaited_ports is None:
        return bool(guess_ports(task)[0])
    return bool(task.awaited_ports)


class Listening:
    """Follows the ports of one started container."""

    def __init__(self, context: NodeContext, assigned: AssignedTask) -> None:
        self._context, self._assigned = context, assigned
        self._timed_out = False

    async def until_ready(self) -> frozenset[int]:
        """Wait for the task's ports, for a limited time. Returns the awaited ones that stayed closed."""
        task = self._assigned.with_status()
        if not has_to_wait(task):
            return frozenset()
        if task.awaited_ports is None and task.patience and readiness.serving_ports(task):
            return await self._await_published_port(task)
        if task.awaited_ports is None:
            guessed, seconds = guess_ports(task)
            end = (
                self._until_idle(BUSY_TIMEOUT) if readiness.published_ports(task) else asyncio.sleep(seconds)
            )
            await first_result(self._poll(lambda ports: not guessed.isdisjoint(ports)), end)
            return frozenset()
        return await self._await_ports(task)

    async def _await_published_port(self, task: Task) -> frozenset[int]:
        """Wait until a first task opens one of its published ports. Returns them if all stay closed."""
        published = readiness.serving_ports(task)

        async def give_up() -> None:
            await asyncio.sleep(self._context.options.closed_port_delay)
            self._show_wait(task, published)
            # Another open port does not shorten the wait: it may be for metrics, and giving up then fails the deploy.
            await asyncio.sleep(max(0.0, task.patience - PUBLISHED_TIMEOUT - self._age()))
            await self._until_idle(readiness.BUSY_FACTOR * task.patience, await self._read_cpu_time())

        await first_result(self._poll(lambda ports: not published.isdisjoint(ports)), give_up())
        ports = await self._context.runtime.listening_ports(task.id, _STARTING_MAX_AGE)
        return published if published.isdisjoint(ports or ()) else frozenset()

    def _show_wait(self, task: Task, ports: Collection[int]) -> None:
        step = reason(
            Code.AWAITS_PORTS, ports=readiness.describe_ports(ports), seconds=f"{task.patience:.0f}"
        )
        self._assigned.set_status(self._assigned.status.state, message=step.text)

    async def _until_idle(self, max_age: float, used: float = 0.0) -> None:
        """Wait for a few seconds, and for more while the task seems to be loading its application. It has `used` so
        much CPU time."""
        period = PUBLISHED_TIMEOUT
        while self._age() + period <= max_age:
            await asyncio.sleep(period)
            before, used = used, await self._read_cpu_time()
            if used - before < BUSY_SHARE * period:
                return

    async def _read_cpu_time(self) -> float:
        return (await self._context.runtime.stats(self._assigned.id)).cpu_nanos / 1e9

    async def _await_ports(self, task: Task) -> frozenset[int]:
        # An agent that has restarted continues the wait.
        left = task.patience - self._age()
        silent = min(left, self._context.options.closed_port_delay)
        async with run_concurrently(self._until_serving(task)) as (serving,):
            if not await within(max(0.0, silent), asyncio.shield(serving)):
                self._show_wait(task, await self._find_missing(task) or task.awaited_ports or ())
                self._timed_out = not await within(max(0.0, left - silent), asyncio.shield(serving))
        return await self._find_missing(task)

    async def _until_serving(self, task: Task) -> None:
        def is_ready(ports: Set[int]) -> bool:
            return not readiness.missing_ports(task, ports)

        ports = await self._poll(is_ready)
        # A route check says more, and the old tasks show whether it can succeed.
        if not task.route_ports:
            expected = {*(task.awaited_ports or ()), *readiness.declared_ports(task)}
            await self._context.runtime.until_accepting(task.id, ports & expected)
            await self._poll(is_ready)  # a server that gives up also empties its queue

    async def find_fault(self) -> Reason | None:
        """Return why a task whose wait has timed out must not go on: it is a server that its clients cannot reach."""
        task = self._assigned.with_status()
        published = readiness.published_ports(task) & set(task.awaited_ports or ())
        if not self._timed_out or not published or startup.has_unlimited_start(task):
            return None
        ports = await self._context.runtime.listening_ports(task.id, _STARTING_MAX_AGE) or frozenset()
        if not readiness.missing_ports(task, ports):
            # After a restart of the agent, no time may have been left to find that out.
            if await within(_LAST_CHANCE, self._until_serving(task)):
                return None
            return reason(Code.NOT_ACCEPTING, ports=readiness.describe_ports(published))
        if others := readiness.find_unpublished_move(task, ports):
            return reason(
                Code.PUBLISHED_PORTS_CLOSED,
                replica="the task",
                ports=readiness.describe_ports(published),
                others=readiness.describe_ports(others),
            )
        if published & ports:
            return None
        closed = await self._context.runtime.closed_port(task.id, "0.0.0.0", published, ())
        return closed if closed is not None and closed.code == Code.LISTENS_ON_OTHER_ADDRESS else None

    async def _find_missing(self, task: Task) -> frozenset[int]:
        ports = await self._context.runtime.listening_ports(task.id, _STARTING_MAX_AGE)
        return readiness.missing_ports(task, ports or frozenset())

    async def _poll(self, is_ready: Callable[[Set[int]], bool]) -> frozenset[int]:
        """Return the open ports once `is_ready`. If the container exits meanwhile, the supervisor cancels the wait."""
        ports = await poll(
            lambda: self._context.runtime.listening_ports(self._assigned.id, _STARTING_MAX_AGE),
            until=lambda ports: ports is not None and is_ready(ports),
            pause=_FIRST_PAUSE,
            max_pause=_MAX_PAUSE,
        )
        return ports or frozenset()

    async def watch(self) -> None:
        """Report the running task's ports whenever they change. The older it gets, the less often they are read."""
        while readiness.has_own_listeners(self._assigned.task):
            await asyncio.sleep(min(max(_MIN_WATCH_PAUSE, self._age() / 10), _MAX_WATCH_PAUSE))
            if self._assigned.status.state == TaskState.RUNNING:
                await self.report_ports()

    async def report_ports(self) -> None:
        open_ports = await self._context.runtime.listening_ports(self._assigned.id, _RUNNING_MAX_AGE)
        if open_ports is None:
            return
        status, ports = self._assigned.status, tuple(sorted(open_ports)[:MAX_PORTS])
        may_be_starting = not ports and status.listening_ports is None and self._age() < STABLE
        if ports != status.listening_ports and not may_be_starting:
            since = status.listening_since or (self._context.clock.now() if ports else 0.0)
            self._assigned.note(listening_ports=ports, listening_since=since)

    def _age(self) -> float:
        return max(0.0, self._context.clock.now() - self._assigned.status.started_at)
