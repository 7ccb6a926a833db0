"""Recovers an existing manager, from its own data or from a backup. It keeps its identity, volumes, images and workers.

All checks come before the first change, and an interrupted recovery can be repeated."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from manager.data.state_backups import files
from manager.keys.identity import node_tls
from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from manager.startup import bootstrap, recovery
from manager.startup.kept_access import keep_access
from manager.startup.repair import lacking_space
from manager.startup.voting import etcd_config, other_managers
from manager.store.backup import Backup
from manager.store.etcd_client import EtcdClient
from node_admin import initializing, state_backups
from node_admin.initializing import InitOptions, InitResult
from pyswarm.client import Client
from pyswarm.docker import human
from pyswarm.errors import Conflict, Fatal, Invalid, PyswarmError
from pyswarm.host import daemons, manager_findings, nodeconfig, tmpfs
from pyswarm.host.nodeconfig import FORCE_NEW_CLUSTER, SEAL_KEY, NodeConfig
from pyswarm.objects import Cluster
from pyswarm.operations.backups.events import Notice, OnNotice
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import SystemClock

ACCESS_KEPT = (
    "Users, join tokens, the web UI's settings and the domains' guards are as before this restore, and removed nodes "
    "stay out. A repository that was no longer connected is paused."
)
ACCESS_RESTORED = (
    "this manager has no newer state, so access that was withdrawn after the backup is back: check `pyswarm user ls` "
    "and `pyswarm domain ls`, and rotate any leaked join token again"
)


def force_new_cluster(
    options: InitOptions,
    on_notice: OnNotice,
    *,
    ask_unlock_key: Callable[[], str],
    confirm: Callable[[str], object],
) -> InitResult:
    """Restart this manager as the only one of its cluster, from its own data, after the quorum was lost permanently.
    Services, nodes and secrets are kept; the other managers are removed. `confirm` gets a warning, and raises an error
    to stop the recovery."""
    initializing.check_machine()
    config = nodeconfig.load(options.state_dir)
    if config.role != "manager":
        raise Conflict("this node is a worker: only a manager has the data to restart the cluster from")
    host, _ = hostport.split(options.advertise_addr)
    if host and initializing.address_of(host) != config.advertise_addr:
        raise Invalid(
            f"--advertise-addr {host}: --force-new-cluster cannot change this manager's advertised address, "
            f"{config.advertise_addr}: omit --advertise-addr"
        )
    unlock_key, _ = _open_keys(config, ask_unlock_key)
    own_leader, quorums = asyncio.run(_leaders(config))
    for address, leader in quorums.items():
        if leader != own_leader:
            raise Conflict(
                f"the manager at {address} has a quorum, whose newer state --force-new-cluster would discard: start "
                "or unlock this manager, and let it rejoin. To discard that state, stop the other managers first"
            )
    if quorums:
        warning = "the managers have a quorum, and need no recovery: the others will give up their state and join again"
        confirm(warning)

    daemons.stop(config)
    replaced = bootstrap.replace_lost_root(config, SystemClock())
    return replace(_start_with(config, FORCE_NEW_CLUSTER, b"", unlock_key, on_notice), root_replaced=replaced)


def restore_in_place(
    config: NodeConfig,
    file: Path,
    passphrase: str,
    on_notice: OnNotice,
    *,
    ask_unlock_key: Callable[[], str],
    force: bool,
) -> None:
    """Replace this manager's etcd data with a backup."""
    _check_allowed(config, force)
    unlock_key, sealer = _open_keys(config, ask_unlock_key)
    with suppress(Fatal):  # a backup that has the key replaces a lost one
        sealer = sealer or Vault(config.state, config.run).load()
    backup = state_backups.load(file, passphrase, sealer, on_notice)
    now = SystemClock().now()
    current = asyncio.run(_read_current(config, sealer, backup)) if sealer is not None else None
    if current is not None:
        backup = replace(backup, objects=keep_access(backup.objects, current.objects, now))
    records = bootstrap.records_in_place(config, backup, unlock_key, now)
    _, quorums = asyncio.run(_leaders(config))
    if quorums:
        raise Conflict(
            f"the manager at {min(quorums)} has a quorum, so a restore would split the cluster: wait for this "
            "manager to rejoin, or demote the others first"
        )
    if sealer is not None and (kept := state_backups.keep_replaced(config.state, sealer, file)):
        text = f"To return to the last backup before this restore, run `pyswarm restore --force {kept}`"
        on_notice(Notice(text, "note"))

    daemons.stop(config)
    if sealer is None:
        sealer = Sealer(*backup.seal_keys)
        sealer.save(config.state / SEAL_KEY)
    state_backups.copy_chunks(file, backup, config.state)
    _start_with(config, recovery.RESTORE, bootstrap.sealed_records(records, sealer), unlock_key, on_notice)
    on_notice(Notice(ACCESS_KEPT, "note") if current is not None else Notice(ACCESS_RESTORED))


async def _read_current(config: NodeConfig, sealer: Sealer, restored: Backup) -> Backup | None:
    """Return the state that the restore replaces: the store's, or else the newest automatic backup, unless `restored`
    is newer."""
    with suppress(PyswarmError):
        stored = await state_backups.take(config, sealer)
        if any(
            isinstance(obj, Cluster) for obj in stored.objects
        ):  # an interrupted restore may have left none
            return stored
    newest = files.newest_intact(config.state / files.DIRECTORY, sealer)
    current = files.load(newest.path, sealer) if newest else None
    return current if current and current.created_at >= restored.created_at else None


def _open_keys(config: NodeConfig, ask_unlock_key: Callable[[], str]) -> tuple[str, Sealer | None]:
    """With autolock, ask for the unlock key, and return it with the store's key. Raises an error if it is wrong."""
    tmpfs.ensure(config.run)
    vault = Vault(config.state, config.run)
    if not vault.locked:
        return "", None
    unlock_key = ask_unlock_key()
    return unlock_key, vault.open(unlock_key)


def _start_with(
    config: NodeConfig, request: Path, content: bytes, unlock_key: str, on_notice: OnNotice
) -> InitResult:
    """Start the stopped daemons with a request for a recovery, and wait until the node is ready."""
    config.socket.unlink(missing_ok=True)
    with recovery.requesting(config, request, content):
        try:
            daemons.start(config)
            if unlock_key:
                daemons.wait_up(config)
                asyncio.run(_unlock(config, unlock_key))
            return initializing.wait_ready(config, unlocking=True)
        except PyswarmError, KeyboardInterrupt:
            text = (
                "The recovery will not begin later, but the manager may have begun it already: check "
                "`pyswarm node ls` before you repeat the command."
            )
            on_notice(Notice(text, "note"))
            raise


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


async def _leaders(config: NodeConfig) -> tuple[int, dict[str, int]]:
    """Return the Raft id of this manager's leader, or 0, and that of each other manager that has one, by address."""

    async def leader_at(endpoint: str) -> int:
        async with EtcdClient([endpoint], node_tls(config)) as client:
            status = await client.status(endpoint)
        return status.leader if status is not None else 0

    others: dict[str, int] = {}
    for address in (endpoint for api in other_managers(config) for endpoint in config.endpoints_of(api)):
        if leader := await leader_at(hostport.join(hostport.host_of(address), config.ports.etcd_client)):
            others[address] = leader
    return await leader_at(etcd_config(config).local_endpoint) if others else 0, others


async def _unlock(config: NodeConfig, key: str) -> None:
    async with Client.local(config.socket) as client:
        await client.unlock(key)
