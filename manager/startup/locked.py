"""Runs a manager that autolock has locked. Until a user enters the unlock key, it serves only its local socket and
answers API calls with a "locked" error."""

from __future__ import annotations

import asyncio
import logging
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc.aio

from manager.engine_sockets import EngineSockets
from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from pyswarm.api import METHODS, Empty, SealKeysResponse, UnlockRequest
from pyswarm.concurrency import first_result
from pyswarm.errors import Conflict, Locked
from pyswarm.host.nodeconfig import SOCKET_GROUP, NodeConfig
from pyswarm.transport.local_socket import LocalSocket
from pyswarm.transport.rpc import SERVER_OPTIONS, Peer, add_service, identify_local, snake

log = logging.getLogger(__name__)


class LockedControl:
    """Answers every Control method with an error that explains how to unlock."""

    def __init__(self, cluster_id: str = "") -> None:
        self._cluster_id = cluster_id
        for method in METHODS:
            if method.service == "Control":
                setattr(self, snake(method.name), self._stream if method.server_stream else self._unary)

    async def _unary(self, request: Any, peer: Peer) -> Any:
        raise Locked(cluster_id=self._cluster_id)

    async def _stream(self, request: Any, peer: Peer) -> AsyncIterator[Any]:
        raise Locked(cluster_id=self._cluster_id)
        yield  # makes it a generator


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


class NotLocked:
    """Implements the `Lock` gRPC service while the manager is unlocked: it rejects unlock requests."""

    async def unlock(self, request: UnlockRequest, peer: Peer) -> Empty:
        raise Conflict("this manager is not locked")


class VaultService:
    """Implements the `Vault` gRPC service, which returns the store's encryption keys on a socket that only root can
    access."""

    def __init__(self, sealer: Sealer) -> None:
        self._sealer = sealer

    async def seal_keys(self, request: Empty, peer: Peer) -> SealKeysResponse:
        return SealKeysResponse(keys=tuple(self._sealer.keys))


def inner_socket(config: NodeConfig) -> Path:
    """Return the internal gRPC socket to which the manager's user-facing sockets forward."""
    return config.run / "manager" / "grpc.sock"


def local_server(path: Path, **handlers: object) -> grpc.aio.Server:
    """Create a gRPC server on a Unix socket that only root can access. `handlers` maps each service's name to its
    implementation."""
    path.parent.mkdir(mode=0o700, exist_ok=True)
    path.unlink(missing_ok=True)
    server = grpc.aio.server(options=SERVER_OPTIONS)
    server.add_insecure_port(f"unix:{path}")
    for service, handler in handlers.items():
        add_service(server, service, handler, identify_local)
    return server


async def unlocked(config: NodeConfig, vault: Vault) -> Sealer | None:
    """Wait until this manager is unlocked and return the store's key, or None on SIGTERM."""
    if not vault.locked:
        return vault.load()
    log.warning("this manager is locked: unlock it with `pyswarm unlock`")
    inner, unlocking = inner_socket(config), Unlocking(vault)
    server = local_server(inner, Control=LockedControl(config.cluster_id), Lock=unlocking)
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
