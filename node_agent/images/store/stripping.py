"""Creates a variant of an image without its ONBUILD triggers.

`buildah from` runs an image's triggers on the node, even for a container that is only going to be mounted. A variant
shares its image's layers, and is pruned like build cache.
"""

import hashlib
import json
from collections.abc import Sequence

from node_agent.images.store.image_store import VARIANT
from node_agent.images.store.importing import import_image
from node_agent.images.store.library import Library


def triggers(library: Library, image_id: str) -> Sequence[str]:
    """Return an image's ONBUILD instructions."""
    config = library.store.raw_config(library.get(image_id)).get("config") or {}
    return config.get("OnBuild") or ()


async def stripped(library: Library, image_id: str) -> str:
    """Return the id of a variant of the image without its ONBUILD triggers, or its own id if it has none."""
    image = library.get(image_id)
    if not triggers(library, image_id):
        return image.id
    raw = library.store.raw_config(image)
    # With one more history entry, buildah takes the variant for a child of the image.
    entry = {"created": raw.get("created"), "created_by": "unset OnBuild", "empty_layer": True}
    layers = raw["rootfs"].get("diff_ids") or ()
    history = [*(raw.get("history") or [{"created": raw.get("created")}] * len(layers)), entry]
    kept = {name: value for name, value in raw["config"].items() if name != "OnBuild"}
    data = json.dumps({**raw, "config": kept, "history": history, "parent": f"sha256:{image.id}"}).encode()
    variant = hashlib.sha256(data).hexdigest()
    if library.store.find(variant) is None:
        async with library.buildah.scratch("variant") as work:
            await import_image(library, data, library.store.layers_of(image), work)
        await library.buildah.run("tag", variant, f"{VARIANT}{variant}")
    return variant
