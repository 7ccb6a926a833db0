"""Keeps one lease alive from a separate thread.

Leadership depends on a lease of a few seconds. The manager's event loop can be blocked for longer, by loading a large
state, planning thousands of tasks or an overloaded machine. If the loop renewed the lease, each leader in turn would
stall and lose it. So a thread renews the lease and only checks that the loop is alive. If the loop does not respond for
`HUNG` seconds, renewals stop so that another manager takes over."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from queue import Empty, SimpleQueue
from typing import cast

import grpc

from manager.store.etcd_pb import rpc_pb2 as pb
from pyswarm.clock import in_step

HUNG = 15.0
"""Seconds without a response from the event loop after which renewals stop."""

ASKED = 3.0
"""Seconds between checks that the event loop is alive."""

SELDOM, LONGEST_PAUSE = 5.0, 10.0
"""Two limits on the seconds between lease renewals. If the interval is at least `SELDOM`, the gRPC stream is closed
between renewals, because gRPC polls an open stream five times a second. `LONGEST_PAUSE` is the maximum interval, so
that the event loop is checked in time."""

Connect = Callable[[int], grpc.Channel]
"""A function that returns a channel to an etcd endpoint. Its argument counts the attempts, so that each attempt uses
another endpoint. It is called in the renewal thread."""


class Renewals:
    """Renews an etcd lease from a thread until it is closed. If the lease is gone or cannot be renewed in time, that is
    reported once and renewals stop.

    The time counts from when a renewal was *requested*, so this class gives up no later than etcd does. One last
    attempt is made after that, in case this process stalled and not etcd. That is safe, because etcd rejects a deposed
    leader's writes."""

    def __init__(
        self, lease: int, ttl: float, asked: float, connect: Connect, method: str, lost: Callable[[], None]
    ) -> None:
        """`asked` is the monotonic time at which the lease was requested. `lost` is called in the event loop."""
        self._lease = lease
        self._ttl = ttl
        self._good_until = asked + ttl
        self._connect = connect
        self._method = method
        self._lost = lost
        self._loop = asyncio.get_running_loop()
        self._seen = time.monotonic()
        self._over = threading.Event()
        self._attempts = 0
        self._channel: grpc.Channel | None = None
        self._stream: _Stream | None = None
        self._thread = threading.Thread(target=self._run, name="lease", daemon=True)
        self._thread.start()

    async def close(self) -> None:
        """Stop renewing the lease."""
        self._over.set()
        await asyncio.to_thread(self._thread.join)

    # ------------------------------------------------------------------------------------- the thread

    def _run(self) -> None:
        try:
            while self._renewed():
                if time.monotonic() - self._seen > ASKED:
                    self._in_loop(self._alive)
                pause = min(self._ttl / 3, LONGEST_PAUSE)
                if pause >= SELDOM:
                    self._hang_up()
                    pause = in_step(pause)
                self._over.wait(pause)
        finally:
            self._disconnect()
            if not self._over.is_set():
                self._in_loop(self._lost)

    def _alive(self) -> None:
        self._seen = time.monotonic()

    def _in_loop(self, call: Callable[[], None]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed, so there is nothing to notify
            self._loop.call_soon_threadsafe(call)

    def _renewed(self) -> bool:
        """Renew the lease, retrying while there is time. Returns False if the lease is lost."""
        while not self._over.is_set() and time.monotonic() - self._seen < HUNG:
            asked = time.monotonic()
            granted = self._ask(self._ttl / 2)
            if granted is not None:
                self._good_until = asked + granted
                return granted > 0
            if asked >= self._good_until:
                return False
            self._over.wait(0.05)
        return False

    def _ask(self, timeout: float) -> int | None:
        """Send one renewal request. Returns the seconds that etcd granted, 0 if the lease is gone, or None if there was
        no response."""
        if self._channel is None:
            self._channel = self._connect(self._attempts)
            self._attempts += 1
        if self._stream is None:
            self._stream = _Stream(self._channel, self._method)
        granted = self._stream.ask(self._lease, timeout)
        if granted is None:
            self._disconnect()
        return granted

    def _hang_up(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()

    def _disconnect(self) -> None:
        self._hang_up()
        channel, self._channel = self._channel, None
        if channel is not None:
            channel.close()


class _Stream:
    """One keep-alive stream.

    It stays open between frequent renewals, because each new call would start two threads. Responses are read only
    after a request, because gRPC polls ten times a second while waiting."""

    def __init__(self, channel: grpc.Channel, method: str) -> None:
        self._questions: SimpleQueue[pb.LeaseKeepAliveRequest | None] = SimpleQueue()
        self._asked: SimpleQueue[bool] = SimpleQueue()
        """A queue that tells the reader thread what to do: True for each request whose response must be read, and False
        to stop."""
        self._answers: SimpleQueue[int | None] = SimpleQueue()
        """A queue of etcd's responses: the seconds granted, or None when the stream has ended."""
        call = channel.stream_stream(
            method,
            request_serializer=pb.LeaseKeepAliveRequest.SerializeToString,
            response_deserializer=pb.LeaseKeepAliveResponse.FromString,
        )
        self._call = call(iter(self._questions.get, None), metadata=(("hasleader", "true"),))
        self._reader = threading.Thread(target=self._read, name="lease-answers", daemon=True)
        self._reader.start()

    def ask(self, lease: int, timeout: float) -> int | None:
        """Return the seconds granted, 0 if the lease is gone, or None on a timeout."""
        self._questions.put(pb.LeaseKeepAliveRequest(ID=lease))
        self._asked.put(True)
        try:
            return self._answers.get(timeout=timeout)
        except Empty:
            return None

    def close(self) -> None:
        self._questions.put(None)
        self._asked.put(False)
        self._call.cancel()
        self._reader.join()

    def _read(self) -> None:
        answers = cast("Iterator[pb.LeaseKeepAliveResponse]", self._call)
        while self._asked.get():
            try:
                self._answers.put(next(answers).TTL)
            except (grpc.RpcError, StopIteration):
                self._answers.put(None)
                return
