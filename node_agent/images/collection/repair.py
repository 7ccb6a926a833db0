"""Removes what a power cut has damaged from the image store, so that it is fetched or built again. Blocking.

This edits containers-storage's files directly, because buildah fails on a damaged store. No buildah may be running.
Caches need no repair: they ignore images that are not in the store."""

import json
import logging
import shutil
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from node_agent.images.collection import verifying
from node_agent.images.store import syncing
from node_agent.images.store.image_store import HOLDER, Layer, file_name
from node_agent.storage import mounts
from pyswarm.errors import Invalid
from pyswarm.host import durable, json_records
from pyswarm.images.references import parse
from pyswarm.plumbing.clock import Clock

log = logging.getLogger(__name__)

_SPARE_TIME = 2.0
"""Seconds after which no optional check of a layer begins, because the node's tasks are waiting."""
_LOCK_SIZE = 64
"""The size of the token that a lock file holds once it has been used."""
_REMOVED = "pyswarm-damaged.json"
"""Lists the names, ids and digests of the images that were last removed as damaged."""

Record = Mapping[str, Any]


class _Index:
    """The records of a store's layers, images or working containers, by id."""

    def __init__(self, root: Path, kind: str) -> None:
        self.directory = root / f"overlay-{kind}"
        paths = (self.directory / f"{kind}.json", self.directory / f"volatile-{kind}.json")
        self._files = {path: _recover(path) for path in paths}
        self.records = {str(record["id"]): record for records in self._files.values() for record in records}

    def keep_only(self, ids: Collection[str]) -> None:
        for path, records in self._files.items():
            kept = [record for record in records if record["id"] in ids]
            if kept != records:
                durable.write(path, json.dumps(kept).encode())


def _read(path: Path) -> Sequence[Record] | None:
    with suppress(FileNotFoundError, ValueError):
        records = json_records.parse(path.read_bytes(), list[dict[str, Any]])
        if all(isinstance(record.get("id"), str) and record["id"].isalnum() for record in records):
            return records
    return None


def _recover(path: Path) -> Sequence[Record]:
    """Return the records of an index file. A damaged one is first replaced with its copy, or else emptied."""
    if (records := _read(path)) is not None:
        return records
    records = _read(syncing.copy_of(path)) or []
    if records or path.exists():
        log.warning("%s was damaged: recovered %d of its records", path, len(records))
        durable.write(path, json.dumps(records).encode())
    return records


def repair(root: Path, clock: Clock) -> None:
    """Check the store in `root`. While tasks have images mounted, only records are removed, and no layer's files."""
    idle = not any(target.endswith("/merged") for target in mounts.mounts_below(root.resolve()))
    layers, images, containers = (_Index(root, kind) for kind in ("layers", "images", "containers"))
    damaged = _damaged_layers(root, layers.records, clock, idle=idle)
    usable = _with_all_parents({id: layer for id, layer in layers.records.items() if id not in damaged})
    good_images = {id for id, image in images.records.items() if _is_whole(image, images.directory, usable)}
    holders = {
        id: container["layer"]
        for id, container in containers.records.items()
        if container.get("layer") in usable
        and container.get("image") in good_images
        and any(name.startswith(HOLDER) for name in container.get("names") or ())
        and _is_json_object(containers.directory / id / "userdata" / "buildah.json")
    }
    # A layer that has no archive and is not part of an image belongs to a working container.
    needed = {*holders.values(), *(images.records[id].get("layer") for id in good_images)}
    needed |= {layers.records[id].get("parent") for id in usable}
    good_layers = {id for id in usable if id in needed or layers.records[id].get("diff-digest")}
    if idle:  # this comes first, because the disk may be too full to write the indexes
        _delete_others(root / "overlay", good_layers)
        _clear_links_and_locks(root)
    lost = [
        images.records[id] for id in images.records.keys() - good_images if (images.directory / id).exists()
    ]
    for index, kept in ((containers, holders), (images, good_images), (layers, good_layers)):
        _delete_others(index.directory, kept)
        index.keep_only(kept)
    _report(root, lost)
    syncing.copy_indexes(root)


def _damaged_layers(root: Path, records: Mapping[str, Record], clock: Clock, *, idle: bool) -> set[str]:
    """Return the ids of the damaged layers.

    On an idle node, every layer without a sync marker is checked and then marked. Other layers are checked as time
    allows, newest first."""
    damaged = set[str]()
    deadline = clock.monotonic() + _SPARE_TIME
    for id, record in reversed(list(records.items())):
        directory = root / "overlay" / id
        incomplete = "incomplete" in (record.get("flags") or ())
        if incomplete or not verifying.is_mountable(directory, has_parent=bool(record.get("parent"))):
            damaged.add(id)
            continue
        unmarked = not (directory / syncing.MARKER).exists()
        required, optional = idle and unmarked, (idle or unmarked) and clock.monotonic() < deadline
        if record.get("diff-digest") and (required or optional):
            if not verifying.is_intact(Layer.from_record(root, record), read_content=required):
                damaged.add(id)
            elif required:
                syncing.sync_layer(root, id)
    return damaged


def _with_all_parents(layers: Mapping[str, Record]) -> set[str]:
    """Return the ids of the layers whose whole chain of parents is among `layers`."""
    ids = set(layers)
    while orphans := {id for id in ids if (layers[id].get("parent") or id) not in ids}:
        ids -= orphans
    return ids


def _is_whole(image: Record, directory: Path, layers: Collection[str]) -> bool:
    """Return whether an image has its layers, its configuration and its manifests."""
    keys = [key for key in image.get("big-data-names") or () if key.startswith(("manifest", "sha256:"))]
    return (not image.get("layer") or image["layer"] in layers) and (
        "manifest" in keys and all(_is_json_object(directory / image["id"] / file_name(key)) for key in keys)
    )


def _is_json_object(path: Path) -> bool:
    with suppress(FileNotFoundError, ValueError):
        return bool(json_records.parse(path.read_bytes(), dict[str, Any]))
    return False


def _delete_others(directory: Path, ids: Collection[str]) -> None:
    """Delete the entries of a directory that are named after an id other than these."""
    for path in directory.glob("[0-9a-f]" * 64 + "*"):
        if path.name[:64] in ids or mounts.mounts_below(path):
            continue
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


def _clear_links_and_locks(root: Path) -> None:
    for link in root.glob("overlay/l/*"):
        if not link.exists():
            link.unlink()
    for lock in (*root.glob("*.lock"), *root.glob("overlay-*/*.lock")):
        if lock.stat().st_size not in (0, _LOCK_SIZE):
            lock.write_bytes(b"")


def _report(root: Path, images: Iterable[Record]) -> None:
    references: list[str] = []
    for image in images:
        names: list[str] = image.get("names") or []
        log.warning("removed the damaged image %s", ", ".join(names) or image["id"][:12])
        references += (*names, f"sha256:{image['id']}", image.get("digest", ""))
    if references:
        durable.write(root / _REMOVED, json.dumps(references).encode())


def was_removed(root: Path, reference: str) -> bool:
    """Return whether `repair` has removed an image as damaged."""
    removed = set(json_records.read(root / _REMOVED, list[str]) or ())
    with suppress(Invalid):
        wanted = parse(reference)
        return not removed.isdisjoint((wanted.digest,) if wanted.digest else (reference, *wanted.local_names))
    return reference in removed
