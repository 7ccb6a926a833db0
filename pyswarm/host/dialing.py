"""Connects to the first of a host's addresses that answers ("Happy Eyeballs", RFC 8305). Blocking.

`socket.create_connection` waits its whole timeout for each address in turn, so an IPv6 route that loses packets makes
a server unreachable that buildah and curl reach. asyncio has this algorithm, but only for an event loop."""

from __future__ import annotations

import os
import selectors
import socket
import time
from collections import deque
from contextlib import ExitStack, suppress
from itertools import zip_longest
from typing import cast

ATTEMPT_DELAY = 0.25
"""Seconds that an address has to itself, before the next one is tried beside it."""
_Address = tuple[socket.AddressFamily, tuple[object, ...]]


def connect(host: str, port: int, timeout: float | None) -> socket.socket:
    """Return a TCP connection whose operations have this timeout. Raises OSError, for the last address that failed."""
    untried = deque(_resolve(host, port))
    deadline = None if timeout is None else time.monotonic() + timeout
    failure = OSError(f"{host} has no address")
    with ExitStack() as attempts, selectors.DefaultSelector() as pending:
        while untried or pending.get_map():
            remaining = None if deadline is None else deadline - time.monotonic()
            if remaining is not None and remaining <= 0:
                raise TimeoutError("timed out")
            try:
                if untried:
                    family, address = untried.popleft()
                    _start(attempts.enter_context(socket.socket(family)), address, pending)
                if winner := _wait(pending, ATTEMPT_DELAY if untried else remaining):
                    winner.settimeout(timeout)
                    return winner.dup()  # all attempts are closed on return
            except OSError as error:
                failure = error
    raise failure


def _resolve(host: str, port: int) -> list[_Address]:
    """Return the host's addresses, alternating between the family that the system prefers and the other."""
    entries = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    by_family: dict[socket.AddressFamily, list[_Address]] = {}
    for family, _, _, _, address in entries:
        by_family.setdefault(family, []).append((family, address))
    return [address for pair in zip_longest(*by_family.values()) for address in pair if address]


def _start(attempt: socket.socket, address: tuple[object, ...], pending: selectors.BaseSelector) -> None:
    attempt.setblocking(False)
    with suppress(BlockingIOError):
        attempt.connect(address)
    pending.register(attempt, selectors.EVENT_WRITE)


def _wait(pending: selectors.BaseSelector, seconds: float | None) -> socket.socket | None:
    """Wait for one attempt to end, and return its socket or raise its error. Returns None after `seconds`."""
    ended = pending.select(seconds)
    if not ended:
        return None
    key, _ = ended[0]
    attempt = cast("socket.socket", key.fileobj)  # only sockets are registered
    pending.unregister(attempt)
    if code := attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
        raise OSError(code, os.strerror(code))
    return attempt
