"""`pyswarm backup` and `restore`: save the cluster's state to a file, and restore it on a new machine."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.app import current_app, warn
from cli.lazy import GoCommand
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
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.option("--encrypt", is_flag=True, help="Encrypt the backup, and prompt for the passphrase.")
@PASSPHRASE
@click.option("--images", is_flag=True, help="Also save the images that were built in the cluster.")
@click.option("--volumes", is_flag=True, help="Also save the data of volumes.")
def backup(file: Path, encrypt: bool, passphrase_file: Path | None, images: bool, volumes: bool) -> None:
    """Save the cluster's state to FILE, including its CA and the keys to its secrets. Protect the file accordingly, or
    encrypt it (--encrypt or --passphrase-file). Run this as root on a manager, or over SSH; the cluster keeps
    running.

    --images adds the images that services need and that are not in any registry. --volumes adds a point-in-time copy of
    each volume; a volume with its own backup repository is backed up there instead."""
    from pyswarm.host import nodeconfig

    passphrase = _passphrase(passphrase_file) if passphrase_file is not None else ""
    if encrypt and not passphrase:
        passphrase = click.prompt("Passphrase", hide_input=True, confirmation_prompt=True, err=True)
    if current_app().uses_ssh:
        from cli.ssh import backup as over_ssh
        from cli.ssh.options import given_flags

        over_ssh.fetch(current_app(), file, passphrase, given_flags(without=("encrypt", "passphrase_file")))
        click.echo(f"Saved the backup in {file}.")
        return
    config = nodeconfig.load(current_app().state_dir)
    if config.role != "manager":
        raise Conflict(
            "this node is a worker, which has no copy of the cluster's state: run this on a manager"
        )
    if not images and not volumes:
        count = asyncio.run(_save_state(config, file, passphrase))
        click.echo(f"Saved {count} objects in {file}.")
        return
    with durable.replacing(file) as temporary:
        count = asyncio.run(_save_state(config, temporary, passphrase))
        more = current_app().run(lambda client: _append_data(client, temporary, passphrase, images, volumes))
    click.echo(f"Saved {count} objects and {more} in {file}.")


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


def _passphrase(file: Path) -> str:
    """Read the passphrase from the first line of a file. Raises Invalid if there is none."""
    try:
        line = file.read_text().split("\n", 1)[0].rstrip("\r")
    except (OSError, UnicodeDecodeError) as error:
        raise Invalid(f"--passphrase-file: cannot read {file}: {error}") from None
    if not line:
        raise Invalid(f"--passphrase-file: the first line of {file} is empty")
    return line


async def _save_state(config: NodeConfig, file: Path, passphrase: str) -> int:
    from manager.keys.identity import node_tls
    from manager.raft.voting import etcd_config
    from manager.store import backup
    from manager.store.etcd import EtcdStore
    from pyswarm.clock import SystemClock

    sealer = await _sealer(config)
    store = EtcdStore.connect([etcd_config(config).local_endpoint], node_tls(config), seal=sealer)
    try:
        snapshot = await backup.take(store, SystemClock().now(), sealer.keys)
    finally:
        await store.close()
    backup.save(snapshot, file, passphrase)
    return len(snapshot.objects)


async def _sealer(config: NodeConfig) -> Sealer:
    """Load the key that encrypts the secrets in the managers' database. It is read from its file or, if autolock is on,
    requested from the running manager. Raises Locked if the manager has not been unlocked."""
    from manager.keys.lock import Vault
    from manager.keys.sealer import Sealer
    from manager.main import vault_socket
    from pyswarm.api import Empty, SealKeysResponse
    from pyswarm.transport.rpc import Stub, channel

    vault = Vault(config.state, config.run)
    if not vault.locked:
        return vault.load()
    if not vault_socket(config).exists():
        raise Locked
    stub = Stub(channel(f"unix:{vault_socket(config)}"))
    try:
        response: SealKeysResponse = await stub.unary("Vault.SealKeys", Empty())
    except Unavailable:
        raise Locked from None
    finally:
        await stub.close()
    return Sealer(*response.keys)


@click.command(cls=GoCommand)
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@PASSPHRASE
@click.option("--advertise-addr", default="", help="Advertised address (format: <ip|interface>[:port]).")
@click.option("--listen-addr", default="", help="Listen address (format: <ip>[:port]; default 0.0.0.0:2377).")
@click.option("--data-path-addr", default="", help="Address or interface for data path traffic.")
@click.option("--api-port", type=click.IntRange(1, 65535), default=2378, show_default=True)
@click.option("--etcd-client-port", type=click.IntRange(1, 65535), default=2379, show_default=True)
@click.option("--etcd-peer-port", type=click.IntRange(1, 65535), default=2380, show_default=True)
@click.option(
    "--cgroup-parent", default="/pyswarm", show_default=True, help="Parent cgroup of all containers."
)
@click.option("--link-prefix", default="ps", hidden=True)
@click.option(
    "--insecure-registry",
    "insecure_registries",
    multiple=True,
    help="Registry to use without TLS (host[:port]).",
)
def restore(
    file: Path,
    passphrase_file: Path | None,
    api_port: int,
    etcd_client_port: int,
    etcd_peer_port: int,
    **flags: Any,  # passed on to InitOptions unchanged
) -> None:
    """Restore a cluster from the backup in FILE, after all managers were lost. This machine becomes the only manager.
    The old managers stay listed as down until you remove them."""
    from cli.machine import initializing
    from pyswarm.host.nodeconfig import Ports

    app = current_app()
    if app.host.startswith("ssh://"):
        raise Invalid(
            f"`restore` only restores onto the machine that it runs on: copy {file} to the server, and run "
            "the command there"
        )
    passphrase = _read_or_prompt_passphrase(file, passphrase_file)
    options = initializing.InitOptions(
        state_dir=app.state_dir,
        run_dir=app.run_dir,
        ports=Ports(api=api_port, etcd_client=etcd_client_port, etcd_peer=etcd_peer_port),
        restore=file,
        passphrase=passphrase,
        **flags,
    )
    result = initializing.init(options)
    click.echo(f"Swarm restored: current node ({result.node_id}) is now its manager.")
    app.run(lambda client: _restore_data(client, file, passphrase))


async def _restore_data(client: Client, file: Path, passphrase: str) -> None:
    """Restore the images and volumes in the backup file, and the volumes that have their own backup repository. Warn
    about any volume that could not be restored."""
    from cli.backups import images as image_backup
    from cli.backups import volumes as volume_backup
    from manager.store.backup import is_encrypted
    from manager.store.backup_images import archives

    images: list[str] = []
    volumes: list[str] = []
    for archive in archives(file, passphrase if is_encrypted(file) else ""):
        if archive.volume:
            await volume_backup.load(client, archive.volume, archive.pieces)
            volumes.append(archive.volume)
        else:
            images += await image_backup.load(client, archive.pieces)
    if images:
        click.echo(f"Loaded images: {', '.join(images)}")
    fetched, lost = await volume_backup.fetch(client, volumes)
    if volumes or fetched:
        click.echo(f"Loaded volumes: {', '.join([*volumes, *fetched])}")
    if lost:
        warn(
            f"The data of the volumes {', '.join(lost)} was on lost nodes, so their services cannot start. "
            "`pyswarm volume update --node NODE VOLUME` starts the services on NODE from its copy; if "
            "NODE has no copy, the volume starts empty"
        )


def _read_or_prompt_passphrase(file: Path, passphrase_file: Path | None) -> str:
    """Return the backup's passphrase from the passphrase file, or prompt for it if the backup is encrypted."""
    from manager.store import backup

    if passphrase_file is not None:
        return _passphrase(passphrase_file)
    if backup.is_encrypted(file) and sys.stdin.isatty():
        return click.prompt("Passphrase", hide_input=True, err=True)
    return ""
