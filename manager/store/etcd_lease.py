"""Keeps one lease alive from a separate thread.

Leadership depends on a lease of a few seconds. The manager's event loop can be blocked for longer, by loading a large
state, planning thousands of tasks or an overloaded machine. If the loop renewed the lease, each leader in turn would
stall and lose it. So a thread renews the lease and only checks that the loop is alive. If the loop does not respond for
`HUNG_AFTER` seconds, renewals stop so that another manager takes over."""

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from queue import Empty, SimpleQueue
from typing import cast

import grpc

from manager.store.etcd_pb import rpc_pb2 as pb
from pyswarm.plumbing.clock import in_step

HUNG_AFTER = 15.0
"""Seconds without a response from the event loop after which renewals stop."""

LOOP_CHECK_PERIOD = 3.0
"""Seconds between checks that the event loop is alive."""

SHORT_INTERVAL, LONG_TTL = 1.0, 30.0
"""A lease of less than `LONG_TTL` seconds is renewed at least every `SHORT_INTERVAL` seconds."""
CLOSE_STREAM_INTERVAL, MAX_INTERVAL = 5.0, 10.0
"""Two thresholds for the interval, in seconds, between renewals of an etcd lease.

If the interval is at least `CLOSE_STREAM_INTERVAL`, the gRPC stream is closed between renewals, because gRPC polls an
open stream five times a second. The interval never exceeds `MAX_INTERVAL`, because the thread that renews the lease
also checks between renewals whether the manager's event loop has hung."""

Connect = Callable[[int], grpc.Channel]
"""A function that returns a channel to an etcd endpoint. Its argument counts the attempts, so that each attempt uses
another endpoint. It is called in the renewal thread."""


def renewal_interval(ttl: float) -> float:
    """Return the seconds between two renewals of a lease. Its holder and the holder's successor both rely on this.

    Renewals are frequent, as a sign of life for a successor that cannot reach the leader. Only a lease as long as a
    single manager's, for which nobody waits, is renewed rarely to save CPU time."""
    longest_interval = SHORT_INTERVAL if ttl < LONG_TTL else MAX_INTERVAL
    return min(ttl / 3, longest_interval)


class Renewals:
    """Renews an etcd lease from a thread until `close` is called. If the lease is gone or cannot be renewed in time,
    the `lost` callback is called once and renewals stop.

    The lease's lifetime is counted from when the last successful renewal was *requested*, so it never ends later here
    than in etcd. When the lifetime is over, one last renewal is attempted, because this process may merely have
    stalled. That attempt delays the call of `lost`. The delay is safe, because etcd rejects the writes of a leader that
    has lost its lease.
    """

    def __init__(
        self,
        lease: int,
        ttl: float,
        requested_at: float,
        connect: Connect,
        method: str,
        lost: Callable[[], None],
    ) -> None:
        """Start the thread that renews the lease.

        `requested_at` is the monotonic time at which the lease was requested. If the lease is lost, the callback `lost`
        runs in the event loop.
        """
        self._lease = lease
        self._ttl = ttl
        self._expires_at = requested_at + ttl
        self._connect = connect
        self._method = method
        self._lost = lost
        self._loop = asyncio.get_running_loop()
        self._seen = time.monotonic()
        self._closed = threading.Event()
        self._attempts = 0
        self._channel: grpc.Channel | None = None
        self._stream: _Stream | None = None
        self._thread = threading.Thread(target=self._run, name="lease", daemon=True)
        self._thread.start()

    async def close(self) -> None:
        """Stop renewing the lease."""
        self._closed.set()
        await asyncio.to_thread(self._thread.join)

    # ------------------------------------------------------------------------------------- the thread

    def _run(self) -> None:
        try:
            while self._renewed():
                if time.monotonic() - self._seen > LOOP_CHECK_PERIOD:
                    self._in_loop(self._alive)
                pause = renewal_interval(self._ttl)
                if pause >= CLOSE_STREAM_INTERVAL:
                    self._close_stream()
                    pause = in_step(pause)
                self._closed.wait(pause)
        finally:
            self._disconnect()
            if not self._closed.is_set():
                self._in_loop(self._lost)

    def _alive(self) -> None:
        self._seen = time.monotonic()

    def _in_loop(self, call: Callable[[], None]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed, so there is nothing to notify
            self._loop.call_soon_threadsafe(call)

    def _renewed(self) -> bool:
        """Renew the lease, retrying while there is time. Returns False if the lease is lost."""
        while not self._closed.is_set() and time.monotonic() - self._seen < HUNG_AFTER:
            requested_at = time.monotonic()
            granted = self._send_renewal(min(self._ttl / 2, 4.0))  # a long lease allows more attempts
            if granted is not None:
                self._expires_at = requested_at + granted
                return granted > 0
            if requested_at >= self._expires_at:
                return False
            self._closed.wait(0.05)
        return False

    def _send_renewal(self, timeout: float) -> int | None:
        """Send one renewal request. Returns the seconds that etcd granted, 0 if the lease is gone, or None if there was
        no response."""
        if self._channel is None:
            self._channel = self._connect(self._attempts)
            self._attempts += 1
        if self._stream is None:
            self._stream = _Stream(self._channel, self._method)
        granted = self._stream.renew(self._lease, timeout)
        if granted is None:
            self._disconnect()
        return granted

    def _close_stream(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()

    def _disconnect(self) -> None:
        self._close_stream()
        channel, self._channel = self._channel, None
        if channel is not None:
            channel.close()


class _Stream:
    """One gRPC stream on which lease renewals are sent to etcd.

    It stays open between frequent renewals, because each new gRPC call would start two threads. A response is read only
    after a request was sent, because a blocked read makes gRPC poll ten times a second."""

    def __init__(self, channel: grpc.Channel, method: str) -> None:
        self._questions: SimpleQueue[pb.LeaseKeepAliveRequest | None] = SimpleQueue()
        self._pending: SimpleQueue[bool] = SimpleQueue()
        """A queue that tells the reader thread what to do: True for each request whose response must be read, and False
        to stop."""
        self._responses: SimpleQueue[int | None] = SimpleQueue()
        """A queue of etcd's responses: the seconds granted, or None when the stream has ended."""
        call = channel.stream_stream(
            method,
            request_serializer=pb.LeaseKeepAliveRequest.SerializeToString,
            response_deserializer=pb.LeaseKeepAliveResponse.FromString,
        )
        self._call = call(iter(self._questions.get, None), metadata=(("hasleader", "true"),))
        self._reader = threading.Thread(target=self._read, name="lease-answers", daemon=True)
        self._reader.start()

    def renew(self, lease: int, timeout: float) -> int | None:
        """Return the seconds granted, 0 if the lease is gone, or None on a timeout."""
        self._questions.put(pb.LeaseKeepAliveRequest(ID=lease))
        self._pending.put(True)
        try:
            return self._responses.get(timeout=timeout)
        except Empty:
            return None

    def close(self) -> None:
        self._questions.put(None)
        self._pending.put(False)
        self._call.cancel()
        self._reader.join()

    def _read(self) -> None:
        answers = cast("Iterator[pb.LeaseKeepAliveResponse]", self._call)
        while self._pending.get():
            try:
                self._responses.put(next(answers).TTL)
            except grpc.RpcError, StopIteration:
                self._responses.put(None)
                return
