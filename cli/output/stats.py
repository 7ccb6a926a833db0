"""Converts containers' resource usage to table rows.

Nodes report stats with their heartbeats. CPU usage is measured between the last two reports; for a container with only
one report, it is the average since its start."""

from dataclasses import dataclass, field

from cli.output.table import Layout, row
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct
from pyswarm.objects import ContainerStats, Task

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
    name: str, task: Task, use: ContainerStats | None, share: float, memory: int, full: bool, node: str = ""
) -> Struct:
    """Build a table row, with dashes if there are no stats for the container. `memory` is the node's total memory."""
    identity = human.short(task.status.container_id or task.id, full)
    if use is None:
        blank = dict.fromkeys(("CPUPerc", "MemUsage", "MemPerc", "NetIO", "BlockIO", "PIDs"), "--")
        return row(ID=identity, Container=identity, Name=name, Node=node, **blank)
    limit = use.memory_limit or memory
    return row(
        ID=identity,
        Container=identity,
        Name=name,
        Node=node,
        CPUPerc=f"{share * 100:.2f}%",
        MemUsage=f"{human.binary_size(use.memory)} / {human.binary_size(limit)}",
        MemPerc=f"{use.memory / limit * 100 if limit else 0:.2f}%",
        NetIO=f"{human.decimal_size(use.network_rx)} / {human.decimal_size(use.network_tx)}",
        BlockIO=f"{human.decimal_size(use.block_read)} / {human.decimal_size(use.block_write)}",
        PIDs=str(use.pids),
    )
