"""`pyswarm top`: a live overview of the cluster's resource usage or, as in Docker, the processes of one container."""

import asyncio
import shlex
import shutil
import time
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import TypedDict, cast

import click

from cli.app import connected, current_app, is_terminal, works_locally
from cli.completers import complete
from cli.output import rows
from cli.output.answers import OwnCommand, emit
from cli.output.live import frames
from cli.output.results import Result
from cli.output.stats import PAUSE, CpuShares
from cli.output.table import Layout, formatted, row
from cli.project import TASK, NameArgument
from cli.reply import wants_json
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
lazy from cli.commands.container import Processes, fetch_processes, format_processes
lazy from pyswarm.client import Client
lazy from pyswarm.remote.terminal_session import running_task

NODES = Layout(
    columns=("Node", "Status", "Tasks", "CPU", "Memory", "Disk", "Warnings"), headers={"CPU": "CPU %"}
)
SERVICES = Layout(
    columns=("Service", "Replicas", "CPU", "Memory", "In", "Out"),
    headers={"CPU": "CPU %", "In": "NET IN/S", "Out": "NET OUT/S"},
)


class NodeFigures(TypedDict):
    name: str
    status: str
    tasks: int
    cpu_percent: float
    """Of all the node's CPUs."""
    memory: int
    """In bytes, like the other sizes."""
    memory_size: int
    disk: int | None
    """None if the agent does not report on its machine. CPU and memory then cover only its containers."""
    disk_size: int | None
    warnings: Sequence[str]


class ServiceFigures(TypedDict):
    name: str
    replicas: str
    cpu_percent: float
    """Of one CPU."""
    memory: int
    received: float
    """Bytes per second."""
    sent: float


class Sample(TypedDict):
    nodes: Sequence[NodeFigures]
    services: Sequence[ServiceFigures]
    """Highest CPU usage first."""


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

    def sample(
        self,
        nodes: Sequence[Node],
        services: Sequence[Service],
        tasks: Sequence[Task],
        stats: Iterable[ContainerStats],
        machines: Iterable[api.Use] = (),
    ) -> Sample:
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
        counts = counts_of(services, tasks)
        order = sorted(services, key=lambda each: (-by_service[each.id].cpu, each.spec.name))
        known = Known({node.id: node for node in nodes}, {service.id: service for service in services})
        cluster = Snapshot(known=known, tasks=tasks, now=SystemClock().now())

        def replicas(service: Service) -> str:
            if service.spec.cron is not None:  # it has tasks only during its runs
                return summarize_service(service, cluster).state.value
            return rows.replicas(service, counts[service.id])

        return Sample(
            nodes=[_node(node, by_node[node.id], by_machine.get(node.id)) for node in nodes],
            services=[_service(each, by_service[each.id], replicas(each)) for each in order],
        )

    def _add(self, use: ResourceUsage, stats: ContainerStats | None, task: Task) -> None:
        if stats is None:
            return
        received, sent = self._rates.throughput(stats)
        use.cpu += self._shares.share(stats, task.status.started_at)
        use.memory += stats.memory
        use.received += received
        use.sent += sent


def _node(node: Node, use: ResourceUsage, machine_usage: api.Use | None) -> NodeFigures:
    """Return a node's figures.

    `machine_usage` is the usage of the whole machine; if the agent does not report it, they are the total of the
    node's containers.
    """
    cpu, memory = (machine_usage.cpu, machine_usage.memory) if machine_usage else (use.cpu, use.memory)
    machine = node.description.resources
    processors = machine.nano_cpus / 1e9
    shows_state = node.spec.availability == "active" or node.status.state != NodeState.READY
    return NodeFigures(
        name=node.description.hostname,
        status=node.status.state.name.lower() if shows_state else node.spec.availability,
        tasks=use.tasks,
        cpu_percent=cpu / processors * 100 if processors else 0,
        memory=memory,
        memory_size=machine.memory,
        disk=machine_usage.disk if machine_usage else None,
        disk_size=machine_usage.disk_size if machine_usage else None,
        warnings=list(dict.fromkeys(finding.check for finding in node.description.findings)),
    )


def _service(service: Service, use: ResourceUsage, replicas: str) -> ServiceFigures:
    return ServiceFigures(
        name=service.spec.name,
        replicas=replicas,
        cpu_percent=use.cpu * 100,
        memory=use.memory,
        received=use.received,
        sent=use.sent,
    )


def format_sample(sample: Sample, height: int) -> str:
    """Render the screen of `pyswarm top`: the nodes, then as many services as fit."""
    nodes, services = formatted([_node_row(node) for node in sample["nodes"]], NODES), sample["services"]
    max_rows = max(3, height - nodes.count("\n") - 4)
    overflow = f"... and {len(services) - max_rows} more\n" if len(services) > max_rows else ""
    return f"{nodes}\n{formatted([_service_row(each) for each in services[:max_rows]], SERVICES)}{overflow}"


def _node_row(node: NodeFigures) -> Struct:
    memory, disk = (
        _format_share(node["memory"], node["memory_size"]),
        _format_share(node["disk"], node["disk_size"]),
    )
    return row(
        Node=node["name"],
        Status=node["status"].capitalize(),
        Tasks=str(node["tasks"]),
        CPU=f"{node['cpu_percent']:.1f}",
        Memory=memory if disk else f"{memory} (containers)",
        Disk=disk,
        Warnings=", ".join(node["warnings"]),
    )


def _format_share(used: int | None, size: int | None) -> str:
    return "" if used is None or size is None else f"{human.binary_size(used)} / {human.binary_size(size)}"


def _service_row(service: ServiceFigures) -> Struct:
    return row(
        Service=service["name"],
        Replicas=service["replicas"],
        CPU=f"{service['cpu_percent']:.1f}",
        Memory=human.binary_size(service["memory"]),
        In=human.decimal_size(service["received"]),
        Out=human.decimal_size(service["sent"]),
    )


@click.command(cls=OwnCommand, events=lambda: Sample, context_settings={"ignore_unknown_options": True})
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
def top(name: str | None, options: tuple[str, ...], no_stream: bool) -> Result[Processes] | None:
    """Show live resource usage of nodes and services until interrupted. Given a container, show its processes."""
    if name and name.startswith("-"):  # only options after the name are for ps
        raise click.NoSuchOption(name, ctx=click.get_current_context())
    if name:
        return _list_processes(name=name, options=options)
    once = no_stream or not (is_terminal() or wants_json())
    return current_app().run(lambda client: _watch(client, once))


@works_locally
@connected
async def _list_processes(client: Client, name: str, options: Sequence[str]) -> Result[Processes]:
    processes = await fetch_processes(client, await running_task(client, name), shlex.join(options))
    return Result(data=processes, text=format_processes(processes))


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
            sample = watch.sample(nodes, services, tasks, stats, machines)
            if wants_json():
                emit([sample])
            elif once:
                show(format_sample(sample, 10**6))
            else:
                show(f"{time.strftime('%X')}\n{format_sample(sample, shutil.get_terminal_size().lines)}")
            if once:
                return
            await asyncio.sleep(PAUSE)
