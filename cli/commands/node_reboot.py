"""`pyswarm node reboot`."""

import socket
import sys
from collections.abc import Sequence
from functools import partial
from typing import TypedDict

import click

from cli.app import connected, current_app, warn
from cli.completers import complete
from cli.consent import risk_options
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.status_line import StatusLine
from pyswarm.objects import Node
from pyswarm.operations.events import ManagersAway, NodeRebooted, NodeRebooting, RebootEvent
from pyswarm.operations.rebooting import request_reboots, wait_until_rebooted
from pyswarm.rules.nodes.reboots import describe_reboot, sort_for_reboot
lazy from pyswarm.client import Client


class Rebooted(TypedDict):
    nodes: Sequence[str]


@click.command(cls=OwnCommand)
@click.argument("names", nargs=-1, metavar="[NODE...]", shell_complete=complete("node"))
@click.option("--all", "all_nodes", is_flag=True, help="Reboot every node.")
@click.option(
    "--if-required",
    is_flag=True,
    help="Skip the nodes that have neither a new kernel nor /run/reboot-required.",
)
@click.option(
    "--cancel", is_flag=True, help="Call off the reboots of nodes that have not begun to shut down."
)
@risk_options
@connected
async def reboot(
    client: Client, names: tuple[str, ...], all_nodes: bool, if_required: bool, cancel: bool
) -> Result[Rebooted] | Result:
    """Reboot nodes one at a time, the leader last.

    Stateless replicas move to other nodes first. Volumes stay, so their services pause. The managers carry on if this
    command is interrupted; repeat it meanwhile to follow them again."""
    if bool(names) == all_nodes:
        raise click.UsageError("give either the names of nodes or --all")
    nodes = await client.nodes() if all_nodes else [await client.get(Node, name) for name in names]
    if cancel:
        return await _cancel(client, nodes)
    if if_required:
        nodes = [node for node in nodes if node.description.reboot_required or node.has_reboot_pending]
    if not nodes:
        return Result("No node asks for a reboot.", Rebooted(nodes=[]))
    await request_reboots(client, nodes)
    if any(node.description.hostname == socket.gethostname() for node in nodes):
        warn(
            t"This command ends when this machine reboots. The managers carry on: see `pyswarm status` afterwards."
        )
    clock = current_app().clock
    status = StatusLine(sys.stderr, clock)
    async with status.ticking():
        await wait_until_rebooted(client, nodes, clock, partial(_show, status))
    rebooted = [node.hostname_or_id for node in nodes]
    return Result(f"Rebooted {', '.join(rebooted)}", Rebooted(nodes=rebooted), "")


async def _cancel(client: Client, nodes: Sequence[Node]) -> Result:
    pending = {node.id for node in nodes if node.has_reboot_pending}
    await request_reboots(client, nodes, cancel=True)
    lines = [
        f"{node.hostname_or_id}: {describe_reboot(node.reboot)}"
        for node in sort_for_reboot(await client.nodes())
        if node.reboot and node.id in pending
    ]
    return Result("\n".join(lines) if pending else "No reboot is planned.")


def _show(status: StatusLine, event: RebootEvent) -> None:
    match event:
        case NodeRebooting(node, progress):
            status.show(f"{node.hostname_or_id}: {describe_reboot(progress)}")
        case ManagersAway(node):
            status.show(f"{node.hostname_or_id}: Waiting for a manager to answer")
        case NodeRebooted(node):
            status.clear()
            click.echo(f"Rebooted {node.hostname_or_id}")
