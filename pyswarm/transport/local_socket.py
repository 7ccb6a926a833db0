"""The managers' local Unix socket: a proxy in front of gRPC that admits only root and members of the socket's group.

gRPC does not expose the peer of a Unix socket, but the kernel does (SO_PEERCRED). Users therefore connect to this
proxy, which checks their credentials and forwards the connection to gRPC's own root-only socket. The proxy connects
from a socket address that contains the user's uid, so that gRPC's handlers can identify the user.
"""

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

from pyswarm.plumbing.concurrency import end

log = logging.getLogger(__name__)

CHUNK = 256 * 1024
BACKLOG = 128
_CREDENTIALS = struct.Struct("3i")
_SO_PEERGROUPS = 59
"""The socket option that returns a peer's supplementary groups. Linux has it since 4.13, but Python's socket module
does not define it."""
_MAX_OPTION_BYTES = 1024
"""The largest option, in bytes, that Python's getsockopt can read."""


class LocalSocket:
    """Listens on the Unix socket `path`, and forwards the connections of permitted users to gRPC's root-only socket
    `inner`."""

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
        except OSError, asyncio.CancelledError:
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
    """Connect to the gRPC server's socket `inner` on behalf of the user `uid`.

    The connection's source address contains `uid`, so that the function `account` can later identify the user. The
    address is in the abstract namespace, so it leaves no file behind."""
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
    """Return the local user whose call came through a `LocalSocket`, given gRPC's peer name. Returns "" for a process
    that connected to gRPC's socket directly."""
    found = _NAMED.fullmatch(peer)
    return account_of(int(found[1])) if found else ""


def account_of(uid: int) -> str:
    """Return the name of a local user."""
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"uid {uid}"


def listen(path: Path, group: int | None) -> socket.socket:
    """Listen on a Unix socket at `path` that only root and members of `group` can use. Group members can traverse the
    socket's directory, but not list it."""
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
    """Return whether the peer is root or a member of the group."""
    pid, uid, gid = peer_credentials(connection)
    if uid == 0 or (group is not None and group in {gid, *peer_groups(connection)}):
        return True
    log.warning(
        "refused a connection from user %d (process %d) on %s: only root and the socket's group may connect",
        uid,
        pid,
        connection.getsockname(),
    )
    return False


def gid_of(name: str) -> int | None:
    """Return the id of a local group, or None if it does not exist."""
    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        return None


def peer_credentials(connection: socket.socket) -> tuple[int, int, int]:
    """Return the pid, uid and gid of a Unix socket's peer."""
    raw = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, gid = _CREDENTIALS.unpack(raw)
    return pid, uid, gid


def peer_groups(connection: socket.socket) -> tuple[int, ...]:
    """Return the supplementary groups that the peer had when it connected.

    They are read from the socket rather than by pid, because the pid might belong to another process by now. Returns no
    groups if the peer has more than Python's getsockopt can read (256).
    """
    try:
        raw = connection.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, _MAX_OPTION_BYTES)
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
