"""`pyswarm top`: a live overview of the cluster's resource usage or, as in Docker, the processes of one container."""

import asyncio
import shutil
import time
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import cast

import click

from cli.app import current_app, is_terminal
from cli.completers import complete
from cli.lazy import GoCommand
from cli.output import rows
from cli.output.live import frames
from cli.output.stats import PAUSE, CpuShares
from cli.output.table import Layout, formatted, row
from cli.project import TASK, NameArgument
from pyswarm import api
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.diagnosis.stacks import summarize_service
from pyswarm.docker import human
from pyswarm.docker.container_state import is_up
from pyswarm.docker.gotemplate import Struct
from pyswarm.objects import ContainerStats, Node, NodeState, Service, Task
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.services.replica_counts import counts_of
from pyswarm.rules.tasks.up_to_date import Known
lazy from cli.commands.container import top as processes
lazy from pyswarm.client import Client

NODES = Layout(
    columns=("Node", "Status", "Tasks", "CPU", "Memory", "Disk", "Warnings"), headers={"CPU": "CPU %"}
)
SERVICES = Layout(
    columns=("Service", "Replicas", "CPU", "Memory", "In", "Out"),
    headers={"CPU": "CPU %", "In": "NET IN/S", "Out": "NET OUT/S"},
)


@dataclass(slots=True)
class ResourceUsage:
    """The combined resource usage of several containers."""

    tasks: int = 0
    cpu: float = 0.0
    """Number of CPUs in use."""
    memory: int = 0
    received: float = 0.0
    """Bytes per second."""
    sent: float = 0.0


@dataclass(slots=True)
class Rates:
    """Computes each container's network throughput, in bytes per second, from its last two reports."""

    _last: dict[str, ContainerStats] = field(default_factory=dict[str, ContainerStats])
    _rates: dict[str, tuple[float, float]] = field(default_factory=dict[str, tuple[float, float]])

    def throughput(self, now: ContainerStats) -> tuple[float, float]:
        last = self._last.get(now.task_id)
        if last is None or now.timestamp > last.timestamp:
            self._last[now.task_id] = now
        if last is not None and now.timestamp > last.timestamp:
            span = now.timestamp - last.timestamp
            received, sent = now.network_rx - last.network_rx, now.network_tx - last.network_tx
            self._rates[now.task_id] = (max(0, received) / span, max(0, sent) / span)
        return self._rates.get(now.task_id, (0.0, 0.0))


@dataclass(slots=True)
class Watch:
    """Keeps the containers' latest stats between screen refreshes."""

    _shares: CpuShares = field(default_factory=CpuShares)
    _rates: Rates = field(default_factory=Rates)

    def text(
        self,
        nodes: Sequence[Node],
        services: Sequence[Service],
        tasks: Sequence[Task],
        stats: Iterable[ContainerStats],
        height: int,
        machines: Iterable[api.Use] = (),
    ) -> str:
        """Render the screen of `pyswarm top`: the nodes, then as many services as fit, highest CPU usage first."""
        running = {task.id: task for task in tasks if is_up(task.status)}
        by_node: dict[str, ResourceUsage] = {node.id: ResourceUsage() for node in nodes}
        by_service: dict[str, ResourceUsage] = {service.id: ResourceUsage() for service in services}
        seen = {sample.task_id: sample for sample in stats}
        for id, task in running.items():
            for use in (by_node.get(task.node_id), by_service.get(task.service_id)):
                if use is not None:
                    use.tasks += 1
                    self._add(use, seen.get(id), task)
        by_machine = {machine.id: machine for machine in machines}
        first = formatted([_node(node, by_node[node.id], by_machine.get(node.id)) for node in nodes], NODES)
        counts = counts_of(services, tasks)
        order = sorted(services, key=lambda each: (-by_service[each.id].cpu, each.spec.name))
        max_rows = max(3, height - first.count("\n") - 4)
        known = Known({node.id: node for node in nodes}, {service.id: service for service in services})
        cluster = Snapshot(known=known, tasks=tasks, now=SystemClock().now())

        def replicas(service: Service) -> str:
            if service.spec.cron is not None:  # it has tasks only during its runs
                return summarize_service(service, cluster).state.value
            return rows.replicas(service, counts[service.id])

        shown = [_service(each, by_service[each.id], replicas(each)) for each in order[:max_rows]]
        overflow = f"... and {len(order) - max_rows} more\n" if len(order) > max_rows else ""
        return f"{first}\n{formatted(shown, SERVICES)}{overflow}"

    def _add(self, use: ResourceUsage, stats: ContainerStats | None, task: Task) -> None:
        if stats is None:
            return
        received, sent = self._rates.throughput(stats)
        use.cpu += self._shares.share(stats, task.status.started_at)
        use.memory += stats.memory
        use.received += received
        use.sent += sent


def _node(node: Node, use: ResourceUsage, machine_usage: api.Use | None) -> Struct:
    """Return a node's row for `top`.

    `machine_usage` is the usage of the whole machine; if the agent does not report it, the row shows the total of the
    node's containers.
    """
    cpu, memory = (machine_usage.cpu, machine_usage.memory) if machine_usage else (use.cpu, use.memory)
    scope = "" if machine_usage else " (containers)"
    machine = node.description.resources
    processors = machine.nano_cpus / 1e9
    return row(
        Node=node.description.hostname,
        Status=node.status.state.name.capitalize()
        if node.spec.availability == "active" or node.status.state != NodeState.READY
        else node.spec.availability.capitalize(),
        Tasks=str(use.tasks),
        CPU=f"{cpu / processors * 100 if processors else 0:.1f}",
        Memory=f"{human.binary_size(memory)} / {human.binary_size(machine.memory)}{scope}",
        Disk=f"{human.binary_size(machine_usage.disk)} / {human.binary_size(machine_usage.disk_size)}"
        if machine_usage
        else "",
        Warnings=", ".join(dict.fromkeys(finding.check for finding in node.description.findings)),
    )


def _service(service: Service, use: ResourceUsage, replicas: str) -> Struct:
    return row(
        Service=service.spec.name,
        Replicas=replicas,
        CPU=f"{use.cpu * 100:.1f}",
        Memory=human.binary_size(use.memory),
        In=human.decimal_size(use.received),
        Out=human.decimal_size(use.sent),
    )


@click.command(cls=GoCommand, context_settings={"ignore_unknown_options": True})
@click.argument(
    "name",
    cls=NameArgument,
    meanings=TASK,
    required=False,
    metavar="[TASK|SERVICE[.N]]",
    shell_complete=complete("task"),
)
@click.argument("options", nargs=-1, metavar="[ps OPTIONS]", type=click.UNPROCESSED)
@click.option("--no-stream", is_flag=True, help="Print once and exit.")
@click.pass_context
def top(context: click.Context, name: str | None, options: tuple[str, ...], no_stream: bool) -> None:
    """Show live resource usage of nodes and services until interrupted. Given a container, show its processes."""
    if name:
        context.invoke(processes, name=name, options=options)
        return
    current_app().run(lambda client: _watch(client, no_stream or not is_terminal()))


async def _machines(client: Client) -> Sequence[api.Use]:
    async with aclosing(cast("AsyncGenerator[api.FiguresResponse]", client.figures())) as reports:
        return (await anext(reports)).machines


async def _watch(client: Client, once: bool) -> None:
    watch = Watch()
    with frames(once=once) as show:
        while True:
            nodes, services, tasks, stats, machines = await asyncio.gather(
                client.nodes(), client.services(), client.tasks(), client.stats(), _machines(client)
            )
            height = 10**6 if once else shutil.get_terminal_size().lines
            text = watch.text(nodes, services, tasks, stats, height, machines)
            show(text if once else f"{time.strftime('%X')}\n{text}")
            if once:
                return
            await asyncio.sleep(PAUSE)
