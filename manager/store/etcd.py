"""The store on etcd: paginated reads, compare-and-set transactions, and watches that yield whole commits."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager, suppress
from typing import Protocol

from google.protobuf.message import DecodeError

from manager.store import (
    Batch,
    Change,
    Compacted,
    DamagedData,
    Deposed,
    Event,
    Fence,
    Leadership,
    Listing,
    Put,
    StaleWrite,
    UntilGone,
)
from manager.store.etcd_blobs import EtcdBlobs
from manager.store.etcd_client import COMPACT, RANGE, TXN, EtcdClient
from manager.store.etcd_election import Election
from manager.store.etcd_pb import rpc_pb2 as pb
from manager.store.layout import (
    Encoded,
    Keys,
    NameStep,
    ObjectKey,
    check_bytes,
    check_distinct,
    check_operations,
    has_name_conflict,
    key_of,
    name_steps,
    name_taken,
    stale,
)
from manager.store.quarantine import Quarantine
from pyswarm.errors import Fatal, Unavailable
from pyswarm.objects import Kind, Object, unique_name
from pyswarm.transport.rpc import TLS
from pyswarm.transport.wire import decode, encode

PREFIX = "/pyswarm"
_FIRST_PAGE = 128
_PAGE = 2000
_CHUNK_PAGE = 16
_PADDING_BATCH = 20
_PAGE_BYTES = 16 * 1024 * 1024
_ATTEMPTS = 4
"""The maximum number of attempts for a commit that etcd rejects for a recoverable reason. There are two such reasons:
the commit renames an object, whose old name must first be looked up; or the leader's election key, whose version every
commit checks, was rewritten meanwhile (see `_settle`)."""


class Seal(Protocol):
    """Encrypts values, so that etcd's files alone do not reveal them."""

    def seal(self, data: bytes) -> bytes: ...
    def open(self, sealed: bytes) -> bytes: ...


SEALED = b"\x01"
"""The first byte of an encrypted value. No protobuf message starts with it."""


class EtcdStore:
    """Implements `manager.store.Store` on etcd.

    Several stores can share one `EtcdClient`. The code that created the client must close it.

    If `seal` is given, it encrypts each object that is written; unencrypted objects can still be read. The names, ids
    and sizes of objects are not encrypted. `quarantine` takes the damaged records that reads find; without it, such a
    read fails.
    """

    def __init__(
        self,
        client: EtcdClient,
        prefix: str = PREFIX,
        seal: Seal | None = None,
        quarantine: Quarantine | None = None,
    ) -> None:
        self._client = client
        self._seal = seal
        self._quarantine = quarantine
        self._keys = Keys(prefix)
        self.history = EtcdBlobs(client, f"{prefix}/history")
        self._writes: dict[str, int] = {}
        """The number of times that each of this process's leader election keys has been written in etcd. Every commit
        is conditional on that count, so writing the key once more makes etcd reject any commit that is still in transit
        (see `_settle`)."""
        self._uncertain_terms: set[str] = set()
        """The election keys (one per leadership term) under which a commit timed out, so that it is unknown whether
        etcd applied that commit."""
        self._election = Election(client, self._keys, self._forget)

    @classmethod
    def connect(
        cls,
        endpoints: Sequence[str],
        tls: TLS | None = None,
        timeout: float = 5.0,
        seal: Seal | None = None,
        quarantine: Quarantine | None = None,
    ) -> EtcdStore:
        """Return a store with its own client. Call `close` when done."""
        return cls(EtcdClient(endpoints, tls, timeout), seal=seal, quarantine=quarantine)

    @property
    def client(self) -> EtcdClient:
        return self._client

    async def close(self) -> None:
        await self._client.close()

    # ------------------------------------------------------------------------------------------ reading

    async def list(self, kind: Kind | None = None) -> Listing:
        await self._settle()
        while True:
            try:
                return await self._list(*self._keys.range(kind), _CHUNK_PAGE if kind == "chunk" else _PAGE)
            except Compacted:
                continue  # the first page's revision was compacted while the others were read

    async def _list(self, start: bytes, end: bytes, max_page: int) -> Listing:
        objects: list[Object] = []

        async def take(page: pb.RangeResponse) -> None:
            objects.extend(await self._readable(page.kvs))

        revision = await self._read_pages(start, end, max_page, take)
        return Listing(tuple(objects), revision)

    async def encoded(self) -> tuple[int, Sequence[Encoded]]:
        """Return a revision and its readable objects except chunks, without the cost of decoding. Raises Compacted."""
        records: list[Encoded] = []

        async def take(page: pb.RangeResponse) -> None:
            for kv in page.kvs:
                with suppress(Fatal, DecodeError):  # one damaged record must not end all backups
                    kind, id = self._keys.parse(kv.key)
                    if self._seal is not None and kv.value.startswith(SEALED):
                        records.append((kind, id, self._seal.open(kv.value)))
                    elif decode(kind, kv.value).id == id:
                        records.append((kind, id, kv.value))

        return await self._read_pages(*self._keys.range(None), _PAGE, take), records

    async def _read_pages(
        self, start: bytes, end: bytes, max_page: int, take: Callable[[pb.RangeResponse], Awaitable[None]]
    ) -> int:
        """Pass each page of a range to `take`, and return the revision at which all were read."""
        request = pb.RangeRequest(key=start, range_end=end, limit=min(max_page, _FIRST_PAGE))
        while True:
            page = await self._client.call(RANGE, request, repeatable=True, attempt=self._client.timeout)
            await take(page)
            revision = request.revision or page.header.revision
            if not page.more:
                return revision
            size = page.ByteSize() // len(page.kvs) + 1
            request = pb.RangeRequest(
                key=page.kvs[-1].key + b"\0",
                range_end=end,
                revision=revision,
                limit=min(max_page, max(16, _PAGE_BYTES // size)),
            )

    async def get(self, kind: Kind, id: str) -> Object | None:
        await self._settle()
        request = pb.RangeRequest(key=self._keys.object(kind, id))
        found = await self._client.call(RANGE, request, repeatable=True)
        return next(iter(await self._readable(found.kvs)), None)

    async def _readable(self, records: Iterable[pb.KeyValue]) -> Sequence[Object]:
        objects: list[Object] = []
        for record in records:
            try:
                objects.append(self._decode(record))
            except DamagedData:
                if not (self._quarantine and await self._quarantine.take(self._client, self._keys, record)):
                    raise
        return objects

    def _decode(self, kv: pb.KeyValue) -> Object:
        kind, id = self._keys.parse(kv.key)
        if not kv.value.startswith(SEALED):
            with suppress(DecodeError):
                obj = decode(kind, kv.value, kv.mod_revision)
                if obj.id == id:  # an empty value, and some garbage, is valid protobuf
                    return obj
        elif self._seal is None:
            raise Fatal(f"the store's {kind} {id} is encrypted, and this manager has no key to decrypt it")
        else:
            with suppress(DamagedData):
                return decode(kind, self._seal.open(kv.value), kv.mod_revision)
        raise DamagedData(
            f"this manager's record of {kind} {id} is damaged: unless another manager takes over, restore a "
            "backup from `pyswarm backup --list` with `pyswarm restore --force FILE`"
        )

    def _encode(self, obj: Object) -> bytes:
        data = encode(obj)
        return data if self._seal is None else self._seal.seal(data)

    # ------------------------------------------------------------------------------------------ writing

    async def commit(self, changes: Sequence[Change], fence: Fence | None = None) -> int:
        check_distinct(changes)
        await self._settle()
        renamed: Mapping[ObjectKey, str] = (
            await self._stored_names(changes) if has_name_conflict(changes) else {}
        )
        for _ in range(_ATTEMPTS):
            steps = name_steps(changes, renamed)
            answer = await self._send(self._transaction(changes, steps, fence), fence)
            if answer.succeeded:
                return answer.header.revision
            if self._renames(answer, changes, steps, fence):
                renamed = await self._stored_names(changes)
        raise StaleWrite(
            "the write to the cluster's state kept conflicting with concurrent changes: try again"
        )

    async def _send(self, request: pb.TxnRequest, fence: Fence | None) -> pb.TxnResponse:
        try:
            return await self._client.call(TXN, request)
        except Unavailable, asyncio.CancelledError:
            if fence is not None:
                self._uncertain_terms.add(fence.key)
            raise

    async def _settle(self) -> None:
        """Make etcd reject any commit that has timed out but may still be in transit.

        A slow disk, or a follower that forwards the request, can delay a commit for seconds after its sender has timed
        out. If etcd then applied the commit, the result of the next read could be out of date.

        Each commit by the leader is conditional on the etcd version of the leader's election key. This method rewrites
        that key, which increments its version, so the delayed commits fail their condition.
        """
        for key in sorted(self._uncertain_terms):
            name = key.encode()
            exists = pb.Compare(key=name, target=pb.Compare.VERSION, result=pb.Compare.GREATER, version=0)
            touch = pb.PutRequest(key=name, ignore_value=True, ignore_lease=True)
            request = pb.TxnRequest(
                compare=[exists],
                success=[
                    pb.RequestOp(request_put=touch),
                    pb.RequestOp(request_range=pb.RangeRequest(key=name)),
                ],
            )
            answer = await self._client.call(TXN, request, repeatable=True)
            if answer.succeeded:
                writes = answer.responses[1].response_range.kvs[0].version
                self._writes[key] = max(writes, self._writes.get(key, 1))
            self._uncertain_terms.discard(key)

    def _transaction(
        self, changes: Sequence[Change], steps: Sequence[NameStep], fence: Fence | None
    ) -> pb.TxnRequest:
        """Build the etcd transaction for a commit: its conditions (etcd's compares) and its writes. If a condition
        fails, etcd's response holds the current values of the compared keys, in the order of the conditions."""
        request = pb.TxnRequest()
        if fence is not None:
            writes = self._writes.get(fence.key, 1)
            _compare_create(request, fence.key.encode(), fence.create_revision)
            request.compare.add(
                key=fence.key.encode(), target=pb.Compare.VERSION, result=pb.Compare.EQUAL, version=writes
            )
        for change in changes:
            key = self._keys.object(*key_of(change))
            _compare_object(request, key, change.obj.meta.version)
            _write(request, key, self._encode(change.obj) if isinstance(change, Put) else None)
        for step in steps:
            key = self._keys.name(step.kind, step.name)
            if step.before:
                _compare_value(request, key, step.before)
            else:
                _compare_create(request, key, 0)
            if step.before != step.after:
                _write(request, key, step.after.encode() if step.after else None)
        check_operations(max(len(request.compare), len(request.success)))
        check_bytes(request.ByteSize())
        return request

    def _renames(
        self,
        answer: pb.TxnResponse,
        changes: Sequence[Change],
        steps: Sequence[NameStep],
        fence: Fence | None,
    ) -> bool:
        """Return whether etcd rejected a transaction because it renames an object. `answer` is etcd's response.

        If so, the caller must look up the object's old name before it retries. If the result is False, the caller can
        simply retry. Raises an error if a retry cannot help: leadership was lost, an object's version has changed, or a
        name is taken.
        """
        found = iter([next(iter(r.response_range.kvs), pb.KeyValue()) for r in answer.responses])
        if fence is not None:
            key = next(found)
            if key.create_revision != fence.create_revision:
                raise Deposed("this manager is no longer the leader: the write was refused")
            self._writes[fence.key] = key.version  # `_settle` overtook this commit: send it again
        for change in changes:
            kv = next(found)
            if kv.mod_revision != change.obj.meta.version:
                raise stale(change, kv.mod_revision)
        mismatched = [step for step in steps if next(found).value.decode() != step.before]
        if any(step.before for step in mismatched):
            return True  # the rename may also free a name that appears taken
        if mismatched:
            raise name_taken(mismatched[0].kind, mismatched[0].name, mismatched[0].after)
        return False

    async def _stored_names(self, changes: Sequence[Change]) -> Mapping[ObjectKey, str]:
        """Return the names that the changed objects currently have in the store. Also checks that each object is still
        at the version that its change is based on."""
        old = [c for c in changes if c.obj.meta.version and unique_name(c.obj)]
        objects = await asyncio.gather(*(self.get(*key_of(change)) for change in old))
        names: dict[ObjectKey, str] = {}
        for change, obj in zip(old, objects, strict=True):
            if obj is None or obj.meta.version != change.obj.meta.version:
                raise stale(change, obj.meta.version if obj else 0)
            names[key_of(change)] = unique_name(obj)
        return names

    # ----------------------------------------------------------------------------------------- watching

    @asynccontextmanager
    async def watch(self, after: int, kind: Kind | None = None) -> AsyncGenerator[AsyncIterator[Batch]]:
        async with aclosing(self._batches(after, kind)) as batches:
            yield batches

    async def _batches(self, after: int, kind: Kind | None) -> AsyncGenerator[Batch]:
        async with aclosing(self._client.watch(*self._keys.range(kind), after + 1)) as revisions:
            async for revision, events in revisions:
                yield Batch(revision, tuple(map(self._event, events)))

    def _event(self, event: pb.Event) -> Event:
        kind, id = self._keys.parse(event.kv.key)
        gone = event.type == pb.Event.DELETE
        return Event(kind, id, None if gone else self._decode(event.kv))

    async def compact(self, revision: int) -> None:
        """Discard the history before `revision`."""
        await self._client.call(COMPACT, pb.CompactionRequest(revision=revision, physical=True))

    async def pad_log(self, entries: int) -> None:
        request = pb.TxnRequest()
        _write(request, self._keys.names, None)  # deletes a key that never exists
        for _ in range(0, entries, _PADDING_BATCH):
            await asyncio.gather(*(self._client.call(TXN, request) for _ in range(_PADDING_BATCH)))

    # --------------------------------------------------------------------------------------- leadership

    def campaign(
        self, candidate: str, ttl: float = 1.0, until_gone: UntilGone | None = None
    ) -> AbstractAsyncContextManager[Leadership]:
        return self._election.campaign(candidate, ttl, until_gone)

    def _forget(self, key: str) -> None:
        self._writes.pop(key, None)
        self._uncertain_terms.discard(key)

    async def leader(self) -> str | None:
        return await self._election.leader()

    def leaders(self) -> AsyncGenerator[str | None]:
        return self._election.leaders()


def _compare_object(request: pb.TxnRequest, key: bytes, version: int) -> None:
    request.compare.add(key=key, target=pb.Compare.MOD, result=pb.Compare.EQUAL, mod_revision=version)
    request.failure.add().request_range.CopyFrom(pb.RangeRequest(key=key, keys_only=True))


def _compare_value(request: pb.TxnRequest, key: bytes, value: str) -> None:
    request.compare.add(key=key, target=pb.Compare.VALUE, result=pb.Compare.EQUAL, value=value.encode())
    request.failure.add().request_range.CopyFrom(pb.RangeRequest(key=key))


def _compare_create(request: pb.TxnRequest, key: bytes, revision: int) -> None:
    request.compare.add(key=key, target=pb.Compare.CREATE, result=pb.Compare.EQUAL, create_revision=revision)
    request.failure.add().request_range.CopyFrom(pb.RangeRequest(key=key))


def _write(request: pb.TxnRequest, key: bytes, value: bytes | None) -> None:
    """Add a put, or a delete if `value` is None."""
    if value is None:
        request.success.add().request_delete_range.CopyFrom(pb.DeleteRangeRequest(key=key))
    else:
        request.success.add().request_put.CopyFrom(pb.PutRequest(key=key, value=value))
