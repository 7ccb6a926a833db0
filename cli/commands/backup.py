"""`pyswarm backup`: sets up the cluster's backups, or saves the cluster to a file."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.app import current_app, format_option, warn
from cli.backups.rehearsal import warn_if_rehearsal
from cli.lazy import GoCommand
from cli.parsing.parameters import DURATION
from pyswarm.errors import Conflict, Invalid, Locked, Unavailable
from pyswarm.host import durable

if TYPE_CHECKING:
    from manager.keys.sealer import Sealer
    from pyswarm.client import Client
    from pyswarm.host.nodeconfig import NodeConfig


PASSPHRASE = click.option(
    "--passphrase-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="File whose first line is the passphrase.",
)


@click.command(cls=GoCommand)
@click.argument("file", required=False, type=click.Path(dir_okay=False, path_type=Path))
@click.option(
    "--to", metavar="DESTINATION", help="Back everything up to this restic destination from now on."
)
@click.option(
    "--secret", metavar="SECRET", default="", help="Secret with RESTIC_PASSWORD and credentials for --to."
)
@click.option(
    "--secret-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Create the secret for --to from this file.",
)
@click.option("--every", type=DURATION, help="Time between backups of a volume (default 24h).")
@click.option(
    "--keep",
    multiple=True,
    metavar="PERIOD=COUNT",
    help="Backups to keep, or `all` (default last=5,daily=7,weekly=4,monthly=6).",
)
@click.option("--now", is_flag=True, help="Back everything up to the destination, and wait.")
@click.option("--off", is_flag=True, help="Stop backing up to the destination.")
@click.option("--encrypt", is_flag=True, help="Encrypt the backup, and prompt for the passphrase.")
@PASSPHRASE
@click.option("--images", is_flag=True, help="Also save the needed images that no registry has.")
@click.option("--volumes", is_flag=True, help="Also save the data of volumes.")
@click.option("--list", "show_list", is_flag=True, help="List this manager's automatic backups instead.")
@click.option(
    "--status", "show_status", is_flag=True, help="Show when the state, volumes and images were backed up."
)
@format_option
@click.option("--take-over", is_flag=True, help="Succeed the lost cluster that this one was restored from.")
@click.option(
    "--new-repository",
    is_flag=True,
    help="Create the destination's repositories again if they have vanished.",
)
def backup(
    file: Path | None,
    to: str | None,
    secret: str,
    secret_file: Path | None,
    every: float | None,
    keep: tuple[str, ...],
    now: bool,
    off: bool,
    show_list: bool,
    show_status: bool,
    format: str,
    take_over: bool,
    new_repository: bool,
    encrypt: bool,
    passphrase_file: Path | None,
    images: bool,
    volumes: bool,
) -> None:
    """Back up the cluster. --to names a destination for its state, volumes and built images, which are then backed up
    on a schedule: a directory that all nodes share, sftp:user@host:/path or s3:https://host/bucket.

    With FILE, save the cluster's state there, including its CA and the keys to its secrets. Protect the file
    accordingly, or encrypt it (--encrypt or --passphrase-file). Run this as root on a manager, or over SSH; the cluster
    keeps running. Without a quorum, FILE gets the newest automatic backup.

    --images adds the images that services need and that are not in any registry. --volumes adds a point-in-time copy of
    each volume; a volume with its own backup repository is backed up there instead."""
    from cli.backups import setting

    repairs = take_over or (new_repository and to is None)
    if [file is not None, show_list, show_status, to is not None, now, off, repairs].count(True) != 1:
        raise click.UsageError(
            "specify either FILE or --list, or one of --to, --status, --now, --off, --take-over and --new-repository"
        )
    if to is None and (secret or secret_file or every is not None or keep):
        raise click.UsageError("--secret, --secret-file, --every and --keep need --to")
    if (to is not None or now or off or show_status) and (encrypt or passphrase_file or images or volumes):
        raise click.UsageError("--encrypt, --passphrase-file, --images and --volumes need FILE")
    if show_status:
        from cli.backups import status

        click.get_current_context().exit(status.show(format))
    if format:
        raise click.UsageError("--format needs --status")
    if to is not None:
        request = setting.request_of(to, secret, secret_file, every, keep, new_repository=new_repository)
        current_app().run(lambda client: setting.turn_on(client, request))
        return
    if now or off:
        current_app().run(setting.back_up_now if now else setting.turn_off)
        return
    if take_over or new_repository:
        current_app().run(lambda client: request_state_backup(client, take_over, new_repository))
        return
    if file is None:
        _show_list()
        return
    passphrase = read_passphrase(passphrase_file) if passphrase_file is not None else ""
    if encrypt and not passphrase:
        passphrase = click.prompt("Passphrase", hide_input=True, confirmation_prompt=True, err=True)
    if current_app().uses_ssh:
        from cli.backups import over_ssh
        from cli.ssh.options import given_flags

        over_ssh.fetch(current_app(), file, passphrase, given_flags(without=("encrypt", "passphrase_file")))
        click.echo(f"Saved the backup in {file}.")
        return
    config = _manager_config()
    if not images and not volumes:
        count = asyncio.run(_save_state(config, file, passphrase))
        click.echo(f"Saved {count} objects in {file}.")
        return
    with durable.replacing(file) as temporary:
        count = asyncio.run(_save_state(config, temporary, passphrase))
        more = current_app().run(lambda client: _append_data(client, temporary, passphrase, images, volumes))
    click.echo(f"Saved {count} objects and {more} in {file}.")


async def request_state_backup(client: Client, take_over: bool, new_repository: bool) -> None:
    cluster = await client.cluster()
    await client.back_up_state(cluster.id, take_over=take_over, new_repository=new_repository)
    if take_over:
        click.echo(
            "Took over the backups: a further recovery uses those that this cluster makes from now on."
        )
        await warn_if_rehearsal(client)  # the cluster that it succeeds may have been a copy too
    if new_repository:
        from cli.backups import setting

        click.echo("The state's next backup creates its repository if it is missing.")
        await setting.recreate_data_repository(client)


def _manager_config() -> NodeConfig:
    from pyswarm.host import nodeconfig

    app = current_app()
    if not app.is_local:
        if not (app.state_dir / "node.json").exists():
            raise Conflict(
                f"`backup` needs a manager's files, which {app.cluster_description} cannot provide: "
                "run it as root on a manager, or with `-H ssh://root@MANAGER`"
            )
        warn(f"warning: `backup` reads this machine's state, although {app.cluster_description} is selected")
    config = nodeconfig.load(app.state_dir)
    if config.role != "manager":
        raise Conflict(
            "this node is a worker, which has no copy of the cluster's state: run this on a manager"
        )
    return config


def _show_list() -> None:
    if current_app().uses_ssh:
        from cli.backups import over_ssh

        over_ssh.show_list(current_app())
    else:
        from cli.backups import state

        click.echo(state.table(_manager_config().state))


async def _append_data(client: Client, file: Path, passphrase: str, images: bool, volumes: bool) -> str:
    """Append images and volumes to the backup file, and return a text that says how many were added."""
    from cli.backups import images as image_backup
    from cli.backups import volumes as volume_backup
    from manager.store.backup_images import adding

    counts: list[str] = []
    with adding(file, passphrase) as writer:
        if images:
            counts.append(f"{len(await image_backup.save(client, writer))} images")
        if volumes:
            counts.append(f"{len(await volume_backup.save(client, writer))} volumes")
    return " and ".join(counts)


def read_passphrase(file: Path) -> str:
    """Read the passphrase from the first line of a file. Raises Invalid if there is none."""
    try:
        line = file.read_text().split("\n", 1)[0].rstrip("\r")
    except (OSError, UnicodeDecodeError) as error:
        raise Invalid(f"--passphrase-file: cannot read {file}: {error}") from None
    if not line:
        raise Invalid(f"--passphrase-file: the first line of {file} is empty")
    return line


async def _save_state(config: NodeConfig, file: Path, passphrase: str) -> int:
    from cli.backups import state
    from manager.keys.identity import node_tls
    from manager.startup.voting import etcd_config
    from manager.store import backup
    from manager.store.etcd import EtcdStore
    from pyswarm.clock import SystemClock

    sealer = await _sealer(config)
    store = EtcdStore.connect([etcd_config(config).local_endpoint], node_tls(config), seal=sealer)
    try:
        snapshot = await backup.take(store, SystemClock().now(), sealer.keys)
    except Unavailable as error:
        snapshot = state.newest(config.state, sealer, error)
    finally:
        await store.close()
    backup.save(snapshot, file, passphrase)
    return len(snapshot.objects)


async def _sealer(config: NodeConfig) -> Sealer:
    """Load the key that encrypts the secrets in the managers' database. It is read from its file or, if autolock is on,
    requested from the running manager. Raises Locked if the manager has not been unlocked."""
    from cli.backups.state import read_unlock_key
    from manager.keys.lock import Vault
    from manager.keys.sealer import Sealer
    from manager.main import vault_socket
    from pyswarm.api import Empty, methods
    from pyswarm.host import manager_findings
    from pyswarm.transport.rpc import Stub, channel

    vault = Vault(config.state, config.run)
    if not vault.locked:
        return vault.load()
    if manager_findings.read(config.run, "etcd-data"):  # the manager cannot answer
        return vault.open(read_unlock_key())
    if not vault_socket(config).exists():
        raise Locked
    stub = Stub(channel(f"unix:{vault_socket(config)}"))
    try:
        response = await stub.unary(methods.SEAL_KEYS, Empty())
    except Unavailable:
        raise Locked from None
    finally:
        await stub.close()
    return Sealer(*response.keys)
