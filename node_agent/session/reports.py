"""The reports that the agent sends to its manager, each as a stream.

To add a report, give `UpdateStatusRequest` a field for it, write a `ReportStream` here, and add the stream to the
session's `reports` in `node_agent.main`. The leader receives it in `update_status` (`manager.dispatcher.service`)."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace

from node_agent.health.usage import MachineUsage
from node_agent.interfaces import Paths, RuntimePort
from node_agent.manager_connection import ManagerConnection
from node_agent.network.manager import NetworkManager
from node_agent.proxy.service import Proxy
from node_agent.session.report_stream import Reports
from node_agent.storage.layer_meter import LayerMeter
from node_agent.worker import Worker
from pyswarm.api import SessionMessage, UpdateStatusRequest
from pyswarm.clock import in_step
from pyswarm.compatibility import Feature, supports
from pyswarm.errors import PyswarmError
from pyswarm.objects import ContainerStats, NodeDescription, TaskState

STATS_PERIOD = 5.0


async def usage_reports(
    worker: Worker, runtime: RuntimePort, paths: Paths, machine: MachineUsage, session: SessionMessage
) -> Reports:
    """Periodically report the resource usage of the running containers and of the machine."""
    meter = LayerMeter()
    while True:
        await asyncio.sleep(in_step(STATS_PERIOD))
        stats = await _container_stats(worker, runtime, paths, meter)
        sample = await asyncio.to_thread(machine.sample)
        if stats or sample:
            yield UpdateStatusRequest(session_id=session.session_id, stats=stats, machine=sample)


async def _container_stats(
    worker: Worker, runtime: RuntimePort, paths: Paths, meter: LayerMeter
) -> tuple[ContainerStats, ...]:
    layers = {
        task.id: paths.task_state(task.layer or task.id) / "upper"
        for task in worker.tasks().values()
        if task.status.state == TaskState.RUNNING
    }
    sizes = await asyncio.to_thread(meter.step, set(layers.values()))
    stats: list[ContainerStats] = []
    for task_id, layer in layers.items():
        with suppress(PyswarmError):
            use = await runtime.stats(task_id)
            probes, failed = worker.outcomes(task_id)
            stats.append(replace(use, probes=probes, failed_probes=failed, layer_size=sizes.get(layer)))
    return tuple(stats)


async def proxy_reports(proxy: Proxy, session: SessionMessage) -> Reports:
    async for report in proxy.reports():
        yield UpdateStatusRequest(session_id=session.session_id, proxy=report)


async def path_reports(network: NetworkManager, session: SessionMessage) -> Reports:
    async for report in network.path_reports():
        yield UpdateStatusRequest(session_id=session.session_id, paths=report)


class DescriptionReports:
    """Sends the node's description with each registration, and again whenever it changes."""

    def __init__(
        self,
        connection: ManagerConnection,
        refresh: Callable[[], Awaitable[None]],
        describe: Callable[[], NodeDescription],
    ) -> None:
        """`refresh` reads the files that `describe` needs."""
        self._connection = connection
        self._refresh = refresh
        self._describe = describe
        self._changed = asyncio.Event()
        self._registered: NodeDescription | None = None
        self.reported: NodeDescription | None = None
        """The description last reported in the current session, or None between sessions."""

    def update(self) -> None:
        """Send the managers this node's current description. The session and its streams (exec, logs) continue."""
        self._changed.set()

    async def for_registration(self) -> NodeDescription:
        """Return the description for a new session. Later changes are reported once that session is open."""
        await self._refresh()
        self._changed.clear()
        self._registered = self._describe()
        return self._registered

    async def stream(self, session: SessionMessage) -> Reports:
        self.reported = self._registered
        try:
            while True:
                await self._changed.wait()
                if not supports(session, Feature.DESCRIPTION_UPDATES):
                    self._connection.reconnect(
                        "this node's description has changed, and the manager runs an older version that "
                        "accepts a new description only in a new session"
                    )
                    return
                self._changed.clear()
                await self._refresh()
                description = self._describe()
                yield UpdateStatusRequest(session_id=session.session_id, description=description)
                self.reported = description
        finally:
            self.reported = None
