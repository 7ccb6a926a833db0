"""Keeps layers in the store before the image that needs them is there.

buildah imports only whole images. So such layers are held by a hidden image, which counts as build cache."""

import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.images.store.image_files import directory_files
from node_agent.images.store.image_store import VARIANT, Layer, StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import Blob
from node_agent.images.store.platforms import node_architecture
from node_agent.threads import in_thread
from pyswarm.errors import Fatal, Invalid
from pyswarm.plumbing.clock import rfc3339

_COMMENT = "holds layers for pyswarm"


def config_for(library: Library, layers: Sequence[Layer | Blob]) -> bytes:
    """Return the configuration of a new image that has only these layers."""
    config = {
        "os": "linux",
        "architecture": node_architecture(),
        "created": rfc3339(library.clock.now()),
        "comment": _COMMENT,
        "rootfs": {"type": "layers", "diff_ids": [layer.digest for layer in layers]},
    }
    return json.dumps(config).encode()


async def image_of(library: Library, layers: Sequence[Layer | Blob], files: Path | None = None) -> str:
    """Create an image that has only these layers, and return its id. `files` is a directory with the archives of those
    that the store lacks."""

    def fill(work: Path) -> None:
        own = directory_files(config_for(library, layers), layers)
        for name, content in own.items():
            (work / name).write_bytes(content)
        for file in files.iterdir() if files else ():
            if file.name not in own:
                (work / file.name).symlink_to(file)

    async with library.buildah.scratch("layers") as work:
        await in_thread(fill, work)
        return await library.buildah.make_image("pull", "--policy=always", f"dir:{work}")


async def hold(library: Library, layers: Sequence[Blob], files: Path) -> str:
    """Import the lowest layers of an image from a directory of archives, and return the hidden image's id."""
    image_id = await image_of(library, layers, files)
    await library.buildah.run("tag", image_id, f"{VARIANT}{image_id}")
    return image_id


def layer_images(library: Library) -> list[StoredImage]:
    """Return the images that only hold layers."""
    found: list[StoredImage] = []
    for image in library.store.images():
        with suppress(Fatal):  # a damaged image
            if image.cache and library.store.raw_config(image).get("comment") == _COMMENT:
                found.append(image)
    return found


def unfinished_images(library: Library) -> list[str]:
    """Return the ids of the images that an interrupted `hold` has left without their name, or even their files."""
    found: list[str] = []
    for image in library.store.images():
        if image.names or image.cache or library.ownership.has_owner(image.id):
            continue
        try:
            is_unfinished = library.store.raw_config(image).get("comment") == _COMMENT
        except Fatal:
            is_unfinished = True
        if is_unfinished:
            found.append(image.id)
    return found


async def release(library: Library, image: StoredImage) -> None:
    """Remove the layer images whose layers this image has."""
    layers = library.store.layers([image])
    if spent := [each.id for each in layer_images(library) if each.layer in layers]:
        with suppress(Invalid):  # another transfer has just removed them
            await library.buildah.run("rmi", *spent)
