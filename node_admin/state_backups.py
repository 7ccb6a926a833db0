"""Reads backups of the cluster's state, including the automatic ones."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from manager.data.state_backups import files
from manager.keys.identity import node_tls
from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from manager.startup.voting import etcd_config
from manager.store import backup
from manager.store.backup import Backup
from manager.store.etcd import EtcdStore
from pyswarm.docker import human
from pyswarm.errors import Invalid, Unavailable
from pyswarm.host import durable
from pyswarm.host.nodeconfig import SEAL_KEY, NodeConfig
from pyswarm.objects import StoredBundle
from pyswarm.operations.backups.events import Notice, OnNotice
from pyswarm.plumbing.clock import RandomIds, SystemClock


async def take(config: NodeConfig, sealer: Sealer) -> Backup:
    """Read the state from this manager's etcd. Raises Unavailable."""
    store = EtcdStore.connect([etcd_config(config).local_endpoint], node_tls(config), seal=sealer)
    try:
        return await backup.take(store, SystemClock().now(), sealer.keys)
    finally:
        await store.close()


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


def set_aside(state: Path) -> Path | None:
    """Move a leaving manager's automatic backups and their key out of the next cluster's way. Returns the newest."""
    if (latest := files.newest_intact(state / files.DIRECTORY, None)) is None:
        return None
    durable.make_directory(former := state / "former-clusters" / RandomIds().new_id())
    durable.rename(state / "manager", former / "manager")
    return former / files.DIRECTORY / latest.path.name


def load(file: Path, passphrase: str, sealer: Sealer | None, on_notice: OnNotice) -> Backup:
    """Like `read`, and warn of missing project files."""
    state = read(file, passphrase, sealer)
    if warning := missing_files(file, state):
        on_notice(Notice(warning, "note"))
    return state


def needs_passphrase(file: Path) -> bool:
    return backup.is_encrypted(file)


def passphrase_of(file: Path, given: str) -> str:
    """Return the passphrase to open a backup with. Up to 0.9.0, a byte order mark in --passphrase-file became its
    first character."""
    marked = "\ufeff" + given
    with suppress(Invalid):
        if needs_passphrase(file):
            backup.load(file, marked)
            return marked
    return given


def read(file: Path, passphrase: str, sealer: Sealer | None = None) -> Backup:
    """Read any backup. An automatic one needs `sealer`, or the key file of the manager's directory that it is in."""
    if not files.is_automatic(file):
        return backup.load(file, passphrase)
    key = file.resolve().parent.parent / SEAL_KEY.name
    with TemporaryDirectory() as run:
        if sealer is None and (vault := Vault(key.parent.parent, Path(run))).locked:
            if not passphrase:
                raise Invalid(f"{file} is locked: give its cluster's unlock key in --passphrase-file")
            sealer = vault.open(passphrase)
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


def newest(state: Path, sealer: Sealer, cause: Unavailable, on_notice: OnNotice) -> Backup:
    """Return the newest automatic backup in place of the unavailable store's state. Raises `cause` without one."""
    file = files.newest_intact(state / files.DIRECTORY, sealer)
    if file is None:
        raise cause
    age = human.ago(file.created_at, SystemClock().now()).lower()
    text = f"The current state is unavailable ({cause}). Using the automatic backup {file.path}, made {age}."
    on_notice(Notice(text, "note"))
    loaded = load(file.path, "", sealer, on_notice)
    return replace(
        loaded, objects=(*loaded.objects, *files.read_chunks(file.path.parent, loaded.objects, sealer))
    )
