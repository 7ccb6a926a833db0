"""`pyswarm upgrade`: a rolling upgrade of the cluster's nodes."""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import click

from cli.app import connected, current_app
from cli.completers import complete
from cli.lazy import GoCommand
from cli.machine.status_line import StatusLine
from pyswarm.client import Client
from pyswarm.compatibility import Feature
from pyswarm.concurrency import run_concurrently
from pyswarm.errors import Unavailable
from pyswarm.operations.upgrades import packages
from pyswarm.operations.upgrades.rolling import Step, Upgrade, check_keeps_encryption, downgrade_warning
from pyswarm.risks.encryption import plain_text_warnings
from pyswarm.self_update.installing import RECONNECT_TIMEOUT


@click.command(cls=GoCommand)
@click.argument("what", nargs=-1, metavar="[VERSION|FILE...]")
@click.option(
    "--node", "only", multiple=True, shell_complete=complete("node"), help="Upgrade only this node."
)
@click.option("--check", is_flag=True, help="Only check that every node can install the version.")
@click.option("--force", is_flag=True, help="Also reinstall on nodes that already have the version.")
@click.option(
    "--timeout",
    type=click.FloatRange(min=5),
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
) -> None:
    """Upgrade the cluster node by node: the other managers, then the workers, then the leader.

    FILE is a Debian package or a wheel, and is sent to the nodes from this machine, with any Python packages
    that they lack. VERSION is downloaded with apt or pip. Without either, the nodes get the version of
    pyswarm that this machine has.

    Containers keep running. Each node is checked before the next one starts, and is rolled back if the new
    version does not become healthy.
    """
    clock = current_app().clock
    status = StatusLine(sys.stderr, clock)
    with tempfile.TemporaryDirectory() as name:
        chosen = packages.resolve(what, Path(name))
        if not Feature.PEER_TABLE.is_in(chosen.version):
            check_keeps_encryption((await client.info()).cluster, await client.nodes(), chosen.version)
        run = Upgrade(client, chosen, clock, timeout=timeout, scratch=Path(name), show=status.show)
        async with run_concurrently(status.tick()):
            try:
                steps = await run.plan(only, reinstall=force)
                status.clear()
                _announce(steps, chosen.version, check=check)
                for step in () if check else steps:
                    result = await run.upgrade_node(step)
                    status.clear()
                    click.echo(result)
            finally:
                status.clear()
                await run.clean_up()
    if Feature.PEER_TABLE.is_in(chosen.version):
        with suppress(Unavailable):  # the upgrade itself has succeeded
            for warning in plain_text_warnings((await client.info()).cluster, await client.nodes()):
                click.echo(f"Warning: {warning}", err=True)


def _announce(steps: Sequence[Step], version: str, *, check: bool) -> None:
    if warning := downgrade_warning((step.node for step in steps), version):
        click.echo(warning, err=True)
    names = ", ".join(step.name for step in steps)
    if not steps:
        click.echo(f"Every node already runs pyswarm {version}.")
    elif check:
        click.echo(f"{version} can be installed on {names}.")
    else:
        click.echo(f"Installing {version} on {names}, in this order.")
