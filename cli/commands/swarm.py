"""`pyswarm swarm`: update; init, join, leave, ca and the tokens by the names that docker has for them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.app import connected
from cli.commands.trust import UNLOCK_HINT, cluster_of, external_cas
from cli.lazy import Entry, LazyGroup
from cli.parsing.parameters import DURATION

UI_PORT = 8443
PAGE_HINT = """
Every manager that has this address serves the page at https://MANAGER:{port} to people who sign in:

    pyswarm user create NAME --role viewer
"""

if TYPE_CHECKING:
    from pyswarm.client import Client


@click.group(
    cls=LazyGroup,
    entries={
        "init": Entry("cli.commands.cluster:init", "Start a cluster on this machine"),
        "join": Entry("cli.commands.cluster:join", "Join a cluster as a worker or a manager"),
        "join-token": Entry("cli.commands.cluster:join_token", "Show or rotate the join tokens"),
        "leave": Entry("cli.commands.cluster:leave", "Leave the cluster"),
        "ca": Entry("cli.commands.trust:ca", "Show or replace the root CA"),
        "unlock": Entry("cli.commands.trust:unlock", "Unlock this machine's manager"),
        "unlock-key": Entry("cli.commands.trust:unlock_key", "Show or rotate the unlock key"),
        "backup": Entry("cli.commands.backup:backup", "Save the cluster's state in a file"),
        "restore": Entry("cli.commands.backup:restore", "Start a cluster from a backup"),
    },
)
def swarm() -> None:
    """Manage the cluster, by the names that docker has for it."""


@swarm.command()
@click.option("--autolock/--no-autolock", default=None, help="Have managers locked when they start.")
@click.option("--cert-expiry", type=DURATION, help="Validity period for node certificates.")
@click.option("--dispatcher-heartbeat", type=DURATION, help="Dispatcher heartbeat period.")
@click.option("--external-ca", multiple=True, help="Who signs: protocol=cfssl,url=https://...,cacert=FILE.")
@click.option("--max-snapshots", type=int, help="Number of additional Raft snapshots to retain.")
@click.option("--snapshot-interval", type=int, help="Number of log entries between Raft snapshots.")
@click.option(
    "--rebalance",
    type=click.Choice(("off", "gentle")),
    help="Whether healthy tasks move when a node joins or comes back; services may say otherwise.",
)
@click.option(
    "--ui-addr", metavar="IP[:PORT]", help='Serve the page there on every manager (port 8443); "" ends that.'
)
@click.option(
    "--ui-cert", metavar="FILE", help="PEM file of the page's certificate; \"\" for the node's own."
)
@click.option("--ui-key", metavar="FILE", help="PEM file of its key.")
@click.option("--task-history-limit", type=int, help="Ended tasks kept per slot; negative keeps all.")
@connected
async def update(
    client: Client,
    external_ca: tuple[str, ...],
    max_snapshots: int | None,
    snapshot_interval: int | None,
    **given: Any,
) -> None:
    """Update the settings of the whole cluster."""
    _read_page(given)
    names = {"cert_expiry": "node_cert_expiry", "dispatcher_heartbeat": "heartbeat_period"}
    changes = {names.get(flag, flag): value for flag, value in given.items() if value is not None}
    if external_ca:
        changes["external_cas"] = external_cas(external_ca)
    log = {"keep_old_snapshots": max_snapshots, "snapshot_interval": snapshot_interval}
    log = {name: value for name, value in log.items() if value is not None}
    if not changes and not log:
        raise click.UsageError(
            "name a setting to change: --autolock, --cert-expiry, --dispatcher-heartbeat, --external-ca, "
            "--max-snapshots, --rebalance, --snapshot-interval, --task-history-limit, --ui-addr, --ui-cert"
        )
    cluster = await cluster_of(client)
    changes["raft"] = replace(cluster.spec.raft, **log)
    await client.update(cluster, replace(cluster.spec, **changes))
    click.echo("Swarm updated.")
    if changes.get("ui_addr"):
        click.echo(PAGE_HINT.format(port=changes["ui_addr"].rpartition(":")[2]))
    if changes.get("autolock") and not cluster.spec.autolock:
        click.echo(UNLOCK_HINT.format(key=await client.unlock_key()), nl=False)


def _read_page(given: dict[str, Any]) -> None:
    """Where and how the page is served, as the cluster's settings have it. Raises Invalid."""
    cert, key, address = given.pop("ui_cert"), given.pop("ui_key"), given["ui_addr"]
    if bool(cert) != bool(key):
        raise click.UsageError("--ui-cert and --ui-key go together")
    if cert is not None:
        given["ui_cert"] = Path(cert).read_text() if cert else ""
        given["ui_key"] = Path(key).read_bytes() if key else b""
    if address:
        host, colon, port = address.rpartition(":") if not address.endswith("]") else (address, "", "")
        given["ui_addr"] = f"{host or '0.0.0.0'}:{port}" if colon else f"{address}:{UI_PORT}"
