"""Asks a container's Redis servers to save in the background, which their clients do not wait for, and awaits that.

By default Redis saves as rarely as once an hour, so a snapshot of its files would be that much older than it claims."""

import asyncio
import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from node_agent.network import namespaces
from node_agent.redis.logins import Login
from node_agent.runtime import connections, open_files
from node_agent.storage import confined
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.data.engines import REDIS, VALKEY

SAVE_TIMEOUT, REPLY_TIMEOUT, POLL_INTERVAL = 600.0, 10.0, 0.02
_MAX_REPLY = 1 << 16


class _Connection:
    """Speaks Redis's protocol, RESP2. Blocking."""

    def __init__(self, connection: socket.socket) -> None:
        with connection:
            self._stream = connection.makefile("rwb")

    def close(self) -> None:
        self._stream.close()

    def ask(self, *words: str) -> str:
        """Return a command's reply. An error starts with `-`, and of a pair only the value is returned."""
        parts = [b"$%d\r\n%b\r\n" % (len(word), word) for word in map(str.encode, words)]
        self._stream.write(b"*%d\r\n%b" % (len(parts), b"".join(parts)))
        self._stream.flush()
        line = self._stream.readline(_MAX_REPLY)
        if line == b"*2\r\n":
            self._complete(self._stream.readline(_MAX_REPLY))
            line = self._stream.readline(_MAX_REPLY)
        return self._complete(line)

    def _complete(self, line: bytes) -> str:
        if line.startswith(b"$") and (size := line[1:].strip()).isdigit():
            line = self._stream.read(min(int(size), _MAX_REPLY) + 2)
        if not line.endswith(b"\r\n"):
            raise ConnectionError("it has closed the connection")
        return line.decode(errors="replace").strip()

    def read_state(self) -> dict[str, str]:
        if (reply := self.ask("INFO", "persistence")).startswith("-"):
            raise Invalid(f"it answers {reply[1:200]!r}")
        return {name: value for name, _, value in (line.partition(":") for line in reply.splitlines())}


async def save_servers(
    pids: Sequence[int], list_logins: Callable[[Path], Iterable[Login]], clock: Clock
) -> float | None:
    """Have the servers among these processes save, and return the time up to which their files then have every write.

    Returns None if none had to save. `list_logins` gets the container's root. Raises Invalid."""
    times: list[float] = []
    try:
        async with asyncio.timeout(SAVE_TIMEOUT):
            for pid in await asyncio.to_thread(_list_servers, pids):
                with closing(await asyncio.to_thread(_log_in, pid, list_logins)) as server:
                    if saved_at := await _save(server, clock):
                        times.append(saved_at)
    except OSError as error:
        raise Invalid(str(error) or f"it took more than {SAVE_TIMEOUT:g} s") from None
    return min(times, default=None)


def _list_servers(pids: Sequence[int]) -> list[int]:
    return list(filter(_may_lack_writes, open_files.select_programs(pids, REDIS.programs + VALKEY.programs)))


def _may_lack_writes(pid: int) -> bool:
    if not _list_addresses(pid):  # a server's child, which saves, has closed the sockets
        return False
    if any(target.endswith(".aof") for target in open_files.list_descriptors(pid).values()):
        return False  # an append-only file gets each write at once
    # The server saves into its working directory, and no snapshot has the container's own layer.
    return Path(f"/proc/{pid}/cwd").stat().st_dev != Path(f"/proc/{pid}/root").stat().st_dev


def _list_addresses(pid: int) -> list[str | connections.SocketAddress]:
    """Return where this very process listens. Others in its network namespace must not get its passwords."""
    targets = open_files.list_descriptors(pid).values()
    return [
        address for inode, address in connections.listeners_by_inode(pid) if f"socket:[{inode}]" in targets
    ]


def _connect(pid: int, address: str | connections.SocketAddress) -> _Connection:
    if isinstance(address, str):
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(REPLY_TIMEOUT)
        with connection, confined.path_in_root(f"/proc/{pid}/root", address) as path:
            connection.connect(str(path))
            return _Connection(connection)
    target = (str(address.host), address.port)  # Linux takes 0.0.0.0 and :: for the loopback address
    namespace = Path(f"/proc/{pid}/ns/net")
    return _Connection(namespaces.run_in(namespace, lambda: socket.create_connection(target, REPLY_TIMEOUT)))


def _log_in(pid: int, list_logins: Callable[[Path], Iterable[Login]]) -> _Connection:
    for address in _list_addresses(pid):
        with ExitStack() as cleanup, suppress(OSError):  # such as a port for TLS, or for a cluster's nodes
            server = cleanup.enter_context(closing(_connect(pid, address)))
            if server.ask("PING").startswith("-NOAUTH"):
                logins = list_logins(Path(f"/proc/{pid}/root"))
                if not any(server.ask("AUTH", *login) == "+OK" for login in logins):
                    raise Invalid("its password is not in its command, variables, secrets or configuration")
            cleanup.pop_all()
            return server
    raise Invalid("it does not answer without TLS")


async def _save(server: _Connection, clock: Clock) -> float | None:
    if await asyncio.to_thread(server.ask, "CONFIG", "GET", "save") == "":
        return None  # saving is turned off, and a file would bring old keys back at the next start
    while True:
        # A save that is already running lacks the latest writes.
        state = await _await_idle(server)
        has_changes = state.get("rdb_changes_since_last_save", "0") != "0"
        if not has_changes or state.get("loading") == "1" or state.get("aof_enabled") == "1":
            return None
        started_at = clock.now()
        reply = await asyncio.to_thread(server.ask, "BGSAVE")
        if not reply.startswith("-"):
            break
        if "in progress" not in reply:
            raise Invalid(f"it answers {reply[1:200]!r}")
    if (await _await_idle(server)).get("rdb_last_bgsave_status") != "ok":
        raise Invalid("its log says why")
    return started_at


async def _await_idle(server: _Connection) -> dict[str, str]:
    while True:
        state = await asyncio.to_thread(server.read_state)
        if state.get("rdb_bgsave_in_progress") != "1":
            return state
        await asyncio.sleep(POLL_INTERVAL)
