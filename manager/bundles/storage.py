"""Writes uploaded bundles to the store, and deletes those that are no longer used."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from manager.auth.rbac import Access, access_of
from manager.bundles.references import check_limits, unused_bundles
from manager.bundles.shares import OverShare, check_share
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.raft.log_settings import snapshot_count
from manager.store import Compacted, Delete, Put
from manager.store.layout import in_parts
from pyswarm.api import BundleChunk, DeployRequest, UploadBundleRequest, UploadBundleResponse
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import ChunkSummary, StoredBundle, StoredChunk
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.bundles.bundle_format import DIGEST, MAX_CHUNKS, bundle_id, decode
from pyswarm.transport.rpc import Peer

log = logging.getLogger(__name__)

CAPACITY = 1200 << 20
"""The most bytes that all stacks' bundles may take. It is well below etcd's quota."""
RESERVATION = 3600.0
"""Seconds for which an uploaded bundle waits for its deploy."""
COLLECT_PERIOD = 60.0
COMPACT_AFTER = 32 << 20
"""The deleted bytes after which etcd's history is compacted. Until then they count towards its quota."""
PAD_AFTER = 64 << 20
"""The uploaded bytes after which the Raft log is padded. etcd keeps that log in memory and truncates it by the number
of entries alone, so in a quiet cluster it would hold gigabytes of old uploads."""
_CATCH_UP_ENTRIES = 5000
"""The entries that etcd keeps after a snapshot, by default."""
_MAX_PADDING = 200_000
_MAX_STACK_NAME = 255


class BundleStorage:
    """Handles uploads on the leader. `run` collects unused bundles."""

    def __init__(self, controller: Controller, seal: Callable[[bytes], bytes], clock: Clock) -> None:
        self._controller = controller
        self._seal = seal
        self._clock = clock
        self._writing = asyncio.Lock()
        """Held across store writes, so that an upload cannot rely on a chunk that is being deleted."""
        self._deleted_bytes = 0
        self._logged_bytes = 0

    async def upload(self, request: UploadBundleRequest, peer: Peer) -> UploadBundleResponse:
        def authorized(view: View) -> tuple[Access, StoredBundle]:
            access = access_of(view, peer, self._clock.now())
            access.authorize_stack(view, DeployRequest(stack=request.stack))
            return access, _record(view, request)

        _check_request(request)
        uploader, bundle = await self._controller.read_latest(authorized)
        if request.dry_run:
            return UploadBundleResponse(chunks=bundle.chunks)
        received = await asyncio.to_thread(lambda: {chunk.id: _verify(chunk) for chunk in request.chunks})
        try:
            return await self._store(request, received, uploader)
        except OverShare:
            await self.collect()
            return await self._store(request, received, uploader)

    async def _store(
        self, request: UploadBundleRequest, received: Mapping[str, ChunkSummary], uploader: Access
    ) -> UploadBundleResponse:
        async with self._writing:
            bundle = await self._controller.submit(lambda tx: _reserve(tx, request, received, uploader))
            if received:
                await self._write_chunks(bundle, request.chunks)
                bundle = _with_chunks(bundle, received)
                await self._controller.submit(lambda tx: tx.put(bundle))
        return UploadBundleResponse(chunks=bundle.chunks)

    async def _write_chunks(self, bundle: StoredBundle, chunks: Sequence[BundleChunk]) -> None:
        store = self._controller.store
        puts: list[Put] = []
        for key, data in {bundle.chunk_key(chunk.id): chunk.data for chunk in chunks}.items():
            if await store.get("chunk", key) is None:
                puts.append(Put(StoredChunk(id=key, data=self._seal(data))))
                self._logged_bytes += len(data)
        for part in in_parts(puts, size=1 << 20):  # small commits do not hold up the control loop's
            await store.commit(part, self._controller.fence)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(COLLECT_PERIOD)
            try:
                await self.collect()
                await self.release_log()
            except PyswarmError as error:
                log.warning("cannot delete unused project files: %s", error)

    async def release_log(self) -> None:
        """Make etcd drop the uploaded chunks from its Raft log, if there are enough of them."""
        if (logged := self._logged_bytes) >= PAD_AFTER:
            raft = await self._controller.read(lambda view: view.settings.raft)
            retained = snapshot_count(raft) + max(raft.slow_follower_entries, _CATCH_UP_ENTRIES)
            await self._controller.store.pad_log(min(retained, _MAX_PADDING))
            self._logged_bytes -= logged

    async def collect(self) -> None:
        """Delete the unused bundles, and the chunks that no other bundle lists."""
        if await self._controller.read(lambda view: unused_bundles(view, self._clock.now())):
            async with self._writing:
                while (bundle := await self._controller.submit(_retire_one)) is not None:
                    await self._delete(bundle)
        if self._deleted_bytes >= COMPACT_AFTER:
            self._deleted_bytes = 0
            with suppress(Compacted):
                await self._controller.store.compact(self._controller.state.revision)

    async def _delete(self, bundle: StoredBundle) -> None:
        def unshared(view: View) -> set[str]:
            others = (b for b in view.all(StoredBundle) if b.stack == bundle.stack and b.id != bundle.id)
            return {chunk.id for chunk in bundle.chunks} - {chunk.id for b in others for chunk in b.chunks}

        store = self._controller.store
        for id in sorted(await self._controller.read(unshared)):
            if isinstance(chunk := await store.get("chunk", bundle.chunk_key(id)), StoredChunk):
                await store.commit([Delete(chunk)], self._controller.fence)
                self._deleted_bytes += len(chunk.data)
        await self._controller.submit(lambda tx: tx.delete(bundle))


def _check_request(request: UploadBundleRequest) -> None:
    if not 0 < len(request.stack) <= _MAX_STACK_NAME:
        raise Invalid("a bundle needs the name of its stack")
    if len(request.manifest) > MAX_CHUNKS or not all(map(DIGEST.fullmatch, request.manifest)):
        raise Invalid(f"a bundle's manifest must list at most {MAX_CHUNKS} SHA-256 digests")
    ids = {chunk.id for chunk in request.chunks}
    if len(ids) < len(request.chunks) or not ids.issubset(request.manifest):
        raise Invalid("an uploaded chunk is repeated, or is not in the bundle's manifest")


def _verify(chunk: BundleChunk) -> ChunkSummary:
    parts = [part for part, _ in decode(chunk.id, chunk.data)]
    entries, size = sum(part.offset == 0 for part in parts), sum(part.size for part in parts)
    return ChunkSummary(id=chunk.id, entries=entries, size=size, stored=len(chunk.data))


def _record(view: View, request: UploadBundleRequest) -> StoredBundle:
    """Return the bundle's record, including the chunks that its stack has stored for any bundle."""
    id = bundle_id(request.stack, request.manifest)
    bundle = view.get(StoredBundle, id) or StoredBundle(
        id=id, stack=request.stack, chunks=tuple(ChunkSummary(id=chunk) for chunk in request.manifest)
    )
    siblings = (other for other in view.all(StoredBundle) if other.stack == request.stack)
    return _with_chunks(bundle, {c.id: c for other in siblings for c in other.chunks if c.stored})


def _with_chunks(bundle: StoredBundle, stored: Mapping[str, ChunkSummary]) -> StoredBundle:
    return replace(bundle, chunks=tuple(c if c.stored else stored.get(c.id, c) for c in bundle.chunks))


def _reserve(
    tx: Transaction, request: UploadBundleRequest, received: Mapping[str, ChunkSummary], uploader: Access
) -> StoredBundle:
    """Write the bundle's record, if the stack's limits and the shares have room for the received chunks."""
    bundle = _record(tx.view, request)
    grown = _with_chunks(bundle, received)
    check_limits(bundle.stack, grown.chunks)
    if grown != tx.view.get(StoredBundle, bundle.id):
        bundle = replace(bundle, uploader_id="" if uploader.everything else uploader.user_id)
        check_share(tx.view, _with_chunks(bundle, received), uploader, CAPACITY)
    if bundle.reserved_until < tx.now + RESERVATION - COLLECT_PERIOD:  # not rewritten for every request
        bundle = replace(bundle, reserved_until=tx.now + RESERVATION)
    tx.put(bundle)
    return bundle


def _retire_one(tx: Transaction) -> StoredBundle | None:
    """Mark an unused bundle's chunks as missing, so that nothing can start to use it, and return it."""
    bundle = next(iter(unused_bundles(tx.view, tx.now)), None)
    if bundle is not None:
        tx.put(replace(bundle, chunks=tuple(ChunkSummary(id=chunk.id) for chunk in bundle.chunks)))
    return bundle
