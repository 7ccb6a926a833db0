"""`pyswarm upgrade`: a rolling upgrade of the cluster's nodes."""

import sys
from collections.abc import Sequence
from functools import partial
from typing import TypedDict

import click

from cli.app import connected, current_app, show_warning
from cli.completers import complete
from cli.interrupts import started_work
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.status_line import StatusLine
from cli.parsing.parameters import SECONDS, Parsed
from pyswarm.api.lasting_work import LastingWork
from pyswarm.client import Client
from pyswarm.errors import Invalid
from pyswarm.objects import Node
from pyswarm.operations.events import NodeUpgraded, NodeUpgrading, UpgradeEvent, UpgradePlanned, UpgradeStage
from pyswarm.operations.upgrades.cluster import upgrade_cluster
from pyswarm.operations.upgrades.rolling import (
    downgrade_warning,
    interruption_note,
)
from pyswarm.self_update.installing import RECONNECT_TIMEOUT

_AUTOLOCK_WARNING = (
    "autolock is on. Run `pyswarm unlock` on any remote manager when it restarts or rolls back."
)
_STAGES = {
    UpgradeStage.SENDING: "sending and checking the packages",
    UpgradeStage.INSTALLING: "installing the package",
    UpgradeStage.RESTARTING: "waiting for the new version to start",
    UpgradeStage.CHECKING: "checking the node and its containers",
    UpgradeStage.ROLLING_BACK: "rolling back",
}


class UpgradedNode(TypedDict):
    node: str
    seconds: float
    interrupted: Sequence[str]
    """The services and containers whose tasks on the node were stopped or replaced meanwhile."""


class Upgraded(TypedDict):
    version: str
    planned: Sequence[str]
    """The nodes that needed the version, in order."""
    upgraded: Sequence[UpgradedNode]


def _timeout(text: str) -> float:
    if (seconds := SECONDS.read(text)) < 5:
        raise Invalid(f"{text} is too short: a node needs at least 5s")
    return seconds


@click.command(cls=OwnCommand)
@click.argument("what", nargs=-1, metavar="[VERSION|FILE...]")
@click.option(
    "--node", "only", multiple=True, shell_complete=complete("node"), help="Upgrade only this node."
)
@click.option("--check", is_flag=True, help="Only check that every node can install the version.")
@click.option("--force", is_flag=True, help="Also reinstall on nodes that already have the version.")
@click.option(
    "--timeout",
    type=Parsed("seconds", _timeout),
    default=RECONNECT_TIMEOUT,
    show_default=True,
    help="Seconds that each node has to become healthy.",
)
@connected
async def upgrade(
    client: Client,
    what: tuple[str, ...],
    only: tuple[str, ...],
    check: bool,
    force: bool,
    timeout: float,
) -> Result[Upgraded]:
    """Upgrade the cluster node by node: the other managers, then the workers, then the leader.

    FILE is a Debian package or a wheel, and is sent to the nodes from this machine. For a wheel, each node
    downloads Python and the libraries, and this machine sends those that it cannot get. VERSION is downloaded
    with apt or pip. Without either, or with only wheels of dependencies, the nodes get the version of pyswarm
    that this machine has.

    Containers keep running. Each node is checked before the next one starts, and is rolled back if the new
    version does not become healthy.
    """
    if (cluster := (await client.info()).cluster) and cluster.spec.autolock:
        show_warning(_AUTOLOCK_WARNING, label="Warning: ")
    clock = current_app().clock
    status = StatusLine(sys.stderr, clock)
    render = partial(_render, status, check=check)
    async with status.ticking():
        result = await upgrade_cluster(
            client, what, render, only=only, check=check, reinstall=force, timeout=timeout, clock=clock
        )
    for warning in result.warnings:
        show_warning(warning, label="Warning: ")
    planned = [node.hostname_or_id for node in result.planned]
    upgraded = [
        UpgradedNode(node=event.node.hostname_or_id, seconds=event.seconds, interrupted=event.interrupted)
        for event in result.upgraded
    ]
    outcome = "can install" if check else "runs"
    data = Upgraded(version=result.version, planned=planned, upgraded=upgraded)
    return Result(f"Every selected node {outcome} pyswarm {result.version}.", data, "")


def _render(status: StatusLine, event: UpgradeEvent, *, check: bool) -> None:
    match event:
        case NodeUpgrading(node, stage):
            if stage is UpgradeStage.INSTALLING:
                advice = "repeat the command to confirm the new version, or it rolls back"
                started_work().note_requested(LastingWork("node's upgrade", advice))
            status.show(f"{node.hostname_or_id}: {_STAGES[stage]}")
        case UpgradePlanned(version, nodes):
            status.clear()
            _announce(nodes, version, check=check)
        case NodeUpgraded(node, version, seconds, interrupted):
            status.clear()
            note = interruption_note(node, interrupted)
            click.echo(f"{node.hostname_or_id}: upgraded to {version} in {seconds:.0f} s{note}")


def _announce(nodes: Sequence[Node], version: str, *, check: bool) -> None:
    if warning := downgrade_warning(nodes, version):
        show_warning(warning, label="")
    names = ", ".join(node.hostname_or_id for node in nodes)
    if not nodes:
        click.echo(f"Every selected node already runs pyswarm {version}.")
    elif check:
        click.echo(f"{version} can be installed on {names}.")
    else:
        click.echo(f"Installing {version} on {names}, in this order.")
