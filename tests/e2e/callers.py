"""Clients that call a service at a steady rate, by any of its names or addresses, and record failures."""

import asyncio
import contextlib
import itertools
import socket
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from node_agent.network import namespaces
from tests.e2e.cluster import DEADLINE

TIMEOUT = 5.0
"""Seconds that a client waits for a connection, and for its answer."""
IN_A_ROW = 50
"""The number of consecutive answers that rules out that a third of the requests still goes to dead tasks."""
REQUEST = b"GET / HTTP/1.0\r\n\r\n"


@dataclass(frozen=True, slots=True)
class Failure:
    begun: float
    """The start time, on the monotonic clock."""
    seconds: float
    why: str


@dataclass(slots=True)
class Calls:
    """The results of one caller's requests."""

    good: list[float] = field(default_factory=list[float])
    """The start times of the requests that were answered, on the monotonic clock."""
    failures: list[Failure] = field(default_factory=list[Failure])


class Caller:
    """A thread in a network namespace that opens connections to a target at a fixed rate, with one request each. It
    also keeps some idle connections open."""

    def __init__(self, netns: Path, host: str, port: int, *, rate: float, kept: int) -> None:
        """`host` is an address, or a name that the resolver of the namespace knows."""
        self.calls = Calls()
        self.kept: Sequence[socket.socket] = ()
        self._begun: list[float] = []
        self._host, self._port, self._rate, self._held = host, port, rate, kept
        self._done = threading.Event()
        self._ready = threading.Event()
        self._thread = threading.Thread(target=namespaces.run_in, args=(netns, self._run), daemon=True)
        self._thread.start()
        assert self._ready.wait(DEADLINE), f"no response from {host}"

    def _run(self) -> None:
        self.kept = [
            socket.create_connection((self._address(), self._port), TIMEOUT) for _ in range(self._held)
        ]
        self._ready.set()
        asyncio.run(self._call())

    def _address(self) -> str:
        if self._host[0].isdigit():
            return self._host
        name = b"".join(bytes([len(part)]) + part.encode() for part in self._host.split("."))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as item:
            item.settimeout(TIMEOUT)
            item.connect(("127.0.0.11", 53))
            item.send(b"\x12\x34\x01\x00\x00\x01" + bytes(6) + name + b"\0\0\1\0\1")
            answer = item.recv(4096)
        end = 12 + len(name) + 5 + 12  # header, question, and the first answer up to its address
        if len(answer) < end + 4:
            raise ConnectionRefusedError(f"{self._host} has no address")
        return socket.inet_ntoa(answer[end : end + 4])

    async def _call(self) -> None:
        begin = time.monotonic()
        number = 0
        async with asyncio.TaskGroup() as group:
            while not self._done.is_set():
                number += 1
                await asyncio.sleep(max(0.0, begin + number / self._rate - time.monotonic()))
                group.create_task(self._once())

    async def _once(self) -> None:
        self._begun.append(begun := time.monotonic())
        try:
            async with asyncio.timeout(TIMEOUT):
                reader, writer = await asyncio.open_connection(self._address(), self._port)
                try:
                    writer.write(REQUEST)
                    if b"HTTP/1" not in await reader.read():
                        raise ConnectionError("no answer")
                finally:
                    writer.close()
            self.calls.good.append(begun)
        except (OSError, TimeoutError) as exc:
            self.calls.failures.append(Failure(begun, time.monotonic() - begun, repr(exc)))

    def is_served(self, since: float) -> bool:
        """Return whether `IN_A_ROW` consecutive requests that began after `since` have been answered."""
        good = set(self.calls.good)
        outcomes = [begun in good for begun in self._begun if begun > since]
        return any(answered and len(list(run)) >= IN_A_ROW for answered, run in itertools.groupby(outcomes))

    def stop(self) -> Calls:
        """Stop, after the requests in flight have finished."""
        self._done.set()
        self._thread.join()
        return self.calls

    def silent(self) -> int:
        """Count the idle connections that are still open but do not answer a request, and close them."""
        found = 0
        for item in self.kept:
            with item, contextlib.suppress(ConnectionError):
                item.settimeout(DEADLINE)
                try:
                    item.sendall(REQUEST)
                    item.recv(4096)
                except TimeoutError:
                    found += 1
        return found
