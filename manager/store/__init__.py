"""The managers' store: objects under a key prefix in etcd (Raft).

Both the etcd store and the tests' in-memory store keep the following contract, which
`tests/integration/test_store_contract.py` checks:
- `commit` is one atomic transaction. It succeeds only if each changed object is still at the version in its
  `meta.version` (0 means "does not exist yet"), and each new unique name is free. If a `Fence` (fencing token) is
  passed, the leader's election key must also be unchanged.
- A commit's revision becomes the `meta.version` of every object that it wrote. Revisions only increase.
- Reads are linearizable: they see every commit that was acknowledged before they started.
- `watch(after)` yields every change after that revision exactly once, in order, one commit at a time (filtered by kind
  if given), even across server failures. If those revisions were compacted, it raises `Compacted`, and the caller must
  list again."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol

from pyswarm.errors import Conflict, Fatal, Outage, PyswarmError
from pyswarm.objects import Kind, Object

NOT_LEADING = "this manager is no longer the leader: try again"


@dataclass(frozen=True, slots=True)
class Put:
    """Write `obj`. Its `meta.version` must equal the stored version (0 if it is new)."""

    obj: Object


@dataclass(frozen=True, slots=True)
class Delete:
    """Delete an object. Its `meta.version` must equal the stored version."""

    obj: Object


Change = Put | Delete


@dataclass(frozen=True, slots=True)
class Event:
    """One change from a watch. `obj` is the new value, or None for a deletion."""

    kind: Kind
    id: str
    obj: Object | None


@dataclass(frozen=True, slots=True)
class Batch:
    """The events of one commit (one revision)."""

    revision: int
    events: tuple[Event, ...]


@dataclass(frozen=True, slots=True)
class Fence:
    """A fencing token that proves leadership: the leader's election key and the revision at which it was created."""

    key: str
    create_revision: int


class StaleWrite(Conflict):
    """Raised when a commit conflicts with the store: an object has changed since it was read, or a name is taken.
    `kind` and `id` identify the object, if it is known."""

    def __init__(self, message: str, kind: str = "", id: str = "") -> None:
        super().__init__(message)
        self.kind = kind
        self.id = id


class DamagedData(Fatal):
    """Raised when stored bytes are not those that were written."""


class Deposed(Outage):
    """Raised when this manager is no longer the leader: another manager was elected, or its lease expired."""


class Compacted(PyswarmError):
    """Raised when a watch starts before the oldest revision that the store retains. The caller must list the objects
    again, and watch from there."""


@dataclass(frozen=True, slots=True)
class Listing:
    objects: tuple[Object, ...]
    revision: int
    """The revision of the listing. Watch for changes after it."""


UntilGone = Callable[[str], Awaitable[bool]]
"""A function that takes the name of a candidate in the leader election, and returns once that candidate's process
appears to be gone: True if it is only silent. A false alarm is safe: at worst, a live leader loses its leadership."""


class Records(Protocol):
    """The part of a store that reads and writes single objects."""

    async def list(self, kind: Kind | None = None) -> Listing:
        """Return every object, or those of one kind, at a single revision."""
        ...

    async def get(self, kind: Kind, id: str) -> Object | None: ...

    async def commit(self, changes: Sequence[Change], fence: Fence | None = None) -> int:
        """Apply all changes atomically and return the revision. Raises StaleWrite, Deposed or Unavailable. After a
        timeout the outcome is unknown, so read again."""
        ...


class Blobs(Protocol):
    """Replicated values beside the objects. Listings, watches and backups of the objects leave them out."""

    async def list(self) -> Sequence[str]: ...

    async def read(self, keys: Sequence[str]) -> Mapping[str, bytes]:
        """Return the values of those keys that exist."""
        ...

    async def write(self, values: Mapping[str, bytes | None]) -> None:
        """Write the values atomically. None deletes a key."""
        ...


class Store(Records, Protocol):
    @property
    def history(self) -> Blobs: ...

    def watch(
        self, after: int, kind: Kind | None = None
    ) -> AbstractAsyncContextManager[AsyncIterator[Batch]]:
        """Watch the changes made after the store revision `after`. With `kind`, watch only the objects of that kind."""
        ...

    async def compact(self, revision: int) -> None:
        """Discard the history before `revision`, which frees the space of deleted objects."""
        ...

    async def pad_log(self, entries: int) -> None:
        """Append entries that change nothing to the Raft log, so that its older entries are dropped."""
        ...

    def campaign(
        self, candidate: str, ttl: float = 1.0, until_gone: UntilGone | None = None
    ) -> AbstractAsyncContextManager[Leadership]:
        """Enter the leader election as `candidate`, and wait until elected. Leaving the context manager resigns
        immediately.

        Candidates become leader in the order in which they entered. Each holds a lease, and drops out when its lease
        expires. To avoid waiting for that, this call revokes two kinds of stale lease:
        - A lease that an earlier process with the same `candidate` name left behind.
        - The lease of a candidate ahead of this one, once `until_gone` reports that its process is gone.
        """
        ...

    async def leader(self) -> str | None:
        """Return the current leader."""
        ...

    def leaders(self) -> AsyncIterator[str | None]:
        """Yield the current leader, and then each new one."""
        ...


class Leadership(Protocol):
    """A handle on this manager's leadership, from winning the election until losing it."""

    @property
    def fence(self) -> Fence: ...

    async def lost(self) -> None:
        """Wait until leadership is lost: the lease could not be renewed in time, or the election key is gone."""
        ...

    async def confirm(self) -> None:
        """Confirm that this manager was still the leader at some moment during this call.

        Only the leader writes to the store, so success proves that this manager's in-memory state was up to date at
        that moment. Raises Deposed if it is no longer the leader, or Unavailable if the store does not respond.
        """
        ...

    def one_member(self) -> bool:
        """Return whether the store had a single member when last checked."""
        ...

    async def set_lease_ttl(self, min_ttl: float) -> None:
        """Set how long the leader's lease lasts without being renewed: at least `min_ttl` seconds, and more if the
        store holds many objects. A longer lease needs fewer renewals, but delays the replacement of a failed leader.

        Waits while the store is unreachable. Raises Deposed if leadership is lost."""
        ...
