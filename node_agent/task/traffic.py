"""Waits until a starting task can take the proxies' requests, and until a stopping task has answered its last one."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

from node_agent.network.plan.published_ports import answer_addresses
from node_agent.tables import Tables
from node_agent.task.context import NodeContext
from pyswarm.objects import Argument, Reason, Task
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.retrying import poll
from pyswarm.rules.tasks import readiness, route_ports
from pyswarm.rules.tasks.stopping import grace_period

_FIRST_PAUSE, _MAX_PAUSE = 0.01, 0.2
_PORTS_MAX_AGE = 1.0


async def wait_for_ports(context: NodeContext, task: Task, show: Callable[[Reason], None]) -> None:
    """Wait until the ports of the task's routes are open to the proxies. If that takes long, `show` is told why."""
    report_at = context.clock.monotonic() + context.options.closed_port_delay
    last: Reason | None = None
    last_since = 0.0

    async def closed() -> bool:
        nonlocal last, last_since
        address = proxied_address(task, context.dependencies.tables)
        cause = await context.runtime.closed_port(
            task.id, address, route_ports.of_task(task), route_ports.tls_of_task(task)
        )
        now = context.clock.monotonic()
        if cause != last:
            last, last_since = cause, now
        if cause is not None and now >= report_at:
            show(await _with_verdict(context, task, cause, lasted=now - last_since))
        return cause is not None

    await _wait_while(closed)


async def _with_verdict(context: NodeContext, task: Task, closed: Reason, lasted: float) -> Reason:
    """Return the reason for a closed port, marked if it is a mistake."""
    listening = await context.runtime.listening_ports(task.id, _PORTS_MAX_AGE) or frozenset()
    age = context.clock.now() - task.status.started_at
    if mistake := readiness.judge_closed_port(task, closed, listening, age=age, lasted=lasted):
        return replace(closed, arguments=(*closed.arguments, Argument(name="mistake", value=mistake.value)))
    return closed


def proxied_address(task: Task, tables: Tables) -> str:
    """Return the task's address at which the proxies' connections arrive; 0.0.0.0 while that is unknown."""
    for attachment in task.networks:
        table = tables.networks.get(attachment.network_id)
        if table is not None and table.network.spec.ingress and attachment.addresses:
            address = attachment.addresses[0].partition("/")[0]
            return answer_addresses([task], tables.networks).get(address, address)
    return "0.0.0.0"


async def drain(
    context: NodeContext, task: Task, released: asyncio.Event, urgent: Callable[[], bool]
) -> None:
    """Wait until no node sends traffic to the task (`released`), and its clients have their responses.

    Most clients get only a short delay, because their connections may be idle. The proxies close their idle
    connections, so each remaining one carries a request. Those get the grace period, unless the stop is `urgent`.
    """
    options, runtime, tables = context.options, context.runtime, context.dependencies.tables
    subnets = [address for attachment in task.networks for address in attachment.addresses]

    async def quiet() -> None:
        await released.wait()
        await asyncio.sleep(options.lookup_time)
        await _wait_while(lambda: runtime.busy(task.id))

    async def has_requests() -> bool:
        return not urgent() and await runtime.has_outside_client(task.id, route_ports.of_task(task), subnets)

    if tables.behind_proxy(task):
        await within(options.proxy_drain_delay, quiet())
        await within(max(0.0, grace_period(task) - options.proxy_drain_delay), _wait_while(has_requests))
    elif tables.reached_from(task, except_node=context.node.id):
        await within(options.drain_delay, quiet())


async def _wait_while(condition: Callable[[], Awaitable[bool]]) -> None:
    await poll(condition, until=lambda holds: not holds, pause=_FIRST_PAUSE, max_pause=_MAX_PAUSE)
