"""Saves images from the nodes into a cluster backup, and loads them on the first node of the restored cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING

from cli.commands.image import needed_by_services
from pyswarm.api.node_commands import LoadImages, ResolveImage, SaveImages
from pyswarm.errors import PyswarmError
from pyswarm.remote import node_client

if TYPE_CHECKING:
    from manager.store.backup_images import Writer
    from pyswarm.client import Client


async def save(client: Client, writer: Writer) -> Sequence[str]:
    """Add to the backup the images that services need and that are not in any registry.

    Returns their names.
    """
    where = await _built_images(client)
    for node, images in where.items():
        async with aclosing(
            node_client.pieces(client, SaveImages(references=tuple(images)), node=node)
        ) as archive:
            async for piece in archive:
                writer.write(piece)
        writer.end()
    return [image for images in where.values() for image in images]


async def _built_images(client: Client) -> dict[str, list[str]]:
    """Return the images that services need and that were built in the cluster, keyed by node id.

    Each image is listed once, under the first ready node that has it.
    """
    wanted = await needed_by_services(client)
    found: dict[str, list[str]] = {}
    for node in await node_client.ready(client):
        for image in list(wanted):
            try:
                await node_client.ask(client, ResolveImage(reference=image, built=True), node=node.id)
            except PyswarmError:
                continue
            found.setdefault(node.id, []).append(image)
            wanted.remove(image)
    return found


async def load(client: Client, archive: Iterator[bytes]) -> Sequence[str]:
    """Load a backup's images on the manager's node. Returns their names."""
    return (await node_client.ask(client, LoadImages(), data=chunks(archive)))["loaded"]


async def chunks(archive: Iterator[bytes]) -> AsyncIterator[bytes]:
    for piece in archive:
        yield piece
