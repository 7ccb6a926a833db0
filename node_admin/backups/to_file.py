"""Saves the cluster to a backup file, from a manager's own database."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from manager.main import vault_socket
from manager.store import backup
from manager.store.backup_images import adding
from node_admin import state_backups
from node_admin.backups import images as image_backup
from node_admin.backups import volumes as volume_backup
from pyswarm.api import Empty, methods
from pyswarm.diagnosis.backup_protection import describe_left_out
from pyswarm.errors import Locked, Unavailable
from pyswarm.host import durable, manager_findings
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Service
from pyswarm.operations.backups.events import OnEvent, OnNotice
from pyswarm.operations.backups.fetch_protection import fetch_protection
from pyswarm.plumbing.clock import SystemClock
from pyswarm.transport.rpc import Stub, channel
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True)
class SavedData:
    """The names of the saved images and volumes. None means that they were not asked for."""

    images: Sequence[str] | None = None
    volumes: Sequence[str] | None = None
    failures: Sequence[str] = ()
    """A message for each thing that was asked for, and that the file lacks."""


def save(
    config: NodeConfig,
    file: Path,
    passphrase: str,
    on_notice: OnNotice,
    *,
    ask_unlock_key: Callable[[], str],
    append: Callable[[Path, Sequence[Service]], SavedData] | None,
) -> tuple[int, SavedData]:
    """Write the file, and return the number of objects and the data in it.

    `append` connects to the manager and calls `append_data`. The state alone needs no running manager."""
    sealer = asyncio.run(_sealer(config, ask_unlock_key))
    with durable.replacing(file) as temporary:
        objects = asyncio.run(_save_state(config, sealer, temporary, passphrase, on_notice)).objects
        # Unlike the API's, these services have their registry logins.
        services = [obj for obj in objects if isinstance(obj, Service)]
        return len(objects), append(temporary, services) if append else SavedData()


async def append_data(
    client: Client,
    file: Path,
    passphrase: str,
    services: Sequence[Service],
    on_event: OnEvent,
    *,
    volumes: bool,
) -> SavedData:
    """Add the images, without which the services cannot start, and with `volumes` their data."""
    with adding(file, passphrase) as writer:
        images, failures = await image_backup.save(client, writer, services)
        if not volumes:
            return SavedData(images, None, failures)
        entries = await fetch_protection(client, SystemClock().now())
        saved, unsaved = await volume_backup.save(client, writer, on_event)
        return SavedData(images, saved, [*failures, *unsaved, *describe_left_out(entries, saved)])


async def _save_state(
    config: NodeConfig, sealer: Sealer, file: Path, passphrase: str, on_notice: OnNotice
) -> backup.Backup:
    try:
        snapshot = await state_backups.take(config, sealer)
    except Unavailable as error:
        snapshot = state_backups.newest(config.state, sealer, error, on_notice)
    backup.save(snapshot, file, passphrase)
    return snapshot


async def _sealer(config: NodeConfig, ask_unlock_key: Callable[[], str]) -> Sealer:
    """Load the key that encrypts the secrets in the managers' database. It is read from its file or, if autolock is on,
    requested from the running manager. Raises Locked if the manager has not been unlocked."""
    vault = Vault(config.state, config.run)
    if not vault.locked:
        return vault.load()
    if manager_findings.read(config.run, "etcd-data"):  # the manager cannot answer
        return vault.open(ask_unlock_key())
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
