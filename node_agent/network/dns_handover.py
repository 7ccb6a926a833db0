"""Passes the tasks' resolver sockets from one agent to the next, so that they never close (ADR 0280).

The agent keeps a shell waiting that has inherited the sockets. When the agent stops or dies, the shell starts
`node_agent.dns_stand_in`, which answers queries until the next agent connects to it and receives the sockets.

In an upgrade, the agent and the stand-in are different releases, so `Handover` and the messages must stay compatible.
"""

import asyncio
import json
import logging
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.network import dns
from node_agent.socket_paths import short_address
from pyswarm.host import syscalls
from pyswarm.host.descriptors import closing_fd
from pyswarm.plumbing.concurrency import unbroken

_log = logging.getLogger(__name__)

_RUN_AFTER_INPUT_ENDS = 'read _; "$@" &'
_TIMEOUT = 10.0
"""Seconds that one side of a handover waits for the other. The stand-in may still be starting."""
_MAX_TASK_ID = 1024


@dataclass(frozen=True)
class InheritedClient:
    """The settings of a `dns.Client`, and the descriptors of its sockets."""

    task_id: str
    search: tuple[str, ...]
    links: Mapping[str, str]
    stack: str
    upstream: tuple[str, ...]
    udp: int
    tcp: int

    def open(self, paths: Paths) -> dns.Client:
        return dns.Client(
            task_id=self.task_id,
            search=self.search,
            links=self.links,
            stack=self.stack,
            upstream=self.upstream,
            netns=paths.netns(self.task_id),
            udp=inherited_socket(self.udp),
            tcp=inherited_socket(self.tcp),
        )


@dataclass(frozen=True)
class Handover:
    """The stand-in's input."""

    state: str
    run: str
    resolv_conf: str
    listener: int
    """The descriptor of the socket to which the next agent connects."""
    clients: Sequence[InheritedClient]


class StandIn:
    """The agent's side: relieves the previous agent's stand-in, and keeps its own ready."""

    def __init__(self, paths: Paths, resolv_conf: Path, clients: Callable[[], Sequence[dns.Client]]) -> None:
        self._paths = paths
        self._address = paths.run / "network" / "dns.sock"
        self._resolv_conf = resolv_conf
        self._clients = clients
        self._listener: socket.socket | None = None
        self._shell: subprocess.Popen[bytes] | None = None
        self._replacing = asyncio.Lock()
        self._outdated = False

    async def take_over(self) -> dict[str, dns.Sockets]:
        """End the previous agent's stand-in, and return its sockets by task id. Later calls return none."""
        if self._listener is not None:
            return {}
        sockets = await asyncio.to_thread(_receive_sockets, self._address)
        self._listener = _listen(self._address)
        return sockets

    async def update(self) -> None:
        """Give the waiting shell the current clients. Concurrent calls share one new shell."""
        self.mark_outdated()
        await self.catch_up()

    def mark_outdated(self) -> None:
        """Note that the clients have changed, for the next `catch_up`."""
        self._outdated = True

    async def catch_up(self) -> None:
        """Replace the waiting shell if it is outdated."""
        async with self._replacing:
            if not self._outdated or self._listener is None:
                return
            self._outdated = False
            try:
                await unbroken(self._replace_shell(self._listener))
            except OSError as exc:
                _log.warning("cannot prepare DNS for a restart of the agent; will retry: %s", exc)

    async def repair(self) -> None:
        """Replace a shell that was killed or could not be started."""
        if self._shell is None or self._shell.poll() is not None:
            await self.update()

    async def start(self) -> None:
        """Start the stand-in, and wait until it answers queries, so that this agent can stop."""
        async with self._replacing:
            await self._release_shell()
            self._close_listener()

    async def remove(self) -> None:
        """Leave no stand-in, neither this agent's nor the previous one's."""
        async with self._replacing:
            await self._kill_shell()
            self._close_listener()
            for sockets in (await asyncio.to_thread(_receive_sockets, self._address)).values():
                sockets.close()
            self._address.unlink(missing_ok=True)

    async def _replace_shell(self, listener: socket.socket) -> None:
        # The old shell ends first: after a crash with two shells, one stand-in would never be relieved.
        await self._kill_shell()
        with ExitStack() as stack:

            def duplicate(original: socket.socket) -> int:
                """Return a descriptor that stays open if the task is detached while the shell starts."""
                return stack.enter_context(closing_fd(os.dup(original.fileno())))

            clients = [
                InheritedClient(
                    task_id=client.task_id,
                    search=client.search,
                    links=client.links,
                    stack=client.stack,
                    upstream=client.upstream,
                    udp=duplicate(client.udp),
                    tcp=duplicate(client.tcp),
                )
                for client in self._clients()
                if client.udp and client.tcp
            ]
            if clients:
                handover = Handover(
                    state=str(self._paths.state),
                    run=str(self._paths.run),
                    resolv_conf=str(self._resolv_conf),
                    listener=listener.fileno(),
                    clients=clients,
                )
                self._shell = await asyncio.to_thread(_start_shell, handover)

    async def _kill_shell(self) -> None:
        if self._shell is not None:
            self._shell.kill()
        await self._release_shell()

    async def _release_shell(self) -> None:
        """Close the shell's input, and wait until its output ends. A stand-in ends it once it is serving."""
        shell, self._shell = self._shell, None
        if shell is not None:
            with suppress(subprocess.TimeoutExpired):
                await asyncio.to_thread(shell.communicate, timeout=_TIMEOUT)

    def _close_listener(self) -> None:
        if self._listener is not None:
            self._listener.close()
            self._listener = None


def _start_shell(handover: Handover) -> subprocess.Popen[bytes]:
    sockets = [descriptor for client in handover.clients for descriptor in (client.udp, client.tcp)]
    with os.fdopen(syscalls.memfd_create("dns-handover"), "w") as file:
        file.write(json.dumps(asdict(handover)))
        file.seek(0)
        stand_in = [sys.executable, "-m", "node_agent.dns_stand_in", str(file.fileno())]
        return subprocess.Popen(
            ["/bin/sh", "-c", _RUN_AFTER_INPUT_ENDS, "sh", *stand_in],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            pass_fds=(file.fileno(), handover.listener, *sockets),
            start_new_session=True,
            cwd="/",
        )


def _listen(path: Path) -> socket.socket:
    """Listen on behalf of the stand-in, so that the next agent can connect before the stand-in has started."""
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with short_address(path) as address:
        listener.bind(address)
    listener.listen()
    return listener


def send_sockets(listener: socket.socket, clients: Iterable[dns.Client]) -> None:
    """Accept the next agent's connection, and send one message per task: its id with its two sockets."""
    connection, _ = listener.accept()
    with connection:
        connection.settimeout(_TIMEOUT)
        for client in clients:
            if client.udp and client.tcp:
                socket.send_fds(
                    connection, [client.task_id.encode()], [client.udp.fileno(), client.tcp.fileno()]
                )


def _receive_sockets(path: Path) -> dict[str, dns.Sockets]:
    received: dict[str, dns.Sockets] = {}
    try:
        with (
            socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection,
            short_address(path) as address,
        ):
            connection.settimeout(_TIMEOUT)
            connection.connect(address)
            while True:
                task_id, descriptors, _, _ = socket.recv_fds(connection, _MAX_TASK_ID, 2)
                if not task_id:
                    break
                received[task_id.decode()] = dns.Sockets(*map(inherited_socket, descriptors))
    except FileNotFoundError, ConnectionError:
        pass  # there is no stand-in
    except OSError as exc:
        _log.warning("cannot take over from the DNS stand-in: %s", exc)
    return received


def inherited_socket(descriptor: int) -> socket.socket:
    inherited = socket.socket(fileno=descriptor)
    inherited.setblocking(False)
    inherited.set_inheritable(False)
    return inherited
