"""`pyswarm upgrade`: the whole cluster to another version, while it works."""

from __future__ import annotations

import tempfile
from pathlib import Path

import click

from cli.app import connected, current_app
from cli.commands.completion import complete
from cli.lazy import GoCommand
from cli.machine import packages
from cli.machine.upgrading import Upgrade, name_of
from node_agent.self_update.installing import PATIENCE
from pyswarm.client import Client


@click.command(cls=GoCommand)
@click.argument("what", nargs=-1, metavar="[VERSION|FILE...]")
@click.option("--node", "only", multiple=True, shell_complete=complete("node"), help="Only this node.")
@click.option("--check", is_flag=True, help="Only look whether every node can take it.")
@click.option("--force", is_flag=True, help="Install it again where the version is there already.")
@click.option(
    "--timeout",
    type=click.FloatRange(min=5),
    default=PATIENCE,
    show_default=True,
    help="Seconds for each node to be well.",
)
@connected
async def upgrade(
    client: Client,
    what: tuple[str, ...],
    only: tuple[str, ...],
    check: bool,
    force: bool,
    timeout: float,
) -> None:
    """Take the cluster to another version, node by node: managers first, the leader last.

    FILE is a Debian package or a wheel, which the nodes get from here; VERSION is fetched by apt or pip; without
    either the nodes get what this machine has. Containers go on. Each node is looked at before the next one, and
    has its former version back where the new one does not come up."""
    with tempfile.TemporaryDirectory() as scratch:
        chosen = packages.chosen(what, Path(scratch))
        run = Upgrade(client, chosen, current_app().clock, click.echo, timeout)
        steps = await run.plan(only, again=force)
        if not steps:
            click.echo(f"Every node has {chosen.version}.")
            return
        names = ", ".join(name_of(step.node) for step in steps)
        click.echo(f"{chosen.version} for {names}" + (": all of them can take it." if check else ""))
        for step in () if check else steps:
            await run.take(step)
