"""Packs a project's files into bundles (`pyswarm.rules.bundles`), and uploads the chunks that the cluster lacks."""

import asyncio
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from deployer.builds.context_sync import DigestCache
from deployer.events import Listener, Uploading, ignore
from pyswarm.api import BundleChunk, UploadBundleRequest
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.host import listed_files
from pyswarm.rules.bundles.bundle_format import (
    BLOCK,
    Part,
    bundle_id,
    check_name,
    chunk_id,
    digest_of,
    encode,
    split,
)
from pyswarm.rules.bundles.names import exceeded_limit
from pyswarm.transport.meter import TransferMeter
lazy from pyswarm.client import Client

Source = Path | bytes | None
"""An entry on disk, which is neither followed nor searched, and whose parents are no symlinks; a file's content; or an
empty directory."""
_BATCH_BYTES = 2 << 20


@dataclass(frozen=True, slots=True)
class Bundle:
    id: str
    files: int
    """The number of entries that are not directories."""
    size: int
    sources: Mapping[str, Source] = field(repr=False)
    chunks: Mapping[str, Sequence[Part]] = field(repr=False)
    _encoded: dict[str, bytes] = field(default_factory=dict[str, bytes], repr=False, compare=False)

    def encoded(self, chunk: str) -> bytes:
        """Read and compress a chunk. The result is kept, so that files may change while images are built. Blocking."""
        if chunk not in self._encoded:
            parts = self.chunks[chunk]
            self._encoded[chunk] = encode(parts, (_read(self.sources[p.name], p) for p in parts if p.size))
        return self._encoded[chunk]


async def pack(client: Client, stack: str, trees: Mapping[str, Mapping[str, Source]]) -> Mapping[str, Bundle]:
    """Make a bundle of each project path's entries, without changing the cluster.

    Raises Invalid if a file cannot be read, or if the bundles together exceed a limit."""
    if not trees:
        return {}
    try:
        bundles = await asyncio.to_thread(_scan, stack, trees)
    except OSError as error:
        raise _unreadable(error) from error
    sizes = dict.fromkeys(bundles, 0)
    for path, bundle in bundles.items():
        stored: dict[str, int] = {}
        with suppress(PermissionDenied):  # a viewer may plan a deploy
            request = UploadBundleRequest(stack=stack, manifest=tuple(bundle.chunks), dry_run=True)
            stored = {chunk.id: chunk.stored for chunk in (await client.upload_bundle(request)).chunks}
        for id in bundle.chunks:
            sizes[path] += stored.get(id) or len(await asyncio.to_thread(bundle.encoded, id))
            _refuse_excess(exceeded_limit(0, 0, sum(sizes.values())), sizes)
    return bundles


async def upload(client: Client, stack: str, bundles: Sequence[Bundle], on_event: Listener = ignore) -> int:
    """Store the bundles in the cluster, and return the number of bytes of the chunks that had to be sent."""
    sent, meter = 0, TransferMeter(lambda amount: on_event(Uploading(amount)))
    for bundle in bundles:
        batch: tuple[BundleChunk, ...] = ()
        while True:
            request = UploadBundleRequest(stack=stack, manifest=tuple(bundle.chunks), chunks=batch)
            missing = [chunk.id for chunk in (await client.upload_bundle(request)).chunks if not chunk.stored]
            meter.update(sent)
            if not missing:
                break
            batch = await asyncio.to_thread(tuple[BundleChunk, ...], _next_batch(bundle, missing))
            sent += sum(len(chunk.data) for chunk in batch)
    return sent


def _next_batch(bundle: Bundle, missing: Sequence[str]) -> Iterator[BundleChunk]:
    size = 0
    for id in missing:
        data = bundle.encoded(id)
        yield BundleChunk(id=id, data=data)
        size += len(data)
        if size >= _BATCH_BYTES:
            return


def _scan(stack: str, trees: Mapping[str, Mapping[str, Source]]) -> dict[str, Bundle]:
    """List and hash the trees. Their number of entries and their size are checked before any file is read."""
    trees = {path: _with_parents(tree) for path, tree in trees.items()}
    counts = {path: len(tree) for path, tree in trees.items()}
    _refuse_excess(exceeded_limit(sum(counts.values()), 0), counts)
    sizes = {path: sum(map(_size, tree.values())) for path, tree in trees.items()}
    _refuse_excess(exceeded_limit(0, sum(sizes.values())), sizes)
    digests = DigestCache(f"bundles-{digest_of(stack.encode())[:32]}", _hash_blocks)
    bundles: dict[str, Bundle] = {}
    for path, tree in trees.items():
        parts = [part for name in sorted(tree) for part in _parts(name, tree[name], digests)]
        chunks = {chunk_id(chunk): chunk for chunk in split(parts)}
        files = sum(part.kind != "directory" and part.offset == 0 for part in parts)
        bundles[path] = Bundle(bundle_id(stack, tuple(chunks)), files, sizes[path], tree, chunks)
    digests.save()
    return bundles


def _with_parents(tree: Mapping[str, Source]) -> dict[str, Source]:
    complete = dict(tree)
    for name in tree:
        check_name(name)
        parent = name
        while (parent := parent.rpartition("/")[0]) and parent not in complete:
            complete[parent] = None
    return complete


def _size(source: Source) -> int:
    if not isinstance(source, Path):
        return len(source or b"")
    status = source.lstat()
    return status.st_size if stat.S_ISREG(status.st_mode) else 0


def _parts(name: str, source: Source, cache: DigestCache) -> list[Part]:
    if source is None:
        return [Part(name, "directory", 0o755)]
    if isinstance(source, bytes):
        digests = [digest_of(source[offset : offset + BLOCK]) for offset in _offsets(len(source))]
        return _file_parts(name, 0o644, len(source), digests)
    status = source.lstat()
    mode = status.st_mode & 0o777
    if stat.S_ISDIR(status.st_mode):
        return [Part(name, "directory", mode)]
    if stat.S_ISLNK(status.st_mode):
        return [Part(name, "symlink", 0o777, target=os.readlink(source))]  # noqa: PTH115 - Path normalizes it
    if not stat.S_ISREG(status.st_mode):
        raise Invalid(f"cannot ship {source}: it is not a file, a directory or a symbolic link")
    return _file_parts(name, mode, status.st_size, cache.digest(str(source), status).split())


def _offsets(size: int) -> range:
    """Return the offsets of a file's blocks. An empty file has one block."""
    return range(0, size or 1, BLOCK)


def _file_parts(name: str, mode: int, size: int, digests: Sequence[str]) -> list[Part]:
    blocks = zip(_offsets(size), digests, strict=True)
    return [Part(name, "file", mode, offset, min(BLOCK, size - offset), digest) for offset, digest in blocks]


def _hash_blocks(path: str, status: os.stat_result) -> str:
    size = status.st_size
    with listed_files.open_file(path) as file:
        return " ".join(digest_of(file.read(min(BLOCK, size - offset))) for offset in _offsets(size))


def _read(source: Source, part: Part) -> bytes:
    if not isinstance(source, Path):
        return (source or b"")[part.offset : part.offset + part.size]
    try:
        with listed_files.open_file(source) as file:
            block = os.pread(file.fileno(), part.size, part.offset)
    except OSError as error:
        raise _unreadable(error) from error
    if len(block) != part.size or digest_of(block) != part.digest:
        raise Invalid(f"{source} changed while it was being read: deploy again")
    return block


def _refuse_excess(limit: str, shares: Mapping[str, int]) -> None:
    """Raise Invalid if a limit is exceeded, naming the project path with the largest share."""
    if limit:
        path = max(shares, key=shares.__getitem__)
        raise Invalid(
            f"{path} is too large: a stack can ship at most {limit}. Put the files into an image, or "
            f"use `--bind {path}=data` for a volume without them"
        )


def _unreadable(error: OSError) -> Invalid:
    message = f"cannot read the project's file {error.filename}: {error.strerror}"
    if isinstance(error, PermissionError):
        message += (
            ". Deploy as a user who can read it, or share it with the container's group: "
            "`sudo chown $USER:GID FILE && chmod 640 FILE`"
        )
    return Invalid(message)
