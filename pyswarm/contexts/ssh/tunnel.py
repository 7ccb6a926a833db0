"""Carries the control API through an SSH tunnel, to the first of several managers that answers."""

import contextlib
import os
import socket
import subprocess
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
lazy import asyncio

from pyswarm.client import Client
from pyswarm.contexts.ssh import connection, relay
from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.transport.sync_grpc import LocalStub
lazy from pyswarm.transport.rpc import TLS

API_PORT = "2378"
TIMEOUT = 30.0
_START_RELAY = (
    "s=${1:-${PYSWARM_RUN_DIR:-/run/pyswarm}/pyswarm.sock}; d=${s%/*}; sudo=; PATH=/usr/bin:$PATH; "
    'if [ -d "$d" ] && [ ! -x "$d" ] || { [ -S "$s" ] && [ ! -w "$s" ]; }; then sudo="sudo -n"; fi; '
    'exec $sudo python3 -I -S -c "import sys; exec(sys.stdin.buffer.read($2))" "$s"'
)
"""Shell code that reads `relay.py` from standard input and runs it, with sudo if the SSH user has no access to the
manager's socket."""
_CHUNK = 256 * 1024


class Tunnel:
    """Opens connections to a manager through SSH. The managers' `addresses` are tried in order, and one that answers
    moves to the front of the list.
    """

    def __init__(
        self,
        addresses: Sequence[Address],
        *,
        tls: TLS | None = None,
        verify: Callable[[Address, str, Tunnel], None] | None = None,
    ) -> None:
        """With `tls`, the tunnel leads to a manager's API port instead of its local socket, and the client certificate
        determines the permissions. `verify` is called with the socket's id before each new connection is used, and may
        reject it by raising PyswarmError."""
        self.addresses = list(addresses)
        self._tls = tls
        self._verify = verify
        self._processes: list[subprocess.Popen[bytes]] = []
        self._listener: socket.socket | None = None
        self._closed = False

    def simple_client(self) -> Client:
        """Return a client for simple calls without an event loop (see `sync_grpc`). It cannot use TLS."""
        return Client(str(self.addresses[0]), stub=LocalStub(self.dial, TIMEOUT))

    async def client(self) -> Client:
        """Return a client, which is valid until `close`. Raises Unavailable."""
        first = await asyncio.to_thread(self.dial)  # Ctrl-C must work while `ssh` waits
        path = connection.socket_directory() / f"tunnel-{os.urandom(8).hex()}"
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(path))
        self._listener.listen()
        threading.Thread(target=self._serve, args=(self._listener, first), daemon=True).start()
        client = Client(f"unix:{path}", tls=self._tls)
        client.target = str(self.addresses[0])
        return client

    def close(self) -> None:
        self._closed = True
        if self._listener is not None:
            Path(self._listener.getsockname()).unlink(missing_ok=True)
            with contextlib.suppress(OSError):
                self._listener.shutdown(socket.SHUT_RDWR)  # wakes the thread in accept()
            self._listener.close()
            self._listener = None
        while self._processes:
            with self._processes.pop() as process:
                process.terminate()

    def dial(self) -> socket.socket:
        """Return a new connection to a manager. Raises Unavailable with each manager's error."""
        errors: list[PyswarmError] = []
        for address in tuple(self.addresses):
            try:
                opened = self._open(address)
            except PyswarmError as error:
                if self._closed:
                    raise
                errors.append(error)
                continue
            self.addresses.sort(key=address.__ne__)
            return opened
        if len(errors) == 1:
            raise errors[0]
        raise Unavailable("\n".join(["none of the managers can be reached:", *map(str, errors)]))

    def _open(self, address: Address) -> socket.socket:
        source = Path(relay.__file__).read_bytes()
        target = address.path if self._tls is None else address.path.lstrip("/") or API_PORT
        command = ["sh", "-c", _START_RELAY, "sh", target, str(len(source))]
        ours, theirs = socket.socketpair()
        try:
            with theirs:
                ours.sendall(source)
                process = connection.start(address, command, theirs.fileno(), theirs.fileno())
            self._processes.append(process)
            greeting = _read_greeting(ours)
            if self._closed:
                raise Unavailable(f"the SSH tunnel to {address} was closed while it was connecting")
            if not greeting.startswith(relay.READY):
                raise _relay_error(address, greeting, process)
            if self._verify is not None:
                self._verify(address, greeting.removeprefix(relay.READY).decode(), Tunnel([address]))
        except BaseException:
            ours.close()
            raise
        return ours

    def _serve(self, listener: socket.socket, first: socket.socket) -> None:
        """Accept the gRPC client's connections on `listener`, and forward each of them through SSH to a manager.

        The client keeps a single connection open, and makes a new one when that is lost.
        """
        unused: socket.socket | None = first
        with contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as local, contextlib.suppress(PyswarmError):
                    unused = unused or self.dial()
                    # A login can take longer than gRPC waits. Keep it for the next attempt, or none would succeed.
                    if (sent := _read_pending(local)) is not None:
                        remote, unused = unused, None
                        _forward(local, remote, sent)
        if unused is not None:
            unused.close()


def _read_pending(local: socket.socket) -> bytes | None:
    """Return what the client has sent so far, or None if it has closed the connection."""
    sent = b""
    try:
        while data := local.recv(_CHUNK, socket.MSG_DONTWAIT):
            sent += data
    except BlockingIOError:
        return sent
    except ConnectionResetError:
        pass
    return None


def _forward(local: socket.socket, remote: socket.socket, sent: bytes) -> None:
    with remote, contextlib.suppress(OSError):
        remote.sendall(sent)
        sending = threading.Thread(target=_copy, args=(local, remote), daemon=True)
        sending.start()
        _copy(remote, local)
        sending.join()


def _read_greeting(opened: socket.socket) -> bytes:
    """Read the greeting line that `relay.py` prints when it starts on the server, and return the status in that line.

    Returns b"" if the SSH session ends without a greeting. No bytes after the line are consumed.
    """
    line = b""
    with contextlib.suppress(ConnectionResetError):
        while byte := opened.recv(1):
            if byte != b"\n":
                line += byte
            elif relay.GREETING in line:
                return line.partition(relay.GREETING)[2]
            else:
                line = b""
    return b""


def _relay_error(address: Address, greeting: bytes, process: subprocess.Popen[bytes]) -> Unavailable:
    errors = process.communicate()[1].decode(errors="replace")
    if process.returncode == connection.SSH_FAILED:
        return connection.failure(address, errors)
    if greeting:
        return Unavailable(
            f"no pyswarm manager is running on {address} ({greeting.decode(errors='replace')}): select a manager, run "
            f"`pyswarm -H {address} start`, or create or repair a cluster with `pyswarm init {address}`"
        )
    return Unavailable(
        f"{address} has no access to a pyswarm manager ({errors.strip() or f'exit code {process.returncode}'}): the "
        "login must be root, be in the group pyswarm (`usermod -aG pyswarm USER`), or have sudo without a password"
    )


def _copy(source: socket.socket, sink: socket.socket) -> None:
    """Copy until one end closes, then close both, which also ends the other direction."""
    with contextlib.suppress(OSError):
        while data := source.recv(_CHUNK):
            sink.sendall(data)
    for sock in (source, sink):
        with contextlib.suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)
