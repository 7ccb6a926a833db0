"""Node commands that back up images to a restic repository, and restore them.

A snapshot has the files of `node_agent.images.transfer.wire_format`. Each layer is one file, so restic stores a layer
that several images share once, and a restored image is verified like one from another node."""

from __future__ import annotations

import asyncio
import json
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.images.collection.disk_budget import DOWNLOAD, DiskBudget
from node_agent.images.store.library import Library
from node_agent.images.store.naming import stored_name
from node_agent.images.transfer.copies import Copies
from node_agent.images.transfer.pull import Pulls
from node_agent.images.transfer.wire_format import Download, read_manifests, write_manifests
from node_agent.threads import in_thread
from pyswarm.api import node_commands as ask
from pyswarm.backups import image_snapshots
from pyswarm.backups.meter import Meter
from pyswarm.backups.restic import Repository
from pyswarm.concurrency import run_concurrently
from pyswarm.images.references import parse


@dataclass(eq=False, repr=False)
class BackupCommands:
    _library: Library
    _copies: Copies
    _pulls: Pulls
    _budget: DiskBudget
    _cache: Path

    def handlers(self) -> Handlers:
        return {**on(ask.BackUpImage, self._back_up), **on(ask.RestoreImage, self._restore)}

    async def _back_up(self, request: ask.BackUpImage, exchange: Exchange) -> ask.BackedUp:
        repository = Repository(to=request.to, secret=request.secret, series=request.series)
        image_id = f"sha256:{self._library.get(request.reference).id}"
        async with self._library.buildah.scratch("backup") as work:
            async with self._budget.receiving(DOWNLOAD), aclosing(self._copies.export(image_id)) as pieces:
                manifests = await Download(work).receive(pieces, lambda _: None)
                await in_thread(write_manifests, work, manifests)
            snapshot = await image_snapshots.upload(
                repository, self._cache, work, request.reference, image_id
            )
        return {"snapshot": snapshot}

    async def _restore(self, request: ask.RestoreImage, exchange: Exchange) -> ask.Nothing:
        store, wanted = self._library.store, parse(request.reference)
        image = store.find(request.reference)  # several references can name one image
        image_id = (
            image.id
            if image
            else await self._budget.run(DOWNLOAD, partial(self._download, request, exchange))
        )
        by_id = image_id.startswith(request.reference.removeprefix("sha256:"))
        if wanted.tag and not by_id and not any(map(store.named, wanted.local_names)):
            # A registry's image may have been tagged in the cluster, with a name that no registry has.
            repositories = self._library.provenance.repositories(self._library.get(image_id))
            from_registry = wanted.repository in repositories.get(wanted.digest, ())
            await self._library.names.give(image_id, stored_name(wanted, from_registry=from_registry))
        return {}

    async def _download(self, request: ask.RestoreImage, exchange: Exchange) -> str:
        meter = Meter(phase="downloading")
        repository = Repository(to=request.to, secret=request.secret)
        async with self._library.buildah.scratch("restore") as work:
            async with run_concurrently(_report(meter, exchange)):
                await image_snapshots.download(repository, self._cache, work, request.snapshot, meter)
            return await self._pulls.restore(request.reference, work, await in_thread(read_manifests, work))


async def _report(meter: Meter, exchange: Exchange) -> None:
    while True:
        await asyncio.sleep(1)
        exchange.progress(json.dumps(meter.read()))
