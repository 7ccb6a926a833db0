"""Transfers volumes and images directly between nodes, over one mutual TLS connection per transfer.

A node listens only while it expects a transfer. Each connection begins with a header line that identifies the
transfer. For a volume, the header is followed by the names of the files that were deleted, and then by a tar
archive in pieces (see `node_agent.volumes.copy`). For an image, see `node_agent.images.transfer.direct`. Threads copy
the bytes between pipes and sockets. If the nodes cannot reach each other, the managers relay the data.
"""

import asyncio
import fcntl
import json
import logging
import os
import socket
import ssl
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from io import BufferedReader, FileIO
from pathlib import Path

from node_agent.volumes import peer_pieces
from node_agent.volumes.copy import TAR, Pass, VolumeReceiver, VolumeSender
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import Background, run_concurrently, until_first, within
from pyswarm.transport import pki
from pyswarm.transport.congestion import request_bbr

log = logging.getLogger(__name__)

CONNECT_TIMEOUT = 4.5
"""Seconds allowed for connecting to another node: TCP resends a lost attempt after 1 and 3 seconds. After a failure,
that node is not tried again for `RETRY_AFTER` seconds, so an unreachable node rarely causes this delay."""
RETRY_AFTER = 600.0
EXPECT_TIMEOUT = 3.0
"""Seconds for which an incoming connection waits if this node has not yet been told to expect its transfer. The
sender can be early because the manager instructs both nodes at the same time.
"""
MAX_CONNECTIONS = 16
"""Maximum number of concurrent connections."""
ANY_NODE = "*"
"""A wildcard for `ExpectedTransfer.node` that accepts the transfer from any node of the cluster.

With this wildcard, the sender is identified only by knowing the transfer's `number`, so that value must be kept
secret.
"""
_BLOCK = 256 * 1024
_PIPE = 1 << 20
_SET_PIPE_SIZE = 1031
"""F_SETPIPE_SZ of fcntl(2)."""
_MAX_LINE = 4096


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpectedTransfer:
    """A transfer that another node is expected to send."""

    node: str
    name: str
    number: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The node to which a volume or an image is to be sent."""

    node: str
    at: str
    """Address and port."""


class PeerTransfers:
    """Sends and receives volumes and images over direct connections between this node and other nodes."""

    def __init__(self, certs: Path, local_address: Callable[[], tuple[str, int]], clock: Clock) -> None:
        """`certs` is this node's certificate directory. `local_address` returns the address and port at which other
        nodes reach this node."""
        self._certs = certs
        self._local_address = local_address
        self._clock = clock
        self._threads = ThreadPoolExecutor(MAX_CONNECTIONS, "volume")
        self._expected: dict[ExpectedTransfer, asyncio.Future[ssl.SSLSocket]] = {}
        self._announced = asyncio.Event()
        """Set when a transfer is added to `_expected`."""
        self._listening = Background()
        """Runs the listener while any transfer is expected."""
        self._last_failure: dict[str, float] = {}
        """By address: the time of the last failed connection attempt."""

    # ------------------------------------------------------------------------------ receiving

    @asynccontextmanager
    async def expect(self, transfer: ExpectedTransfer) -> AsyncGenerator[asyncio.Future[ssl.SSLSocket]]:
        """Listen for another node to connect and send the volume or image that `transfer` describes. Yields a future
        that resolves to the connection when that node connects."""
        if not self._expected:
            self._listening.start(self._listen(), "listen for transfers")
        arrival = self._expected[transfer] = asyncio.get_running_loop().create_future()
        self._announced.set()
        try:
            yield arrival
        finally:
            if self._expected.get(transfer) is arrival:  # a retry may have replaced the entry
                del self._expected[transfer]
            if not arrival.cancel():
                arrival.result().close()
            if not self._expected:
                await self._listening.end()

    async def _listen(self) -> None:
        address, port = self._local_address()
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        try:
            listener = socket.create_server((address, port), family=family)
        except OSError as error:
            log.warning(
                "volume and image transfers will go through the managers: cannot listen on %s: %s",
                (address, port),
                error,
            )
            return
        with listener:
            listener.setblocking(False)
            async with asyncio.TaskGroup() as group:
                while True:
                    caller, _ = await asyncio.get_running_loop().sock_accept(listener)
                    group.create_task(self._greet(caller))

    async def _greet(self, caller: socket.socket) -> None:
        try:
            connection, transfer = await _open_in_thread(
                partial(self._read_greeting, caller), lambda greeting: greeting[0].close()
            )
        except (OSError, ValueError, TypeError, LookupError, PyswarmError) as error:
            log.info("refused a connection for a volume or image transfer: %s", error)
            caller.close()
            return
        if (from_any := replace(transfer, node=ANY_NODE)) in self._expected:
            transfer = from_any
        with ExitStack() as refuse:
            refuse.callback(connection.close)
            await within(EXPECT_TIMEOUT, self._wait_until_expected(transfer))
            arrival = self._expected.get(transfer)
            if arrival is None or arrival.done():
                log.info("refused an unexpected transfer of %s from node %s", transfer.name, transfer.node)
            else:
                arrival.set_result(connection)
                refuse.pop_all()

    async def _wait_until_expected(self, transfer: ExpectedTransfer) -> None:
        while transfer not in self._expected:
            self._announced.clear()
            await self._announced.wait()

    def _read_greeting(self, caller: socket.socket) -> tuple[ssl.SSLSocket, ExpectedTransfer]:
        """Accept TLS and read the header line. The sender's identity comes from its certificate, not from the
        header."""
        caller.settimeout(CONNECT_TIMEOUT * 2)
        context = self._context(ssl.PROTOCOL_TLS_SERVER)
        connection = context.wrap_socket(caller, server_side=True, suppress_ragged_eofs=False)
        try:
            shown = connection.getpeercert(binary_form=True)
            assert shown is not None, "a certificate is required"
            identity = pki.identity(ssl.DER_cert_to_PEM_cert(shown))
            greeting = json.loads(_line(connection))
            _use_keepalive(connection)
            return connection, ExpectedTransfer(
                node=identity.node_id, name=str(greeting["name"]), number=str(greeting["number"])
            )
        except BaseException:
            connection.close()
            raise

    async def receive(self, connection: ssl.SSLSocket, receiver: VolumeReceiver) -> None:
        """Receive a volume. Raises Unavailable if the connection breaks, and Invalid with tar's error."""
        out, into = os.pipe()
        named = asyncio.Event()
        loop = asyncio.get_running_loop()

        def move() -> None:
            with connection, FileIO(into, "w") as archive:
                _receive_names(connection, receiver.gone)
                loop.call_soon_threadsafe(named.set)
                _receive(connection, archive, receiver.require_space)

        with FileIO(out) as archive:
            async with _transfer_thread(self._threads, move, connection) as transfer:
                await _unless_broken(transfer, named.wait())
                await receiver.remove()
                await _unless_broken(transfer, receiver.extract(archive))
                await transfer

    # ------------------------------------------------------------------------------ sending

    async def connect(self, to: Target, name: str, number: str) -> ssl.SSLSocket | None:
        """Connect to the node `to`, which is waiting to receive a volume or an image. Returns None if it is
        unreachable."""
        if not to.at or self._clock.monotonic() - self._last_failure.get(to.at, -RETRY_AFTER) < RETRY_AFTER:
            return None
        try:
            return await _open_in_thread(partial(self._connect, to, name, number), ssl.SSLSocket.close)
        except (OSError, ValueError) as error:
            log.info("cannot connect to %s (%s): sending %s through the managers instead", to.at, error, name)
            self._last_failure[to.at] = self._clock.monotonic()
            return None

    def _connect(self, to: Target, name: str, number: str) -> ssl.SSLSocket:
        context = self._context(ssl.PROTOCOL_TLS_CLIENT)
        with _call(*hostport.split(to.at)) as caller:
            caller.settimeout(CONNECT_TIMEOUT * 2)
            request_bbr(caller)
            connection = context.wrap_socket(caller, server_hostname=to.node)
        try:
            connection.sendall(json.dumps({"name": name, "number": number}).encode() + b"\n")
            _use_keepalive(connection)
        except BaseException:
            connection.close()
            raise
        return connection

    async def send(self, connection: ssl.SSLSocket, sender: VolumeSender, prepared: Pass) -> None:
        """Send a volume's data to another node. Raises Unavailable if the receiving node does not accept the data. The
        cause is reported on that node, not in this error."""
        out, into = os.pipe()
        complete = threading.Event()

        def move() -> None:
            with connection, BufferedReader(FileIO(out)) as archive:
                _send_names(connection, prepared.gone)
                _send(connection, archive, complete)

        with FileIO(into, "w") as archive:
            async with _transfer_thread(self._threads, move, connection) as transfer:
                await _unless_broken(transfer, sender.write(prepared, archive))
                complete.set()
                archive.close()
                await transfer

    def _context(self, side: int) -> ssl.SSLContext:
        """Return a TLS context. The certificate is read for each connection, because it may have been renewed."""
        context = ssl.SSLContext(side)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_cert_chain(self._certs / "node.pem", self._certs / "node.key")
        context.load_verify_locations(self._certs / "ca.pem")
        return context


async def _open_in_thread[T](open: Callable[[], T], close: Callable[[T], None]) -> T:
    """Call `open` in a thread and return the connection. If the caller is cancelled meanwhile, the connection is closed
    as soon as `open` returns."""
    opening = asyncio.get_running_loop().run_in_executor(None, open)
    try:
        return await asyncio.shield(opening)
    except asyncio.CancelledError:
        opening.add_done_callback(lambda done: done.exception() or close(done.result()))
        raise


@asynccontextmanager
async def _transfer_thread(
    threads: Executor, work: Callable[[], None], connection: ssl.SSLSocket
) -> AsyncGenerator[asyncio.Future[None]]:
    """Run `work` in a thread that owns and closes the connection. Leaving the block early shuts the connection down,
    which stops the thread."""
    transfer = asyncio.get_running_loop().run_in_executor(threads, _run_transfer, work)
    try:
        yield transfer
    finally:
        if not transfer.done():
            with suppress(OSError):
                # Use the plain socket's shutdown: SSLSocket's would let the thread continue without TLS.
                socket.socket.shutdown(connection, socket.SHUT_RDWR)
        transfer.add_done_callback(lambda done: done.cancelled() or done.exception())


async def _unless_broken(transfer: asyncio.Future[None], work: Awaitable[object]) -> None:
    """Await `work`, but stop early if the concurrent `transfer` fails. In that case, raises the transfer's Unavailable
    error."""
    async with run_concurrently(work) as (task,):
        await until_first(task, transfer)
        if transfer.done():
            await transfer
        await task


def _run_transfer(work: Callable[[], None]) -> None:
    try:
        work()
    except (OSError, ValueError) as error:
        raise Unavailable(f"the connection between the nodes was lost: {error}") from None


def _call(address: str, port: int) -> socket.socket:
    """Connect, retrying briefly when refused: the other node may be about to start listening."""
    end = time.monotonic() + CONNECT_TIMEOUT / 4
    while True:
        try:
            return socket.create_connection((address, port), CONNECT_TIMEOUT)
        except ConnectionRefusedError:
            if time.monotonic() > end:
                raise
            time.sleep(0.02)


def _use_keepalive(caller: socket.socket) -> None:
    """Replace the timeout with TCP keepalive, because the other end may work for a long time before it sends."""
    caller.settimeout(None)
    caller.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    caller.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 10)
    caller.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 5)
    caller.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 4)
    caller.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 30_000)


def _line(connection: ssl.SSLSocket) -> bytes:
    """Read one line and return it without the line feed."""
    found = b""
    while len(found) < _MAX_LINE:
        byte = connection.recv(1)
        if byte in (b"", b"\n"):
            return found
        found += byte
    raise ValueError(f"the other node sent a header line of {_MAX_LINE} bytes or more")


def _send_names(connection: ssl.SSLSocket, gone: Path | None) -> None:
    if gone is None:
        connection.sendall(b"0\n")
        return
    with gone.open("rb") as names:
        connection.sendall(b"%d\n" % os.fstat(names.fileno()).st_size)
        while data := names.read(_BLOCK):
            connection.sendall(data)


def _receive_names(connection: ssl.SSLSocket, gone: Path) -> None:
    left = int(_line(connection))
    with gone.open("wb") as names:
        while left:
            data = connection.recv(min(left, _BLOCK))
            if not data:
                raise ConnectionError("the list of deleted files ended early")
            names.write(data)
            left -= len(data)


def _send(connection: ssl.SSLSocket, archive: BufferedReader[FileIO], complete: threading.Event) -> None:
    """Send a tar archive from a pipe. Its end is marked only if it is `complete`, so that a part is never accepted."""
    fcntl.fcntl(archive, _SET_PIPE_SIZE, _PIPE)
    compressor = peer_pieces.compressor_for(connection)
    while data := archive.read(_PIPE if compressor.level else _BLOCK):  # larger pieces compress better
        peer_pieces.send(compressor, (TAR, data), connection)
    if complete.is_set():
        peer_pieces.finish(connection)


def _receive(connection: ssl.SSLSocket, archive: FileIO, require_space: Callable[[int], None]) -> None:
    """Copy a tar archive from `connection` into the pipe `archive`."""
    fcntl.fcntl(archive, _SET_PIPE_SIZE, _PIPE)
    while piece := peer_pieces.receive(connection):
        _, data = piece
        require_space(len(data))
        _write(archive, memoryview(data))


def _write(archive: FileIO, data: memoryview) -> None:
    while data:
        data = data[archive.write(data) or 0 :]
