"""Finds the leader among the managers that a node knows, following their redirects. Does no I/O.

Only the leader sends nodes the list of managers, so a node's list is as old as its last session with a leader. The
current leader may have become a manager after that, in which case the node can find it only through a redirect.
"""

from collections import deque
from collections.abc import Iterable, Iterator

from pyswarm.errors import PyswarmError, Redirect


def turn_to(address: str) -> Redirect:
    """Return the error with which a manager that is not the leader redirects a node to the leader. `address` is the
    host:port of the leader's API."""
    return Redirect(f"manager {address} leads: turn to it", address)


class LeaderSearch:
    """Yields the manager addresses that a node should try in order to find the leader. Each address is yielded at most
    once per search."""

    def __init__(self, known: Iterable[str]) -> None:
        self._waiting = deque(known)
        self._tried: set[str] = set()

    def __iter__(self) -> Iterator[str]:
        while self._waiting:
            if (address := self._waiting.popleft()) not in self._tried:
                self._tried.add(address)
                yield address

    def lost(self, leader: str, known: Iterable[str]) -> None:
        """Restart the search after the session with `leader` has ended: try all other managers in `known`."""
        self._waiting, self._tried = deque(known), {leader}

    def refused(self, error: PyswarmError) -> None:
        """Handle a manager's refusal. If it names the leader, that address is tried next."""
        if isinstance(error, Redirect):
            self._waiting.appendleft(error.leader_address)
