"""The node's HTTP reverse proxy (the `ProxyPort` interface). The agent keeps HAProxy running in the background,
configured with the latest routing table from the managers."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from node_agent.proxy import probes, ui_link
from node_agent.proxy.driver import Driver
from node_agent.proxy.haproxy import HAProxy
from node_agent.proxy.layout import Endpoint, task_endpoints
from pyswarm.errors import PyswarmError
from pyswarm.host import supervisor, syscalls
from pyswarm.host.descriptors import closing_fd
from pyswarm.objects import ProxyReport, ProxyTable
from pyswarm.plumbing.clock import SystemClock, in_step
from pyswarm.plumbing.concurrency import first_result, readable, unbroken, within
from pyswarm.rules.domains.syntax import HTTP_PORT, HTTPS_PORT

_log = logging.getLogger(__name__)

PERIOD = 2.0
"""Seconds between readings of the counters, and between attempts after a failure."""
SETTLE_TIMEOUT = 10.0
FINISH_TIMEOUT = 5.0
"""Seconds that open requests get at a shutdown. A WebSocket or an idle connection uses them up."""
RESTART_PAUSE = 0.1
"""Seconds before a proxy that has exited is started again."""

OpenTasks = Callable[[Collection[Endpoint]], Awaitable[Mapping[Endpoint, Endpoint]]]
"""Makes exactly these task endpoints reachable from the host, and returns the address and port that leads to each."""


class Proxy:
    """This node's HTTP reverse proxy. HAProxy runs only while the routing table has at least one service."""

    def __init__(
        self,
        directory: Path,
        access_log: Path,
        open_tasks: OpenTasks,
        ports: tuple[int, int] = (HTTP_PORT, HTTPS_PORT),
    ) -> None:
        self._access_log = access_log
        self._open_tasks = open_tasks
        self._haproxy = HAProxy(directory, access_log, *ports)
        self._driver = Driver(self._haproxy)
        self._table: ProxyTable | None = None
        """The latest routing table, or None until `take` receives the first one. While it is None, an HAProxy that
        a previous agent started keeps running unchanged.
        """
        self._endpoints: set[Endpoint] = set()
        self._prober = probes.Prober(lambda: self._report.tasks, self._note_probes)
        self._avoided: set[str] = set()
        """The ids of the tasks that get requests only if their service has no others."""
        self._pending = asyncio.Event()
        self._applied = asyncio.Event()
        self._applied.set()
        self._closing = asyncio.Event()
        self._running = asyncio.Lock()
        self._report = ProxyReport()
        self._reported = asyncio.Event()
        """Wakes its waiters when the proxy's status report changes: the event is set and then replaced with a new
        one.
        """

    def take(self, table: ProxyTable) -> None:
        """Replace the proxy's routes with this table. They take effect in the background."""
        if table is not self._table:
            self._table = table
            self._applied.clear()
            self._pending.set()

    async def settled(self) -> bool:
        """Wait until HAProxy uses the latest routing table. Returns False on timeout."""
        return await within(SETTLE_TIMEOUT, self._applied.wait())

    async def remove(self) -> None:
        """Stop the proxy, which otherwise outlives the agent."""
        await asyncio.to_thread(self._driver.stop)

    async def close(self) -> None:
        """Refuse new connections and finish the open requests, because the machine is shutting down.

        Visitors then try their domain's next address. Otherwise systemd's SIGTERM would cut their requests off."""
        self._closing.set()
        async with self._running:  # `run` would start another HAProxy
            await asyncio.to_thread(self._driver.finish, FINISH_TIMEOUT)

    async def reports(self) -> AsyncIterator[ProxyReport]:
        """Yield the proxy's status report (its certificates, problems and request counts) each time that it changes.
        The current report is yielded first, unless it is empty."""
        sent = ProxyReport()
        while True:
            if self._report == sent:
                await self._reported.wait()
            else:
                sent = self._report
                yield sent

    async def run(self) -> None:
        """Keep HAProxy configured, and probe its tasks, until `close`."""
        async with self._running:
            await first_result(self._follow_tables(), self._prober.run(), self._closing.wait())

    def _note_probes(self) -> None:
        self._publish(self._report)
        if self._prober.unreached != self._avoided:
            self._avoided = self._prober.unreached
            self._pending.set()

    async def _follow_tables(self) -> None:
        """Apply each new routing table. If several tables arrive while one is being applied, only the newest of
        them is applied next.
        """
        await self._pending.wait()
        maintained = time.monotonic()
        while True:
            assert self._table is not None
            if self._pending.is_set() or self._driver.needs_retry:
                await self._apply(self._table)
            if self._table.services and time.monotonic() >= maintained + PERIOD / 2:
                await unbroken(asyncio.to_thread(self._maintain))
                maintained = time.monotonic()
            self._publish(self._driver.report())
            await self._wait(in_step(PERIOD) if self._table.services else None)

    async def _apply(self, table: ProxyTable) -> None:
        self._pending.clear()
        table, probed = probes.prefer_reached(table, self._avoided), probes.task_ports(table.services)
        endpoints = task_endpoints(table.services) | {port.endpoint for port in probed}
        managers = ui_link.manager_endpoints(table.services)
        endpoints -= managers
        try:
            # The previous tasks stay reachable for the requests that are already on their way to them.
            reachable = await self._open_tasks(endpoints | self._endpoints if table.services else ())
        except (PyswarmError, OSError) as error:
            _log.warning("cannot connect the proxy to its tasks, will retry: %s", error)
            self._pending.set()
            await asyncio.sleep(PERIOD)
            return
        self._endpoints = endpoints
        reachable = {**reachable, **{endpoint: endpoint for endpoint in managers}}
        self._prober.follow(probed, reachable)
        await unbroken(asyncio.to_thread(self._driver.apply, table, reachable))
        self._publish(self._driver.report())
        if not self._pending.is_set():
            self._applied.set()

    def _maintain(self) -> None:
        self._driver.count()
        self._driver.review_recent(self._access_log, SystemClock().now())
        supervisor.trim(self._access_log)

    def _publish(self, report: ProxyReport) -> None:
        report = replace(report, probing=bool(report.routes), probes=self._prober.results)
        if report == self._report:
            return
        for problem in report.problems:
            if problem not in self._report.problems:
                _log.warning("the reverse proxy on this node may not serve all domains: %s", problem)
        self._report = report
        self._reported.set()
        self._reported = asyncio.Event()

    async def _wait(self, seconds: float | None) -> None:
        """Wait until a new routing table arrives or HAProxy exits, for at most `seconds`."""
        await within(seconds, first_result(self._pending.wait(), self._exit()))

    async def _exit(self) -> None:
        """Wait until HAProxy exits. Waits forever if none runs."""
        if not (pid := self._haproxy.pid):
            await asyncio.Event().wait()
        with suppress(ProcessLookupError), closing_fd(syscalls.pidfd_open(pid)) as descriptor:
            await readable(descriptor)
        _log.warning("the proxy has exited: starting it again")
        await asyncio.sleep(RESTART_PAUSE)
