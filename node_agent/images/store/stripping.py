"""Creates variants of an image without its ONBUILD triggers or volumes, to keep buildah from acting on them.

`buildah from` runs an image's triggers on the node, even for a container that is only going to be mounted. And buildah
1.28 discards what a build's RUN writes below a volume. A variant shares its image's layers, and is pruned like
build cache.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence

from node_agent.images.store.image_files import directory_files
from node_agent.images.store.image_store import VARIANT
from node_agent.images.store.library import Library
from node_agent.threads import in_thread


def triggers(library: Library, image_id: str) -> Sequence[str]:
    """Return an image's ONBUILD instructions."""
    config = library.store.raw_config(library.get(image_id)).get("config") or {}
    return config.get("OnBuild") or ()


async def stripped(library: Library, image_id: str, *, volumes: bool = False) -> str:
    """Return the id of a variant of the image without its ONBUILD triggers and, with `volumes`, without its volumes.
    If there is nothing to remove, return the image's own id."""
    image = library.get(image_id)
    raw = library.store.raw_config(image)
    config = raw.get("config") or {}
    unwanted = [name for name in ("OnBuild", "Volumes" if volumes else "") if config.get(name)]
    if not unwanted:
        return image.id
    # buildah's cache compares image histories. This extra history entry keeps it from confusing steps built on the
    # variant with steps built on the original image.
    entry = {"created": raw.get("created"), "created_by": f"unset {' '.join(unwanted)}", "empty_layer": True}
    layers = raw["rootfs"].get("diff_ids") or ()
    history = [*(raw.get("history") or [{"created": raw.get("created")}] * len(layers)), entry]
    kept = {name: value for name, value in config.items() if name not in unwanted}
    data = json.dumps({**raw, "config": kept, "history": history, "parent": f"sha256:{image.id}"}).encode()
    variant = hashlib.sha256(data).hexdigest()
    if library.store.find(variant) is None:
        async with library.buildah.scratch("variant") as work:
            for name, content in directory_files(data, library.store.layers_of(image)).items():
                await in_thread((work / name).write_bytes, content)
            await library.buildah.run("pull", "--policy=always", f"dir:{work}")
        await library.buildah.run("tag", variant, f"{VARIANT}{variant}")
    return variant
