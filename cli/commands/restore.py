"""`pyswarm restore` and `rejoin`: restore a cluster from a backup, and connect its surviving workers."""

import asyncio
from contextlib import closing
from pathlib import Path
from typing import Any, TypedDict

import click

from cli.app import current_app
from cli.backups.selection import at_option, parse_time
from cli.commands.backup import PASSPHRASE, read_passphrase
from cli.commands.cluster import cgroup_parent_option, insecure_registry_option
from cli.machine.unlock_key import read_unlock_key
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.parsing import text_input
from cli.parsing.parameters import DURATION
from cli.reply import can_ask
from cli.ssh.remote_command import on_selected_machine
from pyswarm.errors import Invalid
lazy from cli.backups import rendering, restore_output
lazy from cli.machine import rejoining
lazy from node_admin import initializing, restoring, state_backups
lazy from node_admin.backups import journal, new_machine
lazy from pyswarm.host.nodeconfig import Ports
lazy from pyswarm.plumbing.clock import SystemClock
lazy from pyswarm.restic.repository import Repository
lazy from pyswarm.rules.backups.secret_file import decode


class ThisNode(TypedDict):
    node_id: str


@click.command(cls=OwnCommand, takes_values=("source",))
@click.argument("file", required=False, type=click.Path(exists=True, dir_okay=False, path_type=Path))
@PASSPHRASE
@click.option(
    "--from", "source", metavar="DESTINATION", default="", help="Restore from this backup destination."
)
@click.option(
    "--secret-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="File with the content of the destination's secret.",
)
@click.option("--snapshot", default="", help="The destination's restic snapshot (default: the newest).")
@at_option
@click.option(
    "--force", is_flag=True, help="Replace the state of a manager that is intact, or one of several."
)
@click.option(
    "--take-over", is_flag=True, help="Succeed the lost cluster in its backups. Omit this in a rehearsal."
)
@click.option(
    "--lost",
    multiple=True,
    metavar="NODE|all",
    help="Restore this node's volumes from backups, even if it may still be running.",
)
@click.option(
    "--alive",
    multiple=True,
    metavar="NODE|all",
    help="Leave this node's volumes on it, even if it does not answer.",
)
@click.option("--stack", "stacks", multiple=True, metavar="NAME", help="Load and start only this stack.")
@click.option(
    "--timeout", type=DURATION, default="5m", show_default=True, help="Longest wait for the services to run."
)
@click.option("--advertise-addr", default="", help="Advertised address (format: <ip|interface>[:port]).")
@click.option("--listen-addr", default="", help="Listen address (format: <ip>[:port]; default 0.0.0.0:2377).")
@click.option("--data-path-addr", default="", help="Address or interface for data path traffic.")
@click.option("--api-port", type=click.IntRange(1, 65535), default=2378, show_default=True)
@click.option("--etcd-client-port", type=click.IntRange(1, 65535), default=2379, show_default=True)
@click.option("--etcd-peer-port", type=click.IntRange(1, 65535), default=2380, show_default=True)
@cgroup_parent_option
@click.option("--link-prefix", envvar="PYSWARM_LINK_PREFIX", default="ps", hidden=True)
@insecure_registry_option
def restore(
    file: Path | None,
    source: str,
    secret_file: Path | None,
    snapshot: str,
    at: str | None,
    force: bool,
    take_over: bool,
    lost: tuple[str, ...],
    alive: tuple[str, ...],
    stacks: tuple[str, ...],
    timeout: float,
    passphrase_file: Path | None,
    api_port: int,
    etcd_client_port: int,
    etcd_peer_port: int,
    **flags: Any,  # passed on to InitOptions unchanged
) -> Result[restore_output.RestoredCluster] | Result[ThisNode]:
    """Restore a cluster from the backup in FILE, after all managers were lost. This machine becomes the only manager.
    The old managers stay listed as down until you remove them. Without --take-over, the restored cluster is a copy,
    whose backups stay apart from the original's.

    The command loads the images and volumes, waits for the services, and exits with 1 if anything is missing or
    does not run. A node that still answers has newer data than a backup, so its volumes wait until it runs `pyswarm
    rejoin`. If the command is interrupted or a download fails, repeat it to continue.

    On an existing manager, only the state is replaced: volumes, images and workers stay. With autolock, the unlock key
    is read from standard input."""
    if bool(file) == bool(source) or bool(source) != bool(secret_file) or (snapshot and not source):
        raise click.UsageError("specify either FILE, or --from with --secret-file")
    if at is not None and not source:
        raise click.UsageError("--at needs --from, because a file holds only one point in time")
    app, until = current_app(), None if at is None else int(parse_time(at))
    if app.host.startswith("ssh://"):
        raise Invalid(
            f"`restore` only restores onto the machine that it runs on: copy {file or secret_file} to the server, "
            "and run the command there"
        )
    to = source if ":" in source else str(Path(source).absolute())
    secret = decode(text_input.read_bytes(secret_file, "--secret-file")) if secret_file else ""
    request = new_machine.Restore(
        source=file or Repository(to=to, secret=secret),
        passphrase=_read_or_prompt_passphrase(file, passphrase_file) if file else "",
        snapshot=snapshot,
        at=until,
        at_text=at or "",
        take_over=take_over,
        lost=lost,
        alive=alive,
        stacks=stacks,
        timeout=timeout,
    )
    config = journal.existing_node(app.state_dir)
    if config is not None and not new_machine.is_repeated(config, request, force=force and not stacks):
        if stacks:
            raise Invalid(
                "--stack needs a machine that is in no cluster: here, use `pyswarm stack rollback` and "
                "`pyswarm volume restore`"
            )
        with journal.workspace(config.state) as directory:
            file, _ = asyncio.run(new_machine.fetch_state(request, directory))
            restoring.restore_in_place(
                config,
                file,
                request.passphrase,
                rendering.show_notice,
                ask_unlock_key=read_unlock_key,
                force=force,
            )
        message = f"Swarm restored: current node ({config.node_id}) is now its manager."
        return Result(message, ThisNode(node_id=config.node_id))
    ports = Ports(api=api_port, etcd_client=etcd_client_port, etcd_peer=etcd_peer_port)
    options = initializing.InitOptions(state_dir=app.state_dir, run_dir=app.run_dir, ports=ports, **flags)
    with closing(restore_output.EventPrinter(SystemClock())) as printer:
        report = new_machine.restore_cluster(request, options, printer.show, app.started_work)
    return restore_output.conclude(report)


@click.command(cls=OwnCommand)
@click.argument("remote", metavar="HOST[:PORT]")
@click.option("-f", "--force", is_flag=True, help="Do so even if this node is connected to another manager.")
@on_selected_machine
def rejoin(remote: str, force: bool) -> Result[ThisNode]:
    """Connect this worker to the manager that `pyswarm restore` has set up at HOST. PORT is that of its API (default
    2378). The node keeps its labels and volumes, and the containers that have not been replaced keep running."""
    config = rejoining.rejoin(current_app().state_dir, remote, force=force)
    return Result(f"This node ({config.node_id}) rejoined its swarm.", ThisNode(node_id=config.node_id))


def _read_or_prompt_passphrase(file: Path, passphrase_file: Path | None) -> str:
    """Return the backup's passphrase from the passphrase file, or prompt for it if the backup is encrypted."""
    if passphrase_file is not None:
        return state_backups.passphrase_of(file, read_passphrase(passphrase_file))
    if state_backups.needs_passphrase(file) and can_ask():
        return state_backups.passphrase_of(file, click.prompt("Passphrase", hide_input=True, err=True))
    return ""
