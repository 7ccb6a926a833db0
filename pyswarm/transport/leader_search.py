"""How a node finds the leading manager: among those that it knows of, and where one of them points; pure.

What a node knows is as old as its last session. The leader may have become a manager since, and only it tells nodes
who the managers are.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator

from pyswarm.errors import PyswarmError, Unavailable

_POINTER = re.compile(r"manager (\S+) leads: turn to it")
"""Part of the protocol: managers of every release say it in these words."""


def turn_to(address: str) -> Unavailable:
    """What a manager that does not lead answers a node; `address` is host:port of the leader's API."""
    return Unavailable(f"manager {address} leads: turn to it")


class LeaderSearch:
    """One round over the managers' addresses, each at most once until one has taken the node."""

    def __init__(self, known: Iterable[str]) -> None:
        self._waiting = deque(known)
        self._tried: set[str] = set()

    def __iter__(self) -> Iterator[str]:
        while self._waiting:
            if (address := self._waiting.popleft()) not in self._tried:
                self._tried.add(address)
                yield address

    def lost(self, leader: str, known: Iterable[str]) -> None:
        """A session with the leader has ended: go on with all others that are known now."""
        self._waiting, self._tried = deque(known), {leader}

    def refused(self, error: PyswarmError) -> None:
        """Take a manager's answer: the leader that it names comes next."""
        if pointer := _POINTER.fullmatch(str(error)):
            self._waiting.appendleft(pointer[1])
