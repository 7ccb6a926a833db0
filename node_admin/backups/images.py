"""Saves the services' images into a backup file, and loads images from a file or a repository after a restore."""

import asyncio
import json
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace

from node_admin.backups.restore_events import Loading, LoadingEnded, OnEvent
from pyswarm.api.node_commands import LoadImages, NodeRequest, RestoreImage, SaveImages
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.images.image_sources import ImageSources, find_sources
from pyswarm.objects import Service
from pyswarm.operations.backups.events import Notice
from pyswarm.plumbing.concurrency import run_all
from pyswarm.remote import node_client
from pyswarm.remote.resuming import outlast_outages
from pyswarm.restic import image_snapshots
from pyswarm.restic.repository import Repository, is_missing
from pyswarm.rules.backups.image_rules import ImageSnapshot, images_of, service_images, snapshot_to_restore
from pyswarm.rules.volumes.backup_rules import data_location, data_secret
lazy from manager.store.backup_images import Writer
lazy from pyswarm.client import Client
lazy from pyswarm.specs import ServiceSpec

AT_ONCE = 3
"""The number of images that are downloaded concurrently."""


@dataclass(frozen=True, slots=True)
class RestoredImages:
    loaded: Sequence[str]
    lost: Mapping[str, str]
    """The images that services cannot start without, each with the cause."""


async def save(client: Client, writer: Writer, services: Sequence[Service]) -> tuple[list[str], list[str]]:
    """Add to the backup the images that the services need and that no registry supplies. Returns their names, and a
    message for each image in use that cannot be had."""
    needed = service_images(services)
    sources = await _sources(client, needed)
    in_use = {image for service in services for image in images_of(service.spec)}
    failures = [
        f"image {image} of service {needed[image].name} is not in the backup: {sources.missing[image]}"
        for image in sorted(in_use & sources.missing.keys())
    ]
    by_node: dict[str, list[str]] = {}
    for image, holders in sources.to_save.items():
        by_node.setdefault(holders[0], []).append(image)
    for node, images in by_node.items():
        async with aclosing(
            node_client.pieces(client, SaveImages(references=tuple(images)), node=node)
        ) as archive:
            async for piece in archive:
                writer.write(piece)
        writer.end()
    return list(sources.to_save), failures


async def load(client: Client, archive: Iterator[bytes]) -> Sequence[str]:
    """Load a backup's images on the manager's node. Returns their names."""
    return (await node_client.ask(client, LoadImages(), data=chunks(archive)))["loaded"]


async def fetch(
    client: Client, state: Repository, services: Sequence[Service], on_event: OnEvent
) -> RestoredImages:
    """Load the images that the restored services need onto the manager's node, from which the other nodes get them.
    `state` is the repository that the state came from. An image that cannot be restored does not stop the others."""
    cluster = await client.cluster()
    needed, no_backup = service_images(services), "it is in no backup"
    repository = Repository(to=data_location(state.to), secret="")
    try:
        repository = replace(repository, secret=data_secret(state.secret))
        snapshots = await image_snapshots.listed(repository)
    except PyswarmError as error:
        snapshots = ()
        if not is_missing(error):  # a destination of the state alone has no data repository
            no_backup = f"the backups of images cannot be read ({error})"
    chosen = {
        image: snapshot
        for image in needed
        if (snapshot := snapshot_to_restore(snapshots, image, cluster.series))
    }
    failures = await _download(client, repository, chosen, on_event)
    loaded = [image for image in chosen if image not in failures]
    settled = {*loaded, *(backup.reference for backup in cluster.image_backups if backup.in_registry)}
    others = {image: each.spec for each in services for image in sorted(images_of(each.spec) - settled)}
    missing = (await _sources(client, others)).missing
    return RestoredImages(
        loaded, {image: f"{failures.get(image, no_backup)}; {cause}" for image, cause in missing.items()}
    )


async def find_missing(client: Client, services: Sequence[Service]) -> Mapping[str, str]:
    """Return the services' images that neither a node nor a registry has, each with the cause."""
    missing = (await _sources(client, service_images(services))).missing
    return {image: f"it is not in the backup; {cause}" for image, cause in missing.items()}


async def _download(
    client: Client, repository: Repository, snapshots: Mapping[str, ImageSnapshot], on_event: OnEvent
) -> Mapping[str, str]:
    """Load several images at once, and return the cause of each failure.

    Versions with one name keep their order, because the first gets the tag. Equal images are downloaded once."""
    turns, locks = asyncio.Semaphore(AT_ONCE), defaultdict[str, asyncio.Lock](asyncio.Lock)
    failures: dict[str, str] = {}

    async def download(image: str) -> None:
        snapshot = snapshots[image]
        request = RestoreImage(
            reference=image, to=repository.to, secret=repository.secret, snapshot=snapshot.id
        )

        async def load() -> None:
            await node_client.ask(
                client, request, say=lambda line: on_event(Loading(image, json.loads(line)["done"]))
            )

        async with locks[f"name {image.partition('@')[0]}"], locks[snapshot.image_id], turns:
            on_event(Loading(image))
            try:
                await outlast_outages(client, load, lambda text: on_event(Notice(text)))
            except PyswarmError as error:
                failures[image] = f"its backup {snapshot.id[:8]} cannot be restored ({error})"
            on_event(LoadingEnded(image))

    await run_all(map(download, snapshots))
    return failures


async def _sources(client: Client, images: Mapping[str, ServiceSpec]) -> ImageSources:
    async def ask[Answer](
        node_id: str, request: NodeRequest[Answer], seconds: float
    ) -> Answer | PyswarmError:
        try:
            async with asyncio.timeout(seconds):
                return await node_client.ask(client, request, node=node_id)
        except PyswarmError as error:
            return error
        except TimeoutError:
            return Unavailable(f"the node did not respond within {seconds:.0f} s")

    return await find_sources(ask, await node_client.ready(client), images)


async def chunks(archive: Iterator[bytes]) -> AsyncIterator[bytes]:
    for piece in archive:
        yield piece
