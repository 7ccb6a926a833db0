"""Fetches bundles from the managers, and keeps them on the node's disk.

    chunks/ID               a compressed chunk
    manifests/ID            a bundle's chunk ids
    trees/BOOT-ID/root      the unpacked bundle, next to its `listing`

Chunks and manifests are synced to the disk. Syncing every unpacked file would be slow, so a tree is trusted only until
the machine restarts. It is then unpacked again, which needs no manager."""

import asyncio
import json
import logging
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.bundles.unpacking import unpack
from pyswarm.api import FetchBundleResponse
from pyswarm.errors import Invalid
from pyswarm.host import durable
from pyswarm.host.boot import boot_id
from pyswarm.rules.bundles import bundle_format
from pyswarm.rules.bundles.bundle_format import DIGEST, FETCH_BATCH, MAX_CHUNKS, Entry, Part

log = logging.getLogger(__name__)

Fetch = Callable[[str, Sequence[str]], Awaitable[FetchBundleResponse]]
"""Takes a bundle's id and chunk ids, as in `FetchBundleRequest`."""


@dataclass(frozen=True, slots=True)
class UnpackedBundle:
    id: str
    root: Path
    """Shared by all tasks that use the bundle, so it must not be modified."""
    entries: Sequence[Entry]
    """Every directory comes before its content."""


class BundleCache:
    def __init__(self, directory: Path, fetch: Fetch) -> None:
        self._fetch = fetch
        self._chunks = directory / "chunks"
        self._manifests = directory / "manifests"
        self._trees = directory / "trees"
        self._boot = boot_id()
        self._recent: dict[str, UnpackedBundle] = {}
        """The bundles that were requested since the last collection."""
        self._writing = asyncio.Lock()
        """Held across downloads and collections, because bundles share chunks."""

    async def get(self, task_id: str, bundle_id: str) -> UnpackedBundle:
        """Return a task's bundle. Raises Unavailable if it must be fetched and no manager is connected, and NotFound,
        Invalid or OSError."""
        if not DIGEST.fullmatch(bundle_id):
            raise Invalid(f"{bundle_id!r} is not the id of a bundle")
        if bundle_id not in self._recent:
            async with self._writing:
                tree = self._tree(bundle_id)
                if not await asyncio.to_thread(tree.exists):
                    log.debug("unpacking bundle %s for task %s", bundle_id, task_id)
                    manifest = await self._download(bundle_id)
                    await asyncio.to_thread(self._unpack, manifest, tree)
                if bundle_id not in self._recent:
                    self._recent[bundle_id] = await asyncio.to_thread(self._load, bundle_id)
        return self._recent[bundle_id]

    async def collect(self, in_use: Collection[str]) -> None:
        """Delete the bundles that are not in use and were not requested since the previous call."""
        async with self._writing:
            kept, self._recent = {*in_use, *self._recent}, {}
            await asyncio.to_thread(self._keep_only, kept)

    async def forget(self, stack: str, in_use: Collection[str]) -> None:
        """Delete a stack's bundles that are not in use, however recently they were requested."""
        async with self._writing:
            stacks = await asyncio.to_thread(self._stacks)
            if unused := {id for id, owner in stacks.items() if owner == stack and id not in in_use}:
                self._recent = {id: bundle for id, bundle in self._recent.items() if id not in unused}
                await asyncio.to_thread(self._keep_only, {*stacks, *in_use, *self._recent} - unused)

    def _stacks(self) -> dict[str, str]:
        """Return the stack of each bundle whose manifest can be read."""
        stacks: dict[str, str] = {}
        for path in self._manifests.glob("*"):
            with suppress(ValueError, TypeError):
                stacks[path.name], _ = json.loads(path.read_bytes())
        return stacks

    def _tree(self, bundle_id: str) -> Path:
        return self._trees / f"{self._boot}-{bundle_id}"

    async def _download(self, bundle_id: str) -> Sequence[str]:
        """Fetch whatever is missing of a bundle, and return its manifest."""
        manifest = await asyncio.to_thread(self._manifest, bundle_id)
        if manifest is None:
            response = await self._fetch(bundle_id, ())
            manifest = _verified(bundle_id, response.stack, response.manifest)
            data = json.dumps([response.stack, manifest]).encode()
            await asyncio.to_thread(_save, self._manifests / bundle_id, data)
        missing = await asyncio.to_thread(lambda: [id for id in manifest if not self._has_chunk(id)])
        for start in range(0, len(missing), FETCH_BATCH):
            wanted = missing[start : start + FETCH_BATCH]
            for chunk in (await self._fetch(bundle_id, wanted)).chunks:
                if chunk.id in wanted:
                    await asyncio.to_thread(_save, self._chunks / chunk.id, chunk.data)
        return manifest

    def _has_chunk(self, id: str) -> bool:
        """Return whether a chunk is stored and intact."""
        try:
            list(bundle_format.decode(id, (self._chunks / id).read_bytes()))
        except OSError, Invalid:
            return False
        return True

    def _manifest(self, bundle_id: str) -> Sequence[str] | None:
        with suppress(FileNotFoundError, ValueError, TypeError, AttributeError, Invalid):
            return _verified(bundle_id, *json.loads((self._manifests / bundle_id).read_bytes()))
        return None

    def _parts(self, manifest: Sequence[str]) -> Iterator[tuple[Part, bytes]]:
        for id in manifest:
            yield from bundle_format.decode(id, (self._chunks / id).read_bytes())

    def _unpack(self, manifest: Sequence[str], tree: Path) -> None:
        self._trees.mkdir(mode=0o700, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self._trees) as staging:
            entries = unpack(self._parts(manifest), Path(staging, "root"))
            rows = [(e.name, e.kind, e.mode, e.size, e.digest, e.target) for e in entries]
            Path(staging, "listing").write_text(json.dumps(rows))
            if not tree.exists():  # the thread of a cancelled request may have finished first
                Path(staging).rename(tree)

    def _load(self, bundle_id: str) -> UnpackedBundle:
        tree = self._tree(bundle_id)
        entries = [Entry(*row) for row in json.loads((tree / "listing").read_bytes())]
        return UnpackedBundle(bundle_id, tree / "root", entries)

    def _keep_only(self, kept: Collection[str]) -> None:
        for tree in set(self._trees.glob("*")) - set(map(self._tree, kept)):
            # Renamed first, so that a half-deleted tree is never taken for a complete one.
            shutil.rmtree(tree.rename(self._trees / f"deleted-{tree.stat().st_ino}"))
        chunks = {chunk for id in kept for chunk in self._manifest(id) or ()}
        for directory, names in ((self._manifests, kept), (self._chunks, chunks)):
            for path in directory.glob("*"):
                if path.name not in names:
                    path.unlink()


def _verified(bundle_id: str, stack: str, manifest: Sequence[str]) -> Sequence[str]:
    well_formed = len(manifest) <= MAX_CHUNKS and all(map(DIGEST.fullmatch, manifest))
    if not well_formed or bundle_format.bundle_id(stack, manifest) != bundle_id:
        raise Invalid(f"the manifest of bundle {bundle_id[:12]} is damaged")
    return manifest


def _save(path: Path, data: bytes) -> None:
    durable.make_directory(path.parent)
    durable.write(path, data)
