"""Node commands that send images to other nodes, and save and load image archives."""

import asyncio
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.commands.images.scratch import temporary_directory
from node_agent.images.collection.disk_budget import DOWNLOAD, DiskBudget
from node_agent.images.store.library import Library
from node_agent.images.transfer.archive import Archives
from node_agent.images.transfer.copies import Copies
from node_agent.images.transfer.direct import DIRECT_CHUNK, DirectImages
from node_agent.images.transfer.pull import Pulls
from node_agent.images.transfer.wire_format import CHUNK
from node_agent.threads import entered
from node_agent.volumes.peer_transfer import Target
from pyswarm.api import node_commands as ask
from pyswarm.transport.compression import pack_pieces

MIN_DIRECT_SIZE = 8 * 1024 * 1024
"""Minimum size in bytes for sending an image directly to another node. Smaller images go through the manager,
whose connections are already open.
"""


@dataclass(eq=False, repr=False)
class TransferCommands:
    _library: Library
    _pulls: Pulls
    _copies: Copies
    _direct: DirectImages
    _archives: Archives
    _budget: DiskBudget
    _scratch: Path

    def handlers(self) -> Handlers:
        return {
            **on(ask.CopyImage, self._copy),
            **on(ask.SendImage, self._send),
            **on(ask.PrefetchLayers, self._prefetch),
            **on(ask.SaveImages, self._save),
            **on(ask.LoadImages, self._load),
        }

    async def _copy(self, request: ask.CopyImage, exchange: Exchange) -> ask.Nothing:
        async with aclosing(self._copies.export(request.reference, frozenset(request.have))) as copy:
            async for name, data in pack_pieces(copy) if request.compress else copy:
                await exchange.send(data, name)
        return {}

    async def _send(self, request: ask.SendImage, exchange: Exchange) -> ask.Nothing:
        if request.arriving:
            await self._pulls.arrival(request.reference)
        have = frozenset(request.have)
        large = self._copies.size(request.reference, have) >= MIN_DIRECT_SIZE
        if large and request.token and request.at:
            connection = await self._direct.connect(Target(node=request.to, at=request.at), request.token)
            if connection is not None:
                with connection:
                    exchange.progress(f"sending to {request.at}")
                    async with aclosing(self._copies.export(request.reference, have, DIRECT_CHUNK)) as copy:
                        await self._direct.send(connection, copy)
                return {}
        async with aclosing(self._copies.export(request.reference, have)) as copy:
            await exchange.send_pieces(copy)
        return {}

    async def _prefetch(self, request: ask.PrefetchLayers, exchange: Exchange) -> ask.Nothing:
        await self._pulls.prefetch(request.image)
        return {}

    async def _save(self, request: ask.SaveImages, exchange: Exchange) -> ask.Nothing:
        async with temporary_directory(self._scratch, "save-") as work:
            await self._archives.save(request.references, work / "images.tar")
            async with entered(lambda: (work / "images.tar").open("rb")) as file:
                while data := await asyncio.to_thread(file.read, CHUNK):
                    await exchange.send(data)
        return {}

    async def _load(self, request: ask.LoadImages, exchange: Exchange) -> ask.Loaded:
        async def load(archive: Path) -> ask.Loaded:
            loaded = await self._archives.load(archive, request.platforms)
            await self._library.ownership.give_to_user(loaded)
            return {"loaded": list(loaded)}

        async with temporary_directory(self._scratch, "load-") as work:
            async with self._budget.receiving(DOWNLOAD):
                await exchange.save(work / "images.tar")
            return await self._budget.run(DOWNLOAD, partial(load, work / "images.tar"))
