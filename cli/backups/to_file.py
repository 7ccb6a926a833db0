"""Saves the cluster to a backup file, from a manager's own database."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

from cli.app import current_app
from cli.backups import images as image_backup
from cli.backups import state
from cli.backups import volumes as volume_backup
from cli.backups.state import read_unlock_key
from manager.keys.identity import node_tls
from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from manager.main import vault_socket
from manager.startup.voting import etcd_config
from manager.store import backup
from manager.store.backup_images import adding
from manager.store.etcd import EtcdStore
from pyswarm.api import Empty, methods
from pyswarm.clock import SystemClock
from pyswarm.errors import Locked, Unavailable
from pyswarm.host import durable, manager_findings
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.transport.rpc import Stub, channel

if TYPE_CHECKING:
    from pyswarm.client import Client


def save(config: NodeConfig, file: Path, passphrase: str, *, images: bool, volumes: bool) -> str:
    """Write the file, and return a text that says what it contains."""
    if not images and not volumes:
        return f"{asyncio.run(_save_state(config, file, passphrase))} objects"
    with durable.replacing(file) as temporary:
        count = asyncio.run(_save_state(config, temporary, passphrase))
        more = current_app().run(lambda client: _append_data(client, temporary, passphrase, images, volumes))
    return f"{count} objects and {more}"


async def _append_data(client: Client, file: Path, passphrase: str, images: bool, volumes: bool) -> str:
    """Append images and volumes to the backup file, and return a text that says how many were added."""
    counts: list[str] = []
    with adding(file, passphrase) as writer:
        if images:
            counts.append(f"{len(await image_backup.save(client, writer))} images")
        if volumes:
            counts.append(f"{len(await volume_backup.save(client, writer))} volumes")
    return " and ".join(counts)


async def _save_state(config: NodeConfig, file: Path, passphrase: str) -> int:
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
