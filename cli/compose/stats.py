"""`pyswarm compose stats`: the containers' resource usage, once or continuously."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import click

from cli.app import all_containers_option, format_option
from cli.compose.scope import ComposeCommand, in_project
from cli.output.live import frames
from cli.output.stats import LAYOUT, PAUSE, CpuShares, stats_row
from cli.output.table import formatted
from deployer.projects.containers import containers
from deployer.projects.scope import Scope
from pyswarm.docker import container_state


@click.command(cls=ComposeCommand)
@all_containers_option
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
    found = containers(scope.observed.chosen(names, one_offs=True), scope.tasks)
    usage = {sample.task_id: sample for sample in await scope.client.stats([each.task.id for each in found])}
    shown: list[Any] = []
    for container in found:
        runs = container_state.state(container.task) == "running"
        if not runs and not include_stopped:
            continue
        use = usage.get(container.task.id) if runs else None
        share = shares.share(use, container.task.status.started_at) if use is not None else 0.0
        shown.append(
            stats_row(container.name, container.task, use, share, memory.get(container.task.node_id, 0), full)
        )
    return shown
