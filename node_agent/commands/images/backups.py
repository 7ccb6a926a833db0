"""Node commands that back up images to a restic repository, and restore them.

A snapshot has the files of `node_agent.images.transfer.wire_format`. Each layer is one file, so restic stores a layer
that several images share once, and a restored image is verified like one from another node."""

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
from pyswarm.images.references import parse
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.restic import image_snapshots
from pyswarm.restic.meter import Meter
from pyswarm.restic.repository import Repository


@dataclass(eq=False, repr=False)
class BackupCommands:
    _library: Library
    _copies: Copies
    _pulls: Pulls
    _budget: DiskBudget
    _restic_cache: Path

    def handlers(self) -> Handlers:
        return {**on(ask.BackUpImage, self._back_up), **on(ask.RestoreImage, self._restore)}

    async def _back_up(self, request: ask.BackUpImage, exchange: Exchange) -> ask.BackedUp:
        repository = Repository(to=request.to, secret=request.secret, series=request.series)
        image_id = f"sha256:{self._library.get(request.reference).id}"
        async with self._library.buildah.scratch("backup") as directory:
            async with self._budget.receiving(DOWNLOAD), aclosing(self._copies.export(image_id)) as pieces:
                manifests = await Download(directory).receive(pieces, lambda _: None)
                await in_thread(write_manifests, directory, manifests)
            snapshot = await image_snapshots.upload(
                repository, self._restic_cache, directory, request.reference, image_id
            )
        return {"snapshot": snapshot}

    async def _restore(self, request: ask.RestoreImage, exchange: Exchange) -> ask.Nothing:
        # Several references can name one image, so an earlier request may have restored it.
        if image := self._library.store.find(request.reference):
            image_id = image.id
        else:
            image_id = await self._budget.run(DOWNLOAD, partial(self._download, request, exchange))
        await self._restore_tag(image_id, request.reference)
        return {}

    async def _restore_tag(self, image_id: str, text: str) -> None:
        """Give the image the tag in the reference `text`, if that has one and no image on this node uses it."""
        reference = parse(text)
        # An id also parses as a name with a tag.
        is_id = image_id.startswith(text.removeprefix("sha256:"))
        if is_id or not reference.tag:
            return
        # The tag may have moved to a newer image since the backup, and must not be taken from that one.
        if any(self._library.store.named(name) for name in reference.local_names):
            return
        # A registry's image may have been tagged in the cluster, with a name that no registry has.
        repositories_by_digest = self._library.provenance.repositories(self._library.get(image_id))
        from_registry = reference.repository in repositories_by_digest.get(reference.digest, ())
        await self._library.names.give(image_id, stored_name(reference, from_registry=from_registry))

    async def _download(self, request: ask.RestoreImage, exchange: Exchange) -> str:
        """Load the image from its snapshot into the store, and return its id."""
        meter = Meter(phase="downloading")
        repository = Repository(to=request.to, secret=request.secret)
        async with self._library.buildah.scratch("restore") as directory:
            async with run_concurrently(_report_progress(meter, exchange)):
                await image_snapshots.download(
                    repository, self._restic_cache, directory, request.snapshot, meter
                )
            return await self._pulls.restore(
                request.reference, directory, await in_thread(read_manifests, directory)
            )


async def _report_progress(meter: Meter, exchange: Exchange) -> None:
    while True:
        await asyncio.sleep(1)
        exchange.progress(json.dumps(meter.read()))
