"""Lists and reads backups of the cluster's state, including the automatic ones."""

from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path

import click

from cli.output.table import aligned
from manager.backups import files
from manager.keys.sealer import Sealer
from manager.store import backup
from manager.store.backup import Backup
from pyswarm.clock import SystemClock
from pyswarm.docker import human
from pyswarm.errors import Fatal, Invalid, Unavailable
from pyswarm.host import durable
from pyswarm.host.nodeconfig import SEAL_KEY
from pyswarm.objects import StoredBundle


def table(state: Path) -> str:
    try:
        sealer = Sealer.load(state / SEAL_KEY)
    except Fatal:  # the key is locked or lost
        sealer = None
    rows = (
        f"{human.ago(file.created_at, SystemClock().now())}\t{human.decimal_size(file.size)}\t"
        f"{_status(file.path, sealer)}\t{file.path}"
        for file in files.listed(state / files.DIRECTORY)
    )
    return aligned(["CREATED\tSIZE\tSTATUS\tFILE", *rows]).rstrip("\n")


def _status(file: Path, sealer: Sealer | None) -> str:
    if sealer is None:
        return "unchecked"
    return "intact" if files.is_intact(file, sealer) else "unreadable"


def keep_replaced(state: Path, sealer: Sealer, restored: Path) -> Path | None:
    """Copy the newest automatic backup out of the rotation, which would delete it seconds after a restore.

    Returns the copy, or None if `restored` is that backup or the previous copy."""
    directory = state / files.DIRECTORY
    copy = directory / "before-restore.backup"
    latest = files.newest_intact(directory, sealer)
    if latest is None or restored.resolve() in (latest.path.resolve(), copy.resolve()):
        return None
    durable.write(copy, latest.path.read_bytes())
    return copy


def load(file: Path, passphrase: str, sealer: Sealer | None = None) -> Backup:
    """Like `read`, and warn of missing project files."""
    state = read(file, passphrase, sealer)
    if warning := missing_files(file, state):
        click.echo(warning, err=True)
    return state


def read(file: Path, passphrase: str, sealer: Sealer | None = None) -> Backup:
    """Read any backup. An automatic one needs `sealer`, or the key file of the manager's directory that it is in."""
    if not files.is_automatic(file):
        return backup.load(file, passphrase)
    key = file.resolve().parent.parent / SEAL_KEY.name
    if sealer is None and not key.exists():
        raise Invalid(
            f"{file} is an automatic backup, which needs its manager's key in {key}: restore it on that manager, "
            "or run `pyswarm backup FILE` there for a file that works anywhere"
        )
    return files.load(file, sealer or Sealer.load(key))


def missing_files(file: Path, state: Backup) -> str:
    """Return a warning if an automatic backup lacks project files, or ""."""
    bundles = (obj for obj in state.objects if isinstance(obj, StoredBundle))
    stacks = sorted({b.stack for b in bundles if not all(chunk.stored for chunk in b.chunks)})
    if not stacks or not files.is_automatic(file):
        return ""
    return f"The backup lacks some project files of these stacks, so deploy them again: {', '.join(stacks)}"


def copy_chunks(file: Path, loaded: Backup, state: Path) -> None:
    """Put an automatic backup's chunks where the restored manager reads them."""
    directory = state / files.DIRECTORY
    if files.is_automatic(file) and file.parent.resolve() != directory.resolve():
        files.prepare(directory)
        for chunk in files.read_chunks(file.parent, loaded.objects, Sealer(*loaded.seal_keys)):
            durable.write(files.chunk_path(directory, chunk.id), chunk.data)


def newest(state: Path, sealer: Sealer, cause: Unavailable) -> Backup:
    """Return the newest automatic backup in place of the unavailable store's state. Raises `cause` without one."""
    file = files.newest_intact(state / files.DIRECTORY, sealer)
    if file is None:
        raise cause
    age = human.ago(file.created_at, SystemClock().now()).lower()
    click.echo(
        f"The current state is unavailable ({cause}). Using the automatic backup {file.path}, made {age}.",
        err=True,
    )
    loaded = load(file.path, "", sealer)
    return replace(
        loaded, objects=(*loaded.objects, *files.read_chunks(file.path.parent, loaded.objects, sealer))
    )


def read_unlock_key() -> str:
    if sys.stdin.isatty():
        return click.prompt("Unlock key", hide_input=True, err=True).strip()
    if key := sys.stdin.readline().strip():
        return key
    raise Invalid(
        "autolock is on, so this needs the unlock key: run the command on the manager, at a terminal or with the "
        "key on standard input"
    )
