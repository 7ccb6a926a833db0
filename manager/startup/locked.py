"""Runs a manager that autolock has locked. Until a user enters the unlock key, it serves only its local socket and
answers API calls with a "locked" error."""

import asyncio
import logging
import signal
from pathlib import Path

import grpc.aio

from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from manager.sockets.engine import EngineSockets
from pyswarm.api import Empty, SealKeysResponse, UnlockRequest, methods
from pyswarm.errors import Conflict, Locked
from pyswarm.host.nodeconfig import SOCKET_GROUP, NodeConfig
from pyswarm.plumbing.concurrency import first_result
from pyswarm.transport.handlers import Handlers, bind
from pyswarm.transport.local_socket import LocalSocket
from pyswarm.transport.rpc import (
    SERVER_OPTIONS,
    Peer,
    Servicer,
    add_servicer,
    identify_local,
)

log = logging.getLogger(__name__)


def locked_control(cluster_id: str) -> Handlers:
    """Return a Control service that answers every method with an error that explains how to unlock."""
    return Handlers("Control", refusal=lambda: Locked(cluster_id=cluster_id))


class Unlocking:
    """Implements the `Lock` gRPC service while the manager is locked: it accepts the unlock key."""

    def __init__(self, vault: Vault) -> None:
        self._vault = vault
        self.sealer: asyncio.Future[Sealer] = asyncio.get_running_loop().create_future()

    async def unlock(self, request: UnlockRequest, peer: Peer) -> Empty:
        sealer = self._vault.open(request.key)
        if not self.sealer.done():
            self.sealer.set_result(sealer)
        return Empty()


def not_locked() -> Handlers:
    """Return the `Lock` service of an unlocked manager, which rejects unlock requests."""
    return Handlers("Lock", refusal=lambda: Conflict("this manager is not locked"))


def vault_service(sealer: Sealer) -> Handlers:
    """Return the `Vault` service, which hands out the store's encryption keys on a socket that only root can access."""

    async def seal_keys(request: Empty, peer: Peer) -> SealKeysResponse:
        return SealKeysResponse(keys=tuple(sealer.keys))

    return Handlers("Vault", bind(methods.SEAL_KEYS, seal_keys))


def inner_socket(config: NodeConfig) -> Path:
    """Return the internal gRPC socket to which the manager's user-facing sockets forward."""
    return config.run / "manager" / "grpc.sock"


def local_server(path: Path, **servicers: Servicer) -> grpc.aio.Server:
    """Create a gRPC server on a Unix socket that only root can access. `servicers` maps each service's name to its
    implementation."""
    path.parent.mkdir(mode=0o700, exist_ok=True)
    path.unlink(missing_ok=True)
    server = grpc.aio.server(options=SERVER_OPTIONS)
    server.add_insecure_port(f"unix:{path}")
    for service, servicer in servicers.items():
        add_servicer(server, service, servicer, identify_local)
    return server


async def unlocked(config: NodeConfig, vault: Vault) -> Sealer | None:
    """Wait until this manager is unlocked and return the store's key, or None on SIGTERM."""
    if not vault.locked:
        return vault.load()
    log.warning("this manager is locked: unlock it with `pyswarm unlock`")
    inner, unlocking = inner_socket(config), Unlocking(vault)
    lock = Handlers("Lock", bind(methods.UNLOCK, unlocking.unlock))
    server = local_server(inner, Control=locked_control(config.cluster_id), Lock=lock)
    local = LocalSocket(config.socket, inner, SOCKET_GROUP)
    engine = EngineSockets(config, f"unix:{inner}", locked=True)
    await server.start()
    await local.start()
    await engine.start()
    try:
        return await _or_stopped(unlocking.sealer)
    finally:
        await engine.stop()
        await server.stop(1.0)
        await local.stop()


async def _or_stopped(sealer: asyncio.Future[Sealer]) -> Sealer | None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    return await first_result(sealer, stop.wait())
