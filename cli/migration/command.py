"""`pyswarm migrate`: move Swarm stacks and Compose projects from Docker to pyswarm, and back."""

import signal
from collections.abc import Sequence
from pathlib import Path
lazy import asyncio

import click

from cli.app import current_app, warn
from cli.consent import accept_option
from cli.interrupts import omit_interrupt_note
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.parsing.parameters import DURATION
from cli.ssh.remote_command import on_selected_machine
lazy from cli.migration.report import state_line
lazy from cli.migration.session import Migration, Session
lazy from deployer.migration.inventory import DEFAULT_SOCKET
lazy from deployer.migration.journal import Journal


@click.command(cls=OwnCommand)
@click.argument("stacks", nargs=-1, metavar="[STACK]...")
@click.option("--apply", is_flag=True, help="Carry out the plan, or continue an interrupted migration.")
@click.option(
    "--back", is_flag=True, help=("Migrate back to Docker, including the data written since the migration.")
)
@click.option(
    "--discard-changes",
    is_flag=True,
    help=("With --back: discard the data written since the migration, and use Docker's original volumes."),
)
@click.option("-y", "--yes", is_flag=True, help="Do not ask before reading secrets and stopping services.")
@click.option(
    "-o",
    "--output",
    default="pyswarm-stacks",
    show_default=True,
    type=click.Path(file_okay=False, path_type=Path),
    help="Directory for the generated Compose files.",
)
@click.option(
    "--timeout", type=DURATION, help=("Roll back to Docker if a stack is not healthy after this time.")
)
@click.option(
    "--volume-node",
    multiple=True,
    metavar="VOLUME=NODE",
    help="The node to copy an unused volume from, if several nodes have a volume of that name.",
)
@click.option(
    "--docker-socket",
    multiple=True,
    metavar="[NODE=]PATH",
    help="Path of Docker's socket on all machines, or on one named node.  [default: /var/run/docker.sock]",
)
@accept_option
@on_selected_machine
def migrate(
    stacks: tuple[str, ...],
    apply: bool,
    back: bool,
    discard_changes: bool,
    yes: bool,
    output: Path,
    timeout: float | None,
    volume_node: tuple[str, ...],
    docker_socket: tuple[str, ...],
) -> Result[Migration]:
    """Move Swarm stacks and Compose projects from Docker to pyswarm, on the same machines.

    Without --apply or --back, this only prints the plan and writes Compose files. Run it as root on a Swarm manager, or
    on the machine that runs the Compose projects; -H ssh://HOST runs it there. Docker's volumes are never deleted."""
    if apply and back:
        raise click.UsageError("--apply and --back cannot be used together")
    if discard_changes and not back:
        raise click.UsageError("--discard-changes needs --back")
    app = current_app()
    session = Session(
        journal=Journal(app.state_dir / "migration"),
        clock=app.clock,
        stacks=stacks,
        sockets={"": DEFAULT_SOCKET, **dict(map(_socket, docker_socket))},
        volume_nodes=_volume_nodes(volume_node),
        output=output,
        yes=yes,
        timeout=timeout,
    )
    if not apply and not back:
        no_cluster = app.is_local and not app.socket.exists() and not (app.state_dir / "node.json").exists()
        return asyncio.run(session.show(None)) if no_cluster else app.run(session.show)
    hangup = signal.signal(signal.SIGHUP, signal.SIG_IGN)  # a lost SSH connection must not leave a stack down
    try:
        return app.run(
            session.apply if apply else lambda client: session.back(client, carry=not discard_changes)
        )
    except KeyboardInterrupt:
        omit_interrupt_note()
        for record in session.journal.records():
            warn(state_line(record))
        raise
    finally:
        signal.signal(signal.SIGHUP, hangup)


def _socket(text: str) -> tuple[str, str]:
    node, equals, path = text.partition("=")
    node, path = (node, path) if equals and "/" not in node else ("", text)
    path = path.removeprefix("unix://")
    if not path.startswith("/"):
        raise click.BadParameter(f"{path!r} is not an absolute path", param_hint="--docker-socket")
    return node, path


def _volume_nodes(entries: Sequence[str]) -> dict[str, str]:
    pairs = [(volume, node) for volume, _, node in (each.partition("=") for each in entries)]
    if not all(volume and node for volume, node in pairs):
        raise click.BadParameter("use VOLUME=NODE", param_hint="--volume-node")
    return dict(pairs)
