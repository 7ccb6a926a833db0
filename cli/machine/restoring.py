"""Restores the cluster's state on an existing manager, which keeps its identity, volumes, images and workers."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

from cli.app import warn
from cli.backups import state as state_backup
from cli.machine import initializing
from manager import bootstrap
from manager.keys.identity import node_tls
from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from manager.raft import joining
from manager.startup.repair import lacking_space
from manager.startup.voting import etcd_config, other_managers
from manager.store.etcd_client import EtcdClient
from pyswarm import hostport
from pyswarm.client import Client
from pyswarm.clock import SystemClock
from pyswarm.docker import human
from pyswarm.errors import Conflict, Fatal
from pyswarm.host import daemons, manager_findings, tmpfs
from pyswarm.host.nodeconfig import FORCE_NEW_CLUSTER, SEAL_KEY, NodeConfig


def restore_in_place(config: NodeConfig, file: Path, passphrase: str, *, force: bool) -> None:
    """Replace this manager's etcd data with a backup. All checks come first, and an interrupted run can be repeated."""
    _check_allowed(config, force)
    tmpfs.ensure(config.run)
    vault = Vault(config.state, config.run)
    unlock_key = state_backup.read_unlock_key() if vault.locked else ""
    sealer = vault.open(unlock_key) if unlock_key else None
    with suppress(Fatal):  # a backup that has the key replaces a lost one
        sealer = sealer or vault.load()
    backup = state_backup.load(file, passphrase, sealer)
    records = bootstrap.records_in_place(config, backup, unlock_key, SystemClock().now())
    asyncio.run(_refuse_with_quorum(config))
    if sealer is not None and (kept := state_backup.keep_replaced(config.state, sealer, file)):
        warn(f"To return to the last backup before this restore, run `pyswarm restore --force {kept}`")

    daemons.stop(config)
    if sealer is None:
        sealer = Sealer(*backup.seal_keys)
        sealer.save(config.state / SEAL_KEY)
    state_backup.copy_chunks(file, backup, config.state)
    (config.state / FORCE_NEW_CLUSTER).unlink(missing_ok=True)
    joining.set_data_aside(etcd_config(config))
    bootstrap.write_records(config.state, records, sealer)
    config.socket.unlink(missing_ok=True)
    daemons.start(config)
    if unlock_key:
        initializing.wait_up(config)
        asyncio.run(_unlock(config, unlock_key))
    initializing.wait_ready(config, unlocking=True)


def _check_allowed(config: NodeConfig, force: bool) -> None:
    if config.role != "manager":
        initializing.check_unused(config.state)
    if not force and (other_managers(config) or manager_findings.read(config.run, "etcd-data") is None):
        raise Conflict(
            "this node is already part of a swarm: add --force to replace the cluster's state with the backup, "
            "and to make this node its only manager"
        )
    if lacking := lacking_space(config):
        raise Conflict(
            f"the disk of {config.state} is too full to restore: free {human.binary_size(lacking)}"
        )


async def _refuse_with_quorum(config: NodeConfig) -> None:
    for address in (endpoint for api in other_managers(config) for endpoint in config.endpoints_of(api)):
        endpoint = hostport.join(hostport.host_of(address), config.ports.etcd_client)
        async with EtcdClient([endpoint], node_tls(config)) as client:
            if await client.has_leader(endpoint):
                raise Conflict(
                    f"the manager at {address} has a quorum, so a restore would split the cluster: wait for this "
                    "manager to rejoin, or demote the others first"
                )


async def _unlock(config: NodeConfig, key: str) -> None:
    async with Client.local(config.socket) as client:
        await client.unlock(key)
