"""`pyswarm restore`: restores a cluster from a backup."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.app import current_app, warn
from cli.commands.backup import PASSPHRASE, read_passphrase, request_state_backup
from cli.lazy import GoCommand
from pyswarm.errors import Invalid
from pyswarm.status import rehearsal

if TYPE_CHECKING:
    from pyswarm.client import Client
    from pyswarm.host.restic import Repository


@click.command(cls=GoCommand)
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
@click.option(
    "--force", is_flag=True, help="Replace the state of a manager that is intact, or one of several."
)
@click.option(
    "--take-over", is_flag=True, help="Succeed the lost cluster in its backups. Omit this in a rehearsal."
)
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
    file: Path | None,
    source: str,
    secret_file: Path | None,
    snapshot: str,
    force: bool,
    take_over: bool,
    passphrase_file: Path | None,
    api_port: int,
    etcd_client_port: int,
    etcd_peer_port: int,
    **flags: Any,  # passed on to InitOptions unchanged
) -> None:
    """Restore a cluster from the backup in FILE, after all managers were lost. This machine becomes the only manager.
    The old managers stay listed as down until you remove them. Without --take-over, the restored cluster is a copy,
    whose backups stay apart from the original's.

    On an existing manager, only the state is replaced: volumes, images and workers stay. With autolock, the unlock key
    is read from standard input."""
    from cli.machine import initializing, restoring
    from pyswarm.host import nodeconfig
    from pyswarm.host.nodeconfig import Ports

    if bool(file) == bool(source) or bool(source) != bool(secret_file) or (snapshot and not source):
        raise click.UsageError("specify either FILE, or --from with --secret-file")
    app = current_app()
    if app.host.startswith("ssh://"):
        raise Invalid(
            f"`restore` only restores onto the machine that it runs on: copy {file or secret_file} to the server, "
            "and run the command there"
        )
    if file is None:
        assert secret_file is not None
        file = _download(source, secret_file, snapshot)
    passphrase = _read_or_prompt_passphrase(file, passphrase_file)
    if (app.state_dir / "node.json").exists():
        config = nodeconfig.load(app.state_dir)
        restoring.restore_in_place(config, file, passphrase, force=force)
        click.echo(f"Swarm restored: current node ({config.node_id}) is now its manager.")
        return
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
    if secret_file is not None:
        app.run(lambda client: _fetch_images(client, _repository(source, secret_file)))
    app.run(lambda client: _restore_data(client, file, passphrase))
    if take_over:
        app.run(lambda client: request_state_backup(client, take_over=True, new_repository=False))
    else:
        warn(f"warning: {rehearsal.WARNING}")


def _repository(source: str, secret_file: Path) -> Repository:
    from pyswarm.host.restic import Repository

    to = source if ":" in source else str(Path(source).absolute())
    return Repository(to=to, secret=secret_file.read_text(errors="replace"))


async def _fetch_images(client: Client, state: Repository) -> None:
    from cli.backups import images as image_backup

    images = await image_backup.fetch(client, state)
    if images.loaded:
        click.echo(f"Loaded images: {', '.join(image.partition('@')[0] for image in images.loaded)}")
    for image, cause in images.lost.items():
        warn(f"warning: image {image} was not restored: {cause}")


def _download(source: str, secret_file: Path, snapshot: str) -> Path:
    """Fetch a backup from a destination into a directory that lasts until the command ends."""
    import tempfile

    from manager.state_backups import destination

    repository = _repository(source, secret_file)
    scratch = tempfile.TemporaryDirectory(prefix="pyswarm-restore.", dir="/var/tmp")
    directory = Path(click.get_current_context().with_resource(scratch))
    return asyncio.run(destination.fetch(repository, snapshot, directory))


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
        return read_passphrase(passphrase_file)
    if backup.is_encrypted(file) and sys.stdin.isatty():
        return click.prompt("Passphrase", hide_input=True, err=True)
    return ""
