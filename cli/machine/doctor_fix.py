"""The repairs of `pyswarm doctor --fix`. None of them can lose data, stop a container or cut a connection."""

import os
import subprocess
from collections.abc import Iterable
from pathlib import Path

import click

from cli.machine import setup
from pyswarm.api.node_commands import RepairNetwork
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.host import daemons, nodeconfig, supervisor
from pyswarm.objects import Node, NodeState
from pyswarm.remote.node_client import ask
lazy from node_agent.health.facts import LINKS
lazy from pyswarm.client import Client


def fix_this_machine(state: Path) -> None:
    """Load kernel modules and install missing packages. If this machine is a cluster node, also start its daemons."""
    if os.geteuid() != 0:
        raise Invalid("doctor --fix needs root: try again with sudo")
    subprocess.run(["modprobe", "-a", *LINKS, "br_netfilter"], capture_output=True, check=False)
    if names := setup.missing():
        setup.install()
        click.echo(f"installed {', '.join(names)}")
    if not (state / "node.json").exists():
        return
    config = nodeconfig.load(state)
    if not supervisor.holder(config.run / "agent.lock"):
        daemons.start(config)
        daemons.wait_up(config)
        click.echo("started the node's daemons")


async def repair_networks(client: Client, nodes: Iterable[Node]) -> None:
    """Make each ready node recreate its network interfaces, addresses and nftables rules where they are wrong."""
    for node in nodes:
        if node.status.state != NodeState.READY:
            continue
        name = node.hostname_or_id
        try:
            repairs = await ask(client, RepairNetwork(), node=node.id)
        except PyswarmError as error:
            click.echo(f"{name}: {error}")
            continue
        for repair in repairs:
            click.echo(f"{name}: repaired {repair}")
