"""`pyswarm volume extract`: gets a file or directory out of a volume's backup."""

import os
import sys
import tarfile
import tempfile
from pathlib import Path, PurePosixPath
from typing import IO

import click

from cli import extraction
from cli.app import current_app, resolves_names
from cli.backups.selection import at_option, selected_backup
from cli.commands.volume import repository_node_option
from cli.completers import complete
from cli.lazy import GoCommand
from cli.project import VOLUME, name_argument
from pyswarm.api.node_commands import ExtractBackup, Extracted
from pyswarm.errors import Conflict, Invalid, NoSuchObject
from pyswarm.host import durable
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import rfc3339
from pyswarm.remote import node_client
from pyswarm.rules.backups.reference import LATEST
from pyswarm.rules.bundles.names import CONTENT, PATH_LABEL


@click.command(cls=GoCommand)
@name_argument("ref", VOLUME, metavar="VOLUME", shell_complete=complete("volume"))
@click.argument("path")
@click.argument("destination", default=".", metavar="[DEST_PATH|-]")
@click.option("--snapshot", default=LATEST, show_default=True, help="Backup to read.")
@at_option
@repository_node_option
@resolves_names
def extract(ref: str, path: str, destination: str, snapshot: str, at: str | None, node: str) -> None:
    """Copy a file or directory from a volume's backup to this machine. The volume is not changed.

    PATH is relative to the volume's root, or to the project directory that it holds, such as ./data. DEST_PATH is a new
    name, or a directory to copy into (default: the current one). Nothing is overwritten. With -, a file's content or a
    directory's tar archive goes to standard output."""
    backup = selected_backup(snapshot, at)
    volume = current_app().run(lambda client: client.get(Volume, ref))
    stored = stored_path(volume, path)

    def download(output: IO[bytes]) -> Extracted:
        request = ExtractBackup(name=volume.spec.name, path=stored, snapshot=backup)
        return current_app().run(
            lambda client: node_client.ask_streaming(client, request, output.write, node=node)
        )

    if destination == "-":
        download(sys.stdout.buffer)
        return
    inside = PurePosixPath("volume", stored.lstrip("/"))
    target = _new_path(destination, PurePosixPath(path).name or ref)
    # The result gets its name only when it is complete.
    with tempfile.TemporaryDirectory(prefix=".pyswarm-extract.", dir=target.parent) as scratch:
        result = Path(scratch, "content")
        with result.open("w+b") as content:
            done = download(content)
            if done["directory"]:
                _unpack(content, inside, result := Path(scratch, "directory"))
        _publish(result, target, done)
    made = f"{rfc3339(done['backup']['time'])[:19]}Z"
    click.echo(f"Extracted {target} from backup {done['backup']['id'][:8]} of {made}")


def stored_path(volume: Volume, path: str) -> str:
    """Return where the volume stores `path`. A project's directory or file is in a subpath, which containers mount."""
    return f"{CONTENT}/{path.lstrip('/')}" if PATH_LABEL in volume.spec.labels else path or "/"


def _new_path(destination: str, name: str) -> Path:
    """Return the path to create. Raises Conflict if it exists, and NotFound if its directory does not."""
    target = Path(destination)
    if target.is_dir() or destination.endswith("/"):
        target /= name
    if not target.parent.is_dir():
        raise NoSuchObject("directory", str(target.parent))
    _refuse_existing(target)
    return target


def _refuse_existing(target: Path) -> None:
    if os.path.lexists(target):
        raise Conflict(f"{target} exists: remove it, or specify another destination")


def _unpack(archive: IO[bytes], inside: PurePosixPath, directory: Path) -> None:
    directory.mkdir()  # restic's archive has no entry for the directory itself
    archive.seek(0)
    try:
        with tarfile.open(fileobj=archive, mode="r:") as tar:
            extraction.extract(tar, str(inside), directory)
    except tarfile.TarError as error:
        raise Invalid(f"cannot read the archive that the node sent: {error}") from None


def _publish(result: Path, target: Path, done: Extracted) -> None:
    try:
        durable.sync_all(durable.tree(result) if done["directory"] else [result])
    except PermissionError:  # the backup has an entry that even its owner may not read
        os.sync()
    _refuse_existing(target)
    result.chmod(done["mode"] & 0o777 | (0o200 if done["directory"] else 0))  # else it cannot be moved
    os.utime(result, (done["modified"], done["modified"]))
    durable.rename(result, target)
