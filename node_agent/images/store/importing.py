"""Adds an image to the store from its configuration and its layers."""

import hashlib
from collections.abc import Sequence
from pathlib import Path

from node_agent.images.store.image_files import directory_files
from node_agent.images.store.image_store import Layer
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import Blob
from node_agent.threads import in_thread


async def import_image(
    library: Library, config: bytes, layers: Sequence[Layer | Blob], directory: Path
) -> str:
    """Store an image unless it is there already, and return its id.

    `directory` is a scratch directory with the archives of the layers that the store lacks, named by digest."""
    image_id = hashlib.sha256(config).hexdigest()
    if not library.store.has(image_id):
        for name, content in directory_files(config, layers).items():
            await in_thread((directory / name).write_bytes, content)
        await library.buildah.run("pull", "--policy=always", f"dir:{directory}")
    return image_id
