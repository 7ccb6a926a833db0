"""`pyswarm volume extract`: gets a file or directory out of a volume's restore point."""

import os
import sys
import tarfile
import tempfile
from pathlib import Path, PurePosixPath
from typing import IO, TypedDict

import click

from cli import extraction
from cli.app import connected
from cli.backups.point_files import choose
from cli.backups.selection import at_option, selected_backup, snapshot_option
from cli.commands.volume import repository_node_option
from cli.completers import complete_restorable
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.project import VOLUME, name_argument
from cli.reply import check_not_stdout
from pyswarm.api.node_commands import ExtractedFile
from pyswarm.errors import Conflict, Invalid, NoSuchObject
from pyswarm.host import durable
lazy from pyswarm.client import Client


class Extracted(TypedDict):
    path: str
    restore_point: str
    is_directory: bool


@click.command(cls=OwnCommand)
@name_argument("ref", VOLUME, metavar="VOLUME", shell_complete=complete_restorable())
@click.argument("path")
@click.argument("destination", default=".", metavar="[DEST_PATH|-]")
@snapshot_option
@at_option
@repository_node_option
@connected
async def extract(
    client: Client, ref: str, path: str, destination: str, snapshot: str, at: str | None, node: str
) -> Result[Extracted]:
    """Copy a file or directory from a volume's restore point to this machine. The volume is not changed.

    PATH is relative to the volume's root, or to the project directory that it holds, such as ./data. DEST_PATH is a new
    name, or a directory to copy into (default: the current one). Nothing is overwritten. With -, a file's content or a
    directory's tar archive goes to standard output."""
    check_not_stdout(destination, "DEST_PATH")
    point = await choose(client, ref, selected_backup(snapshot, at), node)
    if destination == "-":
        await point.extract(path, sys.stdout.buffer.write)
        return Result()
    inside = PurePosixPath("volume", point.stored(path).lstrip("/"))
    target = _new_path(destination, PurePosixPath(path).name or ref)
    # The result gets its name only when it is complete.
    with tempfile.TemporaryDirectory(prefix=".pyswarm-extract.", dir=target.parent) as scratch:
        result = Path(scratch, "content")
        with result.open("w+b") as content:  # noqa: ASYNC230 - nothing else runs on the loop
            done = await point.extract(path, content.write)
            if done["directory"]:
                _unpack(content, inside, result := Path(scratch, "directory"))
        _publish(result, target, done)
    extracted = Extracted(path=str(target), restore_point=point.id, is_directory=done["directory"])
    return Result(f"Extracted {target} from {point}", extracted)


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


def _publish(result: Path, target: Path, done: ExtractedFile) -> None:
    try:
        durable.sync_all(durable.tree(result) if done["directory"] else [result])
    except PermissionError:  # the backup has an entry that even its owner may not read
        os.sync()
    _refuse_existing(target)
    result.chmod(done["mode"] & 0o777 | (0o200 if done["directory"] else 0))  # else it cannot be moved
    os.utime(result, (done["modified"], done["modified"]))
    durable.rename(result, target)
