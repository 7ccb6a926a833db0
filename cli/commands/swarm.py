"""`pyswarm swarm`: `update`, plus init, join, leave, ca and the token commands under their Docker names."""

from dataclasses import replace
from typing import Any

import click

from cli.app import connected, warn
from cli.consent import risk_options
from cli.lazy import Entry, LazyGroup
from cli.output.autolock import UNLOCK_HINT
from cli.parsing import text_input
from cli.parsing.external_ca import external_ca_option, external_cas
from cli.parsing.parameters import DURATION
lazy from cli.output.domains import show_addresses
lazy from cli.output.encryption import follow_switch
lazy from cli.parsing import proxy_flags
lazy from pyswarm.client import Client
lazy from pyswarm.rules.domains.syntax import UI_SERVICE_NAME, canonical_host
lazy from pyswarm.rules.networks.address_pools import check_pool_flags
lazy from pyswarm.rules.networks.encryption import with_chosen_mode
lazy from pyswarm.specs import BackupSpec, Route, ServiceSpec

_PROXY_FLAGS = ("trusted_proxy", "trusted_proxy_rm", "proxy_protocol", "proxy_protocol_rm")
UI_PORT = 8443
UI_HINT = """
Every manager that has this address serves the web UI at https://MANAGER:{port}. Create a user to sign in with:

    pyswarm user create NAME --role viewer
"""


@click.group(
    cls=LazyGroup,
    entries={
        "init": Entry("cli.commands.cluster:init", "Create a cluster on this machine or over SSH"),
        "join": Entry("cli.commands.cluster:join", "Join a cluster as a worker or a manager"),
        "join-token": Entry("cli.commands.cluster:join_token", "Show or rotate the join tokens"),
        "leave": Entry("cli.commands.cluster:leave", "Leave the cluster"),
        "ca": Entry("cli.commands.trust:ca", "Show or rotate the root CA"),
        "unlock": Entry("cli.commands.trust:unlock", "Unlock this machine's manager"),
        "unlock-key": Entry("cli.commands.trust:unlock_key", "Show or rotate the unlock key"),
        "backup": Entry("cli.commands.backup:backup", "Back up the cluster"),
        "restore": Entry("cli.commands.restore:restore", "Restore a cluster from a backup"),
    },
)
def swarm() -> None:
    """Manage the cluster with the commands of `docker swarm`."""


@swarm.command()
@click.option("--autolock/--no-autolock", default=None, help="Enable or disable manager autolock.")
@click.option(
    "--backup-to",
    metavar="DESTINATION",
    help='Send only the cluster\'s state to this restic repository (see `backup --to`); "" stops that.',
)
@click.option("--backup-secret", metavar="SECRET", help="Secret with RESTIC_PASSWORD for --backup-to.")
@click.option("--cert-expiry", type=DURATION, help="Validity period for node certificates.")
@click.option(
    "--default-addr-pool", multiple=True, metavar="CIDR", help="Replace the address pools for new networks."
)
@click.option(
    "--default-addr-pool-mask-length",
    "subnet_size",
    type=click.IntRange(1, 29),
    help="Prefix length of new networks.",
)
@click.option(
    "--data-path-encryption",
    type=click.Choice(("auto", "always", "off")),
    help="Encrypt traffic between nodes; auto does so only over public or translated addresses.",
)
@click.option("--dispatcher-heartbeat", type=DURATION, help="Dispatcher heartbeat period.")
@external_ca_option
@click.option("--max-snapshots", type=int, help="Number of additional Raft snapshots to retain.")
@click.option(
    "--snapshot-interval",
    type=int,
    help="Number of log entries between Raft snapshots; Docker's default, 10000, means 1000.",
)
@click.option(
    "--rebalance",
    type=click.Choice(("off", "gentle")),
    help="Whether to move healthy tasks when a node joins or returns. Services can override this.",
)
@click.option(
    "--ui-addr",
    metavar="IP[:PORT]",
    help='Serve the web UI on this address on every manager (default port 8443); "" disables it.',
)
@click.option(
    "--ui-domain",
    metavar="HOST",
    help='Serve the web UI and git webhooks at this domain, with an automatic certificate; "" disables it.',
)
@click.option(
    "--ui-cert",
    metavar="FILE",
    help="PEM file of the web UI's certificate; \"\" uses the node's certificate.",
)
@click.option("--ui-key", metavar="FILE", help="PEM file of the key for --ui-cert.")
@click.option("--stack-history-limit", type=int, help="Number of revisions to keep per stack (default 10).")
@click.option(
    "--task-history-limit",
    type=int,
    help="Number of stopped tasks to keep per replica; a negative value keeps all.",
)
@click.option(
    "--trusted-proxy",
    multiple=True,
    metavar="CIDR",
    help="Believe X-Forwarded-For and X-Forwarded-Proto from these addresses.",
)
@click.option("--trusted-proxy-rm", multiple=True, metavar="CIDR", help="Remove a --trusted-proxy range.")
@click.option(
    "--proxy-protocol",
    multiple=True,
    metavar="CIDR",
    help="Require the PROXY protocol from these addresses on ports 80 and 443.",
)
@click.option("--proxy-protocol-rm", multiple=True, metavar="CIDR", help="Remove a --proxy-protocol range.")
@risk_options
@connected
async def update(
    client: Client,
    external_ca: tuple[str, ...],
    max_snapshots: int | None,
    snapshot_interval: int | None,
    **given: Any,
) -> None:
    """Update cluster-wide settings."""
    _read_ui_flags(given)
    _read_backup_flags(given)
    given["default_address_pool"] = given.pop("default_addr_pool") or None
    ranges = {flag: given.pop(flag) for flag in _PROXY_FLAGS}
    names = {"cert_expiry": "node_cert_expiry", "dispatcher_heartbeat": "heartbeat_period"}
    changes = {names.get(flag, flag): value for flag, value in given.items() if value is not None}
    if external_ca:
        changes["external_cas"] = external_cas(external_ca)
    log = {"keep_old_snapshots": max_snapshots, "snapshot_interval": snapshot_interval}
    log = {name: value for name, value in log.items() if value is not None}
    if not changes and not log and not any(ranges.values()):
        raise click.UsageError(
            "specify a setting to change: --autolock, --backup-to, --cert-expiry, --dispatcher-heartbeat, "
            "--default-addr-pool, --default-addr-pool-mask-length, "
            "--data-path-encryption, "
            "--external-ca, --max-snapshots, --rebalance, --snapshot-interval, --stack-history-limit, "
            "--task-history-limit, --trusted-proxy, --proxy-protocol, --ui-addr, --ui-cert, --ui-domain"
        )
    cluster = await client.cluster()
    backup = changes.get("backup")
    if backup is not None and backup.to and cluster.spec.data_backup is not None:
        raise click.UsageError(
            "the destination also holds volumes and images: change it with `pyswarm backup --to`, which checks it"
        )
    changes["raft"] = replace(cluster.spec.raft, **log)
    if any(ranges.values()):
        changes["proxy"] = proxy_flags.apply(cluster.spec.proxy, ranges)
    spec = replace(cluster.spec, **changes)
    if pools_change := changes.keys() & {"default_address_pool", "subnet_size"}:
        check_pool_flags(spec.default_address_pool, spec.subnet_size)
    if mode := changes.get("data_path_encryption"):
        spec = with_chosen_mode(spec, mode)
    await client.update(cluster, spec)
    click.echo(f"Switching data path encryption to {mode}." if mode else "Swarm updated.")
    if pools_change:
        click.echo("Existing networks, including ingress and bridge, keep their subnets.")
    if changes.get("ui_domain"):
        await _show_ui_domain(client)
    if changes.get("ui_addr"):
        click.echo(UI_HINT.format(port=changes["ui_addr"].rpartition(":")[2]))
    if changes.get("autolock") and not cluster.spec.autolock:
        click.echo(UNLOCK_HINT.format(key=await client.unlock_key(on_warning=warn)), nl=False)
    if mode:
        await follow_switch(client, mode)


async def _show_ui_domain(client: Client) -> None:
    spec = (await client.cluster()).spec
    route = Route(host=spec.ui_domain or "")
    await show_addresses(client, [ServiceSpec(name=UI_SERVICE_NAME, domains=(route,))], wait=True)
    if not await client.users():
        click.echo("Create a user to sign in with: `pyswarm user create NAME --role viewer`")


def _read_backup_flags(given: dict[str, Any]) -> None:
    """Convert the --backup-* flags in `given` to a cluster setting, in place."""
    to, secret = given.pop("backup_to"), given.pop("backup_secret")
    if bool(to) != bool(secret):
        raise click.UsageError("--backup-to and --backup-secret must be used together")
    if to is not None:
        given["backup"] = BackupSpec(to=to, secret=secret or "")


def _read_ui_flags(given: dict[str, Any]) -> None:
    """Convert the --ui-* flags in `given` to cluster settings, in place. Raises UsageError if only one of --ui-cert and
    --ui-key is set."""
    if host := given["ui_domain"]:
        given["ui_domain"] = "" if host == "none" else canonical_host(host) or host
    cert, key, address = given.pop("ui_cert"), given.pop("ui_key"), given["ui_addr"]
    if bool(cert) != bool(key):
        raise click.UsageError("--ui-cert and --ui-key must be used together")
    if cert is not None:
        given["ui_cert"] = text_input.read_pem(cert, "--ui-cert") if cert else ""
        given["ui_key"] = text_input.read_pem(key, "--ui-key").encode() if key else b""
    if address:
        host, colon, port = address.rpartition(":") if not address.endswith("]") else (address, "", "")
        given["ui_addr"] = f"{host or '0.0.0.0'}:{port}" if colon else f"{address}:{UI_PORT}"
