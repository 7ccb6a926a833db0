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
from pyswarm.errors import Locked, Unavailable
from pyswarm.host import durable, manager_findings
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.operations.backups.events import OnEvent, OnNotice
from pyswarm.transport.rpc import Stub, channel
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True)
class SavedData:
    """The names of the saved images and volumes. None means that they were not asked for."""

    images: Sequence[str] | None = None
    volumes: Sequence[str] | None = None


def save(
    config: NodeConfig,
    file: Path,
    passphrase: str,
    on_notice: OnNotice,
    *,
    ask_unlock_key: Callable[[], str],
    append: Callable[[Path], SavedData] | None,
) -> tuple[int, SavedData]:
    """Write the file, and return the number of objects and the data in it.

    `append` connects to the manager and calls `append_data`. The state alone needs no running manager."""
    sealer = asyncio.run(_sealer(config, ask_unlock_key))
    if append is None:
        return asyncio.run(_save_state(config, sealer, file, passphrase, on_notice)), SavedData()
    with durable.replacing(file) as temporary:
        return asyncio.run(_save_state(config, sealer, temporary, passphrase, on_notice)), append(temporary)


async def append_data(
    client: Client, file: Path, passphrase: str, on_event: OnEvent, *, images: bool, volumes: bool
) -> SavedData:
    with adding(file, passphrase) as writer:
        return SavedData(
            images=await image_backup.save(client, writer, on_event) if images else None,
            volumes=await volume_backup.save(client, writer, on_event) if volumes else None,
        )


async def _save_state(
    config: NodeConfig, sealer: Sealer, file: Path, passphrase: str, on_notice: OnNotice
) -> int:
    try:
        snapshot = await state_backups.take(config, sealer)
    except Unavailable as error:
        snapshot = state_backups.newest(config.state, sealer, error, on_notice)
    backup.save(snapshot, file, passphrase)
    return len(snapshot.objects)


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
