"""Removes the temporary files, working containers and layers of interrupted builds, pulls and transfers."""

import asyncio
import json
from contextlib import suppress
from pathlib import Path

from node_agent.images.store import held_layers
from node_agent.images.store.image_store import HOLDER, complete_layers
from node_agent.images.store.library import Library
from node_agent.storage import mounts
from node_agent.volumes.store import remove_tree
from pyswarm.errors import Invalid
from pyswarm.plumbing.concurrency import within

_COMMAND_TIMEOUT = 5.0


async def remove_leftovers(library: Library) -> bool:
    """Remove the leftovers. Returns False if running work prevented some of that."""
    async with library.ownership.removing() as idle:
        if not idle:
            return False
        complete = await _remove_files(library)  # first, because buildah needs space to delete
        if await asyncio.to_thread((library.buildah.root / "overlay-layers").exists):
            await _remove_containers(library)
            for image_id in held_layers.unfinished_images(library):
                with suppress(Invalid):  # a container still uses it
                    await library.buildah.run("rmi", image_id)
            await _remove_layers(library)
        return complete


async def _remove_files(library: Library) -> bool:
    buildah = library.buildah
    paths = await asyncio.to_thread(lambda: set(buildah.tmp.glob("*")))
    # A running command, such as a push, may own some of these files.
    if paths and not await within(_COMMAND_TIMEOUT, buildah.commands.idle.wait()):
        return False
    for path in paths - buildah.scratch_directories:
        await asyncio.to_thread(_unmount_and_remove, path)
    return True


def _unmount_and_remove(path: Path) -> None:
    mounts.unmount_below(path)
    remove_tree(path)


async def _remove_containers(library: Library) -> None:
    listing = await library.buildah.run("containers", "--json")
    containers: list[dict[str, str]] = json.loads(listing or "[]") or []
    if ids := [entry["id"] for entry in containers if not entry["containername"].startswith(HOLDER)]:
        await library.buildah.run("rm", *ids)


async def _remove_layers(library: Library) -> None:
    """Remove the layers that belong to no image. buildah has no command for that, so each is given an image first."""
    store, buildah = library.store, library.buildah
    layer_ids = await asyncio.to_thread(complete_layers, buildah.root)
    used = store.layers(store.images())
    for layer_id in reversed(layer_ids):
        if layer_id in used or not (layers := store.layers_up_to(layer_id)):
            continue
        await buildah.run("rmi", await held_layers.image_of(library, layers))
