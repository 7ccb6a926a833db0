"""The layout of etcd's keys, and what a commit checks and writes. Does no I/O.

<prefix>/obj/<kind>/<id>       the object (pyswarm.transport.wire); its version is etcd's mod_revision
<prefix>/obj2/<kind>/<id>      the same, for kinds of object that were added later; likewise obj3 to obj6
<prefix>/data/chunk/<id>       the same, but left out when all kinds are listed or watched
<prefix>/idx/<kind>/<name>     the id of the object that has this name
<prefix>/damaged/<kind>/<id>/<version>  the id of the first manager that could not read this record
<prefix>/election/<lease>      a candidate for leader, attached to its lease; the oldest key is the leader

Newer kinds are kept apart because a leader of the previous release stops if it finds an unknown kind in its range."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from manager.store import Change, Delete, Put, StaleWrite
from pyswarm.errors import Fatal, Invalid
from pyswarm.objects import KINDS, Kind, kind_of, unique_name
from pyswarm.transport.wire import encode

MAX_OPERATIONS = 10_000
"""The maximum number of keys that one commit may compare or write (etcd's --max-txn-ops). Each object and each unique
name counts as one key, and so does the leader's election key."""
MAX_BYTES = 10 * 1024 * 1024 - 65_536
"""The largest commit request in bytes: etcd's --max-request-bytes=10485760, minus room for the envelope."""

Encoded = tuple[Kind, str, bytes]
"""An object's kind, id and protobuf bytes."""
ObjectKey = tuple[Kind, str]
_DIRECTORIES: Mapping[str, str] = {
    **dict.fromkeys(("cluster", "node", "service", "task", "network", "volume", "secret", "config"), "obj"),
    **dict.fromkeys(
        ("certificate", "issuer", "revision", "git", "imagewatch", "channel", "incident"), "obj2"
    ),
    **dict.fromkeys(("variables", "stackorder", "bundle"), "obj3"),
    **dict.fromkeys(("dnsname", "dnsaddress"), "obj4"),
    "previews": "obj5",
    **dict.fromkeys(("moment", "definition", "definitionfile"), "obj6"),
    "chunk": "data",
}
"""Every kind's directory. A released directory is closed: give a new kind the next number."""
_LAST_DIRECTORY = max(_DIRECTORIES.values())


class CommitTooLarge(Invalid):
    """The changes do not fit into one transaction: commit them in several."""


def check_operations(count: int) -> None:
    """Raise CommitTooLarge if there are too many operations."""
    if count > MAX_OPERATIONS:
        raise CommitTooLarge(
            f"a commit of {count} operations is over the limit of {MAX_OPERATIONS}: commit in smaller parts"
        )


def check_bytes(size: int) -> None:
    """Raise CommitTooLarge if the request is too large."""
    if size > MAX_BYTES:
        raise CommitTooLarge(
            f"a commit of {size} bytes is over the limit of {MAX_BYTES}: commit in smaller parts"
        )


def in_parts(
    changes: Iterable[Change], operations: int = 1000, size: int = 4 * 1024 * 1024
) -> Iterator[list[Change]]:
    """Split changes that need not be atomic into commits of at most `operations` keys and about `size` bytes."""
    part: list[Change] = []
    count = length = 0
    for change in changes:
        cost = 2 if unique_name(change.obj) else 1
        weight = len(encode(change.obj)) if isinstance(change, Put) else 0
        if part and (count + cost > operations or length + weight > size):
            yield part
            part, count, length = [], 0, 0
        part.append(change)
        count += cost
        length += weight
    if part:
        yield part


def key_of(change: Change) -> ObjectKey:
    return kind_of(change.obj), change.obj.id


def check_distinct(changes: Sequence[Change]) -> None:
    """Raise Invalid unless each object appears once and has an id without a slash."""
    seen: set[ObjectKey] = set()
    for change in changes:
        key = key_of(change)
        if key in seen:
            raise Invalid(f"{key[0]} {key[1]} appears twice in one commit")
        if not key[1] or "/" in key[1]:
            raise Invalid(f"a {key[0]} cannot be stored under the id {key[1]!r}")
        seen.add(key)


@dataclass(frozen=True, slots=True)
class NameStep:
    """The effect of a commit on one object name, such as a service's name, which must be unique within its kind.

    `before` is the id of the object that must have the name before the commit. `after` is the id of the object that has
    it afterwards. "" means that the name is free.
    """

    kind: Kind
    name: str
    before: str
    after: str


def name_steps(changes: Sequence[Change], renamed: Mapping[ObjectKey, str]) -> list[NameStep]:
    """Return, for each object name that `changes` involve, which object has that name before and after the commit.

    The names are in the order of the changes. `renamed` maps each object that is known to be renamed to its old name.
    All other objects are assumed to keep their names. Raises StaleWrite if two changes claim the same name.
    """
    before: dict[tuple[Kind, str], str] = {}
    after: dict[tuple[Kind, str], str] = {}
    for change in changes:
        kind, id = key_of(change)
        new = unique_name(change.obj) if isinstance(change, Put) else ""
        old = renamed.get((kind, id), unique_name(change.obj)) if change.obj.meta.version else ""
        if old:
            before[kind, old] = id
        if new and after.setdefault((kind, new), id) != id:
            raise name_taken(kind, new, id)
    names = dict.fromkeys([*before, *after])
    return [NameStep(*key, before.get(key, ""), after.get(key, "")) for key in names]


def has_name_conflict(changes: Sequence[Change]) -> bool:
    """Return whether two existing objects have the same name in `changes`.

    Stored names are unique, so at least one of the two objects is being renamed. To find out which, the caller must
    read their current names from the store.
    """
    seen: set[tuple[Kind, str]] = set()
    for change in changes:
        if change.obj.meta.version and (name := unique_name(change.obj)):
            if (kind_of(change.obj), name) in seen:
                return True
            seen.add((kind_of(change.obj), name))
    return False


def name_taken(kind: Kind, name: str, id: str) -> StaleWrite:
    return StaleWrite(f"a {kind} named {name!r} exists already", kind, id)


def stale(change: Change, found: int) -> StaleWrite:
    """Return the error for a change whose object is at version `found` (0 if it does not exist)."""
    kind, id = key_of(change)
    expected = change.obj.meta.version
    if not found:
        return StaleWrite(f"{kind} {id} was removed since it was read", kind, id)
    if not expected:
        return StaleWrite(f"{kind} {id} exists already", kind, id)
    verb = "removed" if isinstance(change, Delete) else "written"
    text = f"{kind} {id} cannot be {verb}: it was read at version {expected}, but has since changed to version {found}"
    return StaleWrite(text, kind, id)


def prefix_end(prefix: bytes) -> bytes:
    """Return the exclusive upper bound of the etcd key range that covers all keys starting with `prefix`. The prefix
    must not end in 0xff."""
    return prefix[:-1] + bytes((prefix[-1] + 1,))


class Keys:
    """Builds and parses the keys under one prefix."""

    def __init__(self, prefix: str) -> None:
        self._root = f"{prefix}/".encode()
        self.names = f"{prefix}/idx/".encode()
        self.election = f"{prefix}/election/".encode()

    def kind(self, kind: Kind) -> bytes:
        return self._root + f"{_DIRECTORIES[kind]}/{kind}/".encode()

    def range(self, kind: Kind | None) -> tuple[bytes, bytes]:
        """Return the start and the end of the keys of one kind's objects, or of all objects."""
        if kind is None:
            return self._root + b"obj/", prefix_end(self._root + f"{_LAST_DIRECTORY}/".encode())
        return self.kind(kind), prefix_end(self.kind(kind))

    def object(self, kind: Kind, id: str) -> bytes:
        return self.kind(kind) + id.encode()

    def name(self, kind: Kind, name: str) -> bytes:
        return self.names + f"{kind}/{name}".encode()

    def witness(self, kind: Kind, id: str, version: int) -> bytes:
        return self._root + f"damaged/{kind}/{id}/{version}".encode()

    def candidate(self, lease: int) -> bytes:
        return self.election + f"{lease:016x}".encode()

    def parse(self, key: bytes) -> ObjectKey:
        """Return the kind and id in an object's key. Raises Fatal for a key that pyswarm does not write."""
        _, _, name = key.removeprefix(self._root).partition(b"/")
        kind, _, id = name.decode(errors="replace").partition("/")
        for known in KINDS:
            if kind == known and id:
                return known, id
        raise Fatal(f"the store holds the key {key!r}, which this version of pyswarm does not know")
