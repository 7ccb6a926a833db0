"""`pyswarm compose stats`: the containers' resource usage, once or continuously.

Nodes report stats with their heartbeats. CPU usage is measured between the last two reports; for a container with only
one report, it is the average since its start."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import click

from cli.app import format_option
from cli.compose.session import ComposeCommand, Scope, in_project
from cli.compose.state import Container, containers
from cli.output.live import frames
from cli.output.table import Layout, formatted, row
from pyswarm.docker import container_state, human
from pyswarm.docker.gotemplate import Struct
from pyswarm.objects import ContainerStats

LAYOUT = Layout(
    columns=("ID", "Name", "CPUPerc", "MemUsage", "MemPerc", "NetIO", "BlockIO", "PIDs"),
    headers={
        "ID": "CONTAINER ID",
        "CPUPerc": "CPU %",
        "MemUsage": "MEM USAGE / LIMIT",
        "MemPerc": "MEM %",
        "NetIO": "NET I/O",
        "BlockIO": "BLOCK I/O",
    },
    quiet="Name",
)
PAUSE = 1.0
"""Seconds between refreshes."""


@dataclass(slots=True)
class CpuShares:
    """Computes each container's CPU usage from the reports seen so far."""

    _last: dict[str, ContainerStats] = field(default_factory=dict[str, ContainerStats])
    _shares: dict[str, float] = field(default_factory=dict[str, float])

    def share(self, usage: ContainerStats, started: float) -> float:
        """Return the container's CPU usage, where 1.0 is one full CPU. `started` is the container's start time."""
        last = self._last.get(usage.task_id)
        since, used = (last.timestamp, last.cpu_nanos) if last is not None else (started, 0)
        if usage.timestamp > since:
            self._shares[usage.task_id] = max(0, usage.cpu_nanos - used) / 1e9 / (usage.timestamp - since)
            self._last[usage.task_id] = usage
        return self._shares.get(usage.task_id, 0.0)


def stats_row(
    container: Container, use: ContainerStats | None, share: float, memory: int, full: bool, node: str = ""
) -> Struct:
    """Build a table row, with dashes if there are no stats for the container. `memory` is the node's total memory."""
    identity = human.short(container.task.status.container_id or container.task.id, full)
    if use is None:
        blank = dict.fromkeys(("CPUPerc", "MemUsage", "MemPerc", "NetIO", "BlockIO", "PIDs"), "--")
        return row(ID=identity, Container=identity, Name=container.name, Node=node, **blank)
    limit = use.memory_limit or memory
    return row(
        ID=identity,
        Container=identity,
        Name=container.name,
        Node=node,
        CPUPerc=f"{share * 100:.2f}%",
        MemUsage=f"{human.binary_size(use.memory)} / {human.binary_size(limit)}",
        MemPerc=f"{use.memory / limit * 100 if limit else 0:.2f}%",
        NetIO=f"{human.decimal_size(use.network_rx)} / {human.decimal_size(use.network_tx)}",
        BlockIO=f"{human.decimal_size(use.block_read)} / {human.decimal_size(use.block_write)}",
        PIDs=str(use.pids),
    )


@click.command(cls=ComposeCommand)
@click.option(
    "-a", "--all", "everything", is_flag=True, help="Show all containers (default shows just running)."
)
@format_option
@click.option("--no-stream", is_flag=True, help="Disable streaming stats and only pull the first result.")
@click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
@click.argument("names", nargs=-1, metavar="[SERVICE]")
@in_project(guarded=False)
async def stats(
    scope: Scope, everything: bool, format: str, no_stream: bool, no_trunc: bool, names: tuple[str, ...]
) -> None:
    """Display live resource usage of containers until interrupted."""
    shares = CpuShares()
    memory = {node.id: node.description.resources.memory for node in await scope.client.nodes()}
    with frames(once=no_stream) as show:
        while True:
            shown = await _rows(scope, names, shares, memory, everything, no_trunc)
            show(formatted(shown, LAYOUT, format))
            if no_stream:
                return
            await asyncio.sleep(PAUSE)
            await scope.refresh()


async def _rows(
    scope: Scope,
    names: Sequence[str],
    shares: CpuShares,
    memory: Mapping[str, int],
    include_stopped: bool,
    full: bool,
) -> list[Any]:
    found = containers(scope.chosen(names, one_offs=True), scope.tasks)
    usage = {sample.task_id: sample for sample in await scope.client.stats([each.task.id for each in found])}
    shown: list[Any] = []
    for container in found:
        runs = container_state.state(container.task) == "running"
        if not runs and not include_stopped:
            continue
        use = usage.get(container.task.id) if runs else None
        share = shares.share(use, container.task.status.started_at) if use is not None else 0.0
        shown.append(stats_row(container, use, share, memory.get(container.task.node_id, 0), full))
    return shown
