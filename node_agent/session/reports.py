"""The reports that the agent sends to its manager, each as a stream.

To add a report, give `UpdateStatusRequest` a field for it, write a `ReportStream` here, and add the stream to the
session's `reports` in `node_agent.main`. The leader receives it in `update_status` (`manager.dispatcher.service`)."""

import asyncio
from contextlib import suppress
from dataclasses import replace

from node_agent.health.usage import MachineUsage
from node_agent.interfaces import Paths, RuntimePort
from node_agent.network.manager import NetworkManager
from node_agent.proxy.service import Proxy
from node_agent.report_stream import Reports
from node_agent.task_storage.layer_meter import LayerMeter
from node_agent.worker import Worker
from pyswarm.api import SessionMessage, UpdateStatusRequest
from pyswarm.errors import PyswarmError
from pyswarm.objects import ContainerStats, TaskState
from pyswarm.plumbing.clock import in_step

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
        task.id: paths.task_state(task.layer_owner) / "upper"
        for task in worker.tasks().values()
        if task.status.state == TaskState.RUNNING
    }
    sizes = await asyncio.to_thread(meter.step, set(layers.values()))
    stats: list[ContainerStats] = []
    for task_id, layer in layers.items():
        with suppress(PyswarmError):
            use = await runtime.stats(task_id)
            probes, failed = worker.controls.outcomes(task_id)
            stats.append(replace(use, probes=probes, failed_probes=failed, layer_size=sizes.get(layer)))
    return tuple(stats)


async def proxy_reports(proxy: Proxy, session: SessionMessage) -> Reports:
    async for report in proxy.reports():
        yield UpdateStatusRequest(session_id=session.session_id, proxy=report)


async def path_reports(network: NetworkManager, session: SessionMessage) -> Reports:
    async for report in network.path_reports():
        yield UpdateStatusRequest(session_id=session.session_id, paths=report)
