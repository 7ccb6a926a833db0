"""`pyswarm ca`, `unlock` and `unlock-key`: the cluster's root CA and manager autolock."""

import asyncio
import sys
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TypedDict

import click

from cli.app import App, connected, current_app, is_terminal, show_warning, warn
from cli.output.answers import OwnCommand
from cli.output.autolock import UNLOCK_HINT
from cli.output.results import Result
from cli.output.terminal import control
from cli.parsing import text_input
from cli.parsing.external_ca import external_ca_option, external_cas
from cli.parsing.parameters import DURATION
from cli.reply import can_ask
from pyswarm.errors import Conflict, Locked, Unavailable
lazy from pyswarm.client import Client
lazy from pyswarm.host import manager_findings
lazy from pyswarm.host.deadline import IdleDeadline
lazy from pyswarm.host.startup import daemons_busy
lazy from pyswarm.objects import Cluster, Node, NodeState
lazy from pyswarm.remote.changes import changes
lazy from pyswarm.rules.nodes.root_rotation import settled
lazy from pyswarm.transport import pki

POLL_INTERVAL = 0.2
"""Seconds between polls of a manager that was just unlocked."""
UNLOCK_TIMEOUT = 60.0
"""Seconds to wait for an unlocked manager to become ready. Only idle time counts: the timer does not run while the
node's daemons use the CPU or wait for the disk.
"""
BAR = 40
MAX_NAMED_NODES = 5
"""The progress display names the nodes that have not rotated yet only if there are at most this many."""


# ------------------------------------------------------------------------------------------- the root CA


class RootCa(TypedDict):
    certificate: str


@dataclass(frozen=True, slots=True)
class Rotation:
    """The progress of a root CA rotation."""

    digest: str
    """Digest of the new root CA certificate."""
    certificates: int
    """Number of nodes whose certificate is signed by the new root CA."""
    roots: int
    """Number of nodes that trust only the new root CA."""
    nodes: int
    waiting: tuple[str, ...] = ()
    """Names of the nodes that are down and hold up the rotation."""
    behind: tuple[str, ...] = ()
    """Names of the nodes that are up but have not rotated yet."""

    @property
    def done(self) -> bool:
        return self.certificates == self.roots == self.nodes


def progress(cluster: Cluster, nodes: Sequence[Node]) -> Rotation:
    """Compute the progress of a root CA rotation from the certificates that each node reports."""
    ca = cluster.root_ca
    root = ca.rotation.cert if ca.rotation is not None else ca.cert
    wanted = pki.key_id(root)
    signed = [node for node in nodes if node.description.certificate_issuer == wanted]
    rotated = [node for node in nodes if _trusts_only(node, root)] if ca.rotation is None else []
    pending = [n for n in nodes if not settled(n, root, wanted) or (ca.rotation is None and n not in rotated)]
    return Rotation(
        digest=pki.root_digest(root),
        certificates=len(signed),
        roots=len(rotated),
        nodes=len(nodes),
        waiting=_names(node for node in pending if node.status.state != NodeState.READY),
        behind=_names(node for node in pending if node.status.state == NodeState.READY),
    )


def _names(nodes: Iterable[Node]) -> tuple[str, ...]:
    return tuple(sorted(node.hostname_or_id for node in nodes))


def _trusts_only(node: Node, root: str) -> bool:
    roots = node.description.root_ca
    return bool(roots) and pki.split(roots) == pki.split(root)


def format_rotation(rotation: Rotation) -> str:
    """Format a rotation's progress as Docker does."""
    lines = [f"desired root digest: {rotation.digest}"]
    for label, count in (("TLS certificates", rotation.certificates), ("CA certificates", rotation.roots)):
        filled = BAR * count // max(rotation.nodes, 1)
        bar = ("=" * filled + ">")[:BAR].ljust(BAR)
        lines.append(f"  rotated {label + ':':<18} [{bar}] {count}/{rotation.nodes} nodes")
    lines += [
        f"  waiting for {name}, which is down: if it does not come back, run `pyswarm node rm {name}` "
        "(demote a manager first)"
        for name in rotation.waiting
    ]
    if 0 < len(rotation.behind) <= MAX_NAMED_NODES:
        lines.append(f"  not rotated yet: {', '.join(rotation.behind)}")
    return "\n".join(lines)


@click.command(cls=OwnCommand)
@click.option("--rotate", is_flag=True, help="Rotate the swarm CA.")
@click.option("--ca-cert", type=click.Path(path_type=Path), help="PEM file of the new root CA certificate.")
@click.option("--ca-key", type=click.Path(path_type=Path), help="PEM file of the new root CA's private key.")
@click.option("--cert-expiry", type=DURATION, default=None, help="Validity period for new node certificates.")
@external_ca_option
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the rotation to complete on all nodes.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@connected
async def ca(
    client: Client,
    rotate: bool,
    ca_cert: Path | None,
    ca_key: Path | None,
    cert_expiry: float | None,
    external_ca: tuple[str, ...],
    detach: bool,
    quiet: bool,
) -> Result[RootCa] | Result:
    """Display the root CA certificate, or rotate it without downtime."""
    if not rotate:
        given = {
            "--ca-cert": ca_cert,
            "--ca-key": ca_key,
            "--cert-expiry": cert_expiry,
            "--external-ca": external_ca,
        }
        if names := [name for name, value in given.items() if value]:
            raise click.UsageError(f"using {' and '.join(names)} needs --rotate")
        return await _root(client)
    await client.rotate_ca(
        cert=_text(ca_cert, "--ca-cert"),
        key=_text(ca_key, "--ca-key"),
        cert_expiry=cert_expiry or 0.0,
        external_cas=external_cas(external_ca),
    )
    if not quiet:
        warn(
            "Join tokens and exported contexts stop working with the old root CA. After the rotation, run "
            "`pyswarm context export` on a manager for each context, and import the new file."
        )
    if detach:
        return Result("The rotation has started.", text="")
    await _follow(client, quiet=quiet)
    return await _root(client)


def _text(path: Path | None, option: str) -> str:
    return "" if path is None else text_input.read_pem(path, option)


async def _root(client: Client) -> Result[RootCa]:
    certificate = (await client.cluster()).root_ca.cert
    return Result(data=RootCa(certificate=certificate), text=certificate)


async def _follow(client: Client, *, quiet: bool) -> None:
    """Show the progress of a root CA rotation until it completes."""

    async def read() -> Rotation:
        return progress(await client.cluster(), await client.nodes())

    last: Rotation | None = None
    drawn = 0
    async for now in changes(client, read, ("type", "node"), ("type", "cluster")):
        if now != last and not quiet:
            text = format_rotation(now)
            if drawn and is_terminal():
                control(sys.stdout, f"\x1b[{drawn}F\x1b[J")
            click.echo(text)
            drawn = text.count("\n") + 1
        if now.done:
            return
        last = now


# ------------------------------------------------------------------------------------------- autolock


class UnlockKey(TypedDict):
    unlock_key: str


@click.command("unlock-key", cls=OwnCommand)
@click.option("-q", "--quiet", is_flag=True, help="Only display token.")
@click.option("--rotate", is_flag=True, help="Rotate unlock key.")
@connected
async def unlock_key(client: Client, quiet: bool, rotate: bool) -> Result[UnlockKey]:
    """Show or rotate the key that unlocks managers after a restart."""
    key = await client.unlock_key(rotate=rotate, on_warning=partial(show_warning, label=""))
    if not key:
        raise Conflict("no unlock key is set: enable autolock with `pyswarm swarm update --autolock=true`")
    message = "Successfully rotated manager unlock key." if rotate else ""
    text = (f"{message}\n\n" if rotate else "") + UNLOCK_HINT.format(key=key)
    return Result(message, UnlockKey(unlock_key=key), key if quiet else text)


@click.command(cls=OwnCommand)
def unlock() -> Result:
    """Unlock this machine's manager after a restart with autolock enabled. Prompts for the key, or reads it from
    standard input."""
    app = current_app()
    if can_ask():
        key = click.prompt("Enter unlock key", hide_input=True, err=True)
    elif sys.stdin.isatty():
        raise click.UsageError("with --format json, pipe the unlock key to standard input")
    else:
        key = text_input.read_stdin_line()
    app.run(lambda client: client.unlock(key.strip()))
    asyncio.run(_wait_until_unlocked(app))
    return Result("The manager is unlocked.", text="")


async def _wait_until_unlocked(app: App) -> None:
    """Wait until the manager answers and is no longer locked. Raises Unavailable with its last error after a
    timeout."""
    deadline = IdleDeadline(UNLOCK_TIMEOUT, lambda: daemons_busy(app.state_dir))
    while True:
        try:
            async with app.connection() as client:
                await client.info()
                return
        except (Locked, Unavailable) as error:
            manager_findings.refuse_damaged(app.run_dir)
            if deadline.expired():
                reason = "unlock the other managers too" if isinstance(error, Locked) else error
                raise Unavailable(f"the manager was unlocked but is not responding yet: {reason}") from None
        await asyncio.sleep(POLL_INTERVAL)
