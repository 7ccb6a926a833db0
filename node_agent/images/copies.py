"""Export images for other nodes."""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from collections.abc import AsyncGenerator
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path

from node_agent.images.library import Library
from node_agent.images.transfer import Piece, pieces
from pyswarm.concurrency import Background
from pyswarm.errors import PyswarmError


class Copies:
    def __init__(self, library: Library) -> None:
        self._library = library
        self._making = Background()
        """Creates the copies. The last sender to stop waiting for a copy cancels its creation."""
        self._copies: dict[str, tuple[asyncio.Task[Path], list[object]]] = {}
        """By image id: the copy that is being sent, and a token for each sender."""

    async def export(self, reference: str) -> AsyncGenerator[Piece]:
        """Yield a copy of an image in pieces. Raises NotFound if the image is not on this node."""
        image = self._library.get(reference)
        async with self._copy(image.id) as directory:
            async with aclosing(pieces(directory, self._library.store.manifests(image).values())) as parts:
                async for piece in parts:
                    yield piece

    @asynccontextmanager
    async def _copy(self, image_id: str) -> AsyncGenerator[Path]:
        """Yield the image as a directory of blobs. Concurrent senders share one directory."""
        if image_id not in self._copies:
            self._copies[image_id] = (self._making.start(self._make_copy(image_id), "copy an image"), [])
        task, users = self._copies[image_id]
        me = object()
        users.append(me)
        try:
            yield await asyncio.shield(task)
        finally:
            users.remove(me)
            if not users:
                del self._copies[image_id]
                await self._drop_copy(task)

    async def _make_copy(self, image_id: str) -> Path:
        self._library.buildah.prepare()
        directory = Path(tempfile.mkdtemp(dir=self._library.buildah.tmp, prefix="copy-"))
        try:
            await self._library.buildah.run("push", "--disable-compression", image_id, f"dir:{directory}")
        except BaseException:
            shutil.rmtree(directory, ignore_errors=True)
            raise
        return directory

    async def _drop_copy(self, task: asyncio.Task[Path]) -> None:
        task.cancel()
        with suppress(PyswarmError, asyncio.CancelledError):
            await asyncio.to_thread(shutil.rmtree, await task, True)
