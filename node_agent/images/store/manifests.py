"""Parses image manifests and image indexes (manifest lists), tolerating malformed ones. Does no I/O."""

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, cast

from pyswarm.errors import Invalid


class Blob(NamedTuple):
    digest: str
    size: int


def config_of(manifest: bytes) -> str:
    """Return the id of the image that a manifest describes; "" for an index and for malformed data."""
    digest = _object(_parsed(manifest).get("config")).get("digest")
    return str(digest).removeprefix("sha256:") if digest else ""


def members_of(index: bytes) -> Mapping[str, Mapping[str, Any]]:
    """Return the platform of each manifest in an index, by its digest. Empty if the data is not an index."""
    return {str(each.get("digest")): _object(each.get("platform")) for each in _objects(index, "manifests")}


def layers_in(manifest: bytes) -> Sequence[Blob]:
    """Return the layers of a manifest, lowest first."""
    layers = _objects(manifest, "layers")
    return [
        Blob(str(each.get("digest")), size) for each in layers if isinstance(size := each.get("size"), int)
    ]


def looks_published(manifest: bytes) -> bool:
    """Return whether a manifest is an index or lists compressed layers, as most in registries do. This is only a guess,
    for images without a record in `node_agent.images.store.provenance`."""
    compressed = (
        str(each.get("mediaType")).endswith(("gzip", "zstd")) for each in _objects(manifest, "layers")
    )
    return bool(members_of(manifest)) or any(compressed)


def proven(digest: str, image_id: str, manifests: Mapping[str, bytes]) -> Mapping[str, bytes]:
    """Check that `digest` refers to the image `image_id`, and return the entries of `manifests` that prove it.

    If `digest` names a manifest, the result is that manifest. If it names an index, the result is the index and the
    image's manifest in it. Raises Invalid if `manifests` contains no such proof."""
    top = manifests.get(digest)
    if top is not None and image_id:
        if config_of(top) == image_id:
            return {digest: top}
        for member in members_of(top):
            if member in manifests and config_of(manifests[member]) == image_id:
                return {digest: top, member: manifests[member]}
    raise Invalid(f"the received image is not the image {digest}: its manifests describe another one")


def _parsed(data: bytes) -> Mapping[str, Any]:
    try:
        return _object(json.loads(data))
    except ValueError:
        return {}


def _object(value: object) -> Mapping[str, Any]:
    return cast("Mapping[str, Any]", value) if isinstance(value, dict) else {}


def _objects(data: bytes, key: str) -> list[Mapping[str, Any]]:
    entries = _parsed(data).get(key)
    return [_object(each) for each in cast("list[object]", entries)] if isinstance(entries, list) else []
