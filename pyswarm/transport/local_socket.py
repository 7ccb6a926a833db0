"""The managers' local socket: lets in root and the socket group by peer credentials, and hands the bytes on.

gRPC does not show who is at the other end of a unix socket, the kernel does (SO_PEERCRED). So people connect
here; whoever may passes through to gRPC's own socket, which only root can reach, on a connection whose own name says
whose it is.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import grp
import logging
import os
import pwd
import re
import secrets
import socket
import struct
from pathlib import Path

from pyswarm.concurrency import end

log = logging.getLogger(__name__)

CHUNK = 64 * 1024
BACKLOG = 128
_CREDENTIALS = struct.Struct("3i")
_SO_PEERGROUPS = 59
"""Linux 4.13; not in Python's socket module."""
_LARGEST_OPTION = 1024
"""Bytes that Python's getsockopt reads at most."""


class LocalSocket:
    """Listens on `path`, forwards to `inner`."""

    def __init__(self, path: Path, inner: Path, group: str) -> None:
        self._path = path
        self._inner = inner
        self._group = gid_of(group)
        self._server: asyncio.Server | None = None
        self._connections: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        self._server = await asyncio.start_unix_server(self._accept, sock=listen(self._path, self._group))

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        await end(*self._connections)
        self._path.unlink(missing_ok=True)

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._connections.add(task)
        try:
            await self._serve(reader, writer)
        except (OSError, asyncio.CancelledError):
            pass
        finally:
            self._connections.discard(task)
            writer.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = writer.get_extra_info("socket")
        if not lets_in(connection, self._group):
            return
        inner = await _connected(self._inner, peer_credentials(connection)[1])
        inner_reader, inner_writer = await asyncio.open_unix_connection(sock=inner)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(_pipe(reader, inner_writer))
                group.create_task(_pipe(inner_reader, writer))
        except* OSError:
            pass
        finally:
            inner_writer.close()


async def _connected(inner: Path, uid: int) -> socket.socket:
    """A connection to gRPC's socket with a name by which `account` knows the user. It is an abstract one, which leaves
    nothing behind."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        connection.bind(f"\0pyswarm-{uid}-{secrets.token_hex(16)}")
        await asyncio.get_running_loop().sock_connect(connection, str(inner))
    except BaseException:
        connection.close()
        raise
    return connection


_NAMED = re.compile(r"unix-abstract:pyswarm-(\d+)-[0-9a-f]{32}")


def account(peer: str) -> str:
    """The user of this machine whose call has come through a `LocalSocket`, by what gRPC calls the other end; "" for a
    process that has connected to gRPC's own socket."""
    found = _NAMED.fullmatch(peer)
    return account_of(int(found[1])) if found else ""


def account_of(uid: int) -> str:
    """The name of a user of this machine."""
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"uid {uid}"


def listen(path: Path, group: int | None) -> socket.socket:
    """A socket there for root and the group, which may pass through its directory, and sees nothing else there."""
    path.unlink(missing_ok=True)
    if group is not None:
        os.chown(path.parent, 0, group)
        path.parent.chmod(0o710)
    listening = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    listening.bind(str(path))
    os.chown(path, 0, group if group is not None else 0)
    path.chmod(0o660)
    listening.listen(BACKLOG)
    listening.setblocking(False)
    return listening


def lets_in(connection: socket.socket, group: int | None) -> bool:
    """Whether root or a member of the group has connected."""
    pid, uid, gid = peer_credentials(connection)
    if uid == 0 or (group is not None and group in {gid, *peer_groups(connection)}):
        return True
    log.warning("refused user %d (process %d) on %s", uid, pid, connection.getsockname())
    return False


def gid_of(name: str) -> int | None:
    """The id of a group of this machine; None where there is none of that name."""
    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        return None


def peer_credentials(connection: socket.socket) -> tuple[int, int, int]:
    """pid, uid and gid of the process at the other end of a unix socket."""
    raw = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, gid = _CREDENTIALS.unpack(raw)
    return pid, uid, gid


def peer_groups(connection: socket.socket) -> tuple[int, ...]:
    """The groups of that process besides its own, as they were when it connected: by its number, another process
    might be meant by now. More than Python can ask for (256) count as none."""
    try:
        raw = connection.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, _LARGEST_OPTION)
    except OSError as error:
        if error.errno != errno.ERANGE:
            raise
        return ()
    return struct.unpack(f"{len(raw) // 4}I", raw)


async def _pipe(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(CHUNK):
        writer.write(data)
        await writer.drain()
    with contextlib.suppress(OSError):
        writer.write_eof()
