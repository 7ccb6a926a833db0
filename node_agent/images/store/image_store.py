"""Read the image store's files directly, so that a lookup costs one stat(2) and no process.

The files are those of containers-storage: `overlay-images/images.json`, `overlay-layers/layers.json`, and one file per
manifest and configuration. They are replaced atomically, so reading needs no lock."""

import asyncio
import base64
import copy
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from node_agent.images.store.lineage import Lineage
from node_agent.images.store.parsed_file import ParsedFile
from node_agent.images.store.platforms import node_architecture
from node_agent.interfaces import ImageConfig
from node_agent.threads import in_thread
from pyswarm.docker.time_parsing import parse_rfc3339
from pyswarm.errors import Conflict, Fatal, Invalid
from pyswarm.host import durable
from pyswarm.images.references import Reference, image_id, parse
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.specs import Healthcheck

_PLAIN_NAME = re.compile(r"[A-Za-z0-9_.-]+\Z")
_MANIFEST = "manifest-"
MANIFEST_LIMIT = 4 * 1024 * 1024
"""The largest manifest or index in bytes, as in registries."""
VARIANT = "localhost/pyswarm-variant:"
"""The name prefix of image variants: copies of an image without its ONBUILD triggers (see
`node_agent.images.store.stripping`), and the images of `node_agent.images.store.held_layers`. These names are hidden
from users.
"""
HOLDER = "pyswarm-"
"""The name prefix of the working containers that hold an image's mount and keep the image from being removed."""
IMAGE_ID = re.compile(r"[0-9a-f]{64}")
_CACHE_NAME = re.compile(r"[0-9a-f]{64}-tmp:latest\Z")


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredImage:
    """An image's record in the store."""

    id: str
    digest: str
    digests: tuple[str, ...]
    """The digest of every manifest and index under which the image was pulled or built."""
    names: tuple[str, ...]
    created: float
    layer: str
    """The topmost layer; "" for an image without layers."""
    cache: bool
    """Whether the image is build cache, which Docker does not list."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Layer:
    """An unpacked layer in the store."""

    digest: str
    """The digest of the layer's uncompressed tar archive, which has `size` bytes."""
    size: int
    directory: Path
    tar_split: Path
    """The file with the archive's headers and padding, from which the exact archive can be rebuilt."""

    @classmethod
    def from_record(cls, root: Path, record: Mapping[str, Any]) -> Layer:
        return cls(
            digest=str(record.get("diff-digest") or ""),
            size=int(record.get("diff-size") or 0),
            directory=root / "overlay" / str(record["id"]) / "diff",
            tar_split=root / "overlay-layers" / f"{record['id']}.tar-split.gz",
        )


def unix_time(text: str) -> float:
    """Parse an RFC 3339 time; 0 if it is malformed."""
    try:
        return parse_rfc3339(text)
    except Invalid:
        return 0.0


def _record(entry: Mapping[str, Any]) -> StoredImage:
    stored = [str(name) for name in entry.get("names") or ()]
    names = tuple(name for name in stored if not name.startswith(VARIANT))
    history = tuple(str(name) for name in entry.get("names-history") or ())
    manifests = {
        key.removeprefix(_MANIFEST) for key in entry.get("big-data-names") or () if key.startswith(_MANIFEST)
    }
    digest = str(entry.get("digest") or "")
    return StoredImage(
        id=str(entry["id"]),
        digest=digest,
        digests=tuple(sorted(manifests | ({digest} if digest else set()))),
        names=names,
        created=unix_time(str(entry.get("created") or "")),
        layer=str(entry.get("layer") or ""),
        cache=not names and (bool(stored) or any(_CACHE_NAME.search(name) for name in history)),
    )


class ImageStore:
    """Read access to the image store in one root directory. Each file is parsed again only when it has changed."""

    def __init__(self, root: Path, kept: Path) -> None:
        """Open the image store in the directory `root`.

        `kept` is a separate directory for additional manifests, such as those received from other nodes (see
        `node_agent.images.transfer.wire_format`). An image can also be looked up by the digest of such a manifest. Each
        file is named after the image's id and the manifest's digest."""
        self._kept = kept
        self._root = root
        self._images_file = root / "overlay-images" / "images.json"
        self._layers_file = root / "overlay-layers" / "layers.json"
        self._layers = ParsedFile(
            self._layers_file, lambda path: {str(each["id"]): each for each in _load_list(path)}
        )
        self._stamp: tuple[int, int, int] | None = None
        self._images: Sequence[StoredImage] = ()
        self._by_name: Mapping[str, StoredImage] = {}
        self._by_digest: Mapping[str, StoredImage] = {}
        self._whole_ids: Mapping[str, StoredImage] = {}
        self._found: dict[str, StoredImage] = {}
        self._configs: dict[str, Mapping[str, Any]] = {}
        self._lineage: tuple[Sequence[StoredImage], Lineage] = (), Lineage({})
        """The list of images that was last indexed, and its index."""
        self._refreshing: asyncio.Lock | None = None
        self._layers_in_memory: Mapping[str, Mapping[str, Any]] | None = None
        """While this is set, lookups do not check whether the files have changed."""

    async def keep_in_memory(self) -> None:
        """From now on, look up images, configurations and layers in memory, as of the last `refresh`."""
        self._refreshing = asyncio.Lock()
        await self.refresh()

    async def refresh(self, *, force: bool = False) -> None:
        """Read the files again if they have changed, or with `force`. Call this after each change of the store."""
        if self._refreshing is None:
            if force:
                self._load(self.stamp())
            return
        async with self._refreshing:
            fresh = copy.copy(self)  # lookups must not see a half-read store
            await in_thread(fresh._read_all, force)
            vars(self).update(vars(fresh))

    def _read_all(self, force: bool) -> None:
        self._layers_in_memory, self._configs = None, dict(self._configs)
        with suppress(Fatal, OSError):  # lookups then read the files themselves, and raise the error
            if force:
                self._load(self.stamp())
            for image in self.images():
                with suppress(Fatal):
                    self.raw_config(image)
            self._layers_in_memory = self._layers.get()

    def _layer_records(self) -> Mapping[str, Mapping[str, Any]]:
        return self._layers.get() if self._layers_in_memory is None else self._layers_in_memory

    def stamp(self) -> tuple[int, int, int] | None:
        """Return a value that changes whenever the list of images does; None while there is no store."""
        if self._layers_in_memory is not None:
            return self._stamp
        try:
            found = self._images_file.stat()
        except FileNotFoundError:
            return None
        return (found.st_mtime_ns, found.st_ino, found.st_size)

    def images(self) -> Sequence[StoredImage]:
        """Return all images, newest first."""
        if self._layers_in_memory is None and (stamp := self.stamp()) != self._stamp:
            self._load(stamp)
        return self._images

    def _load(self, stamp: tuple[int, int, int] | None) -> None:
        entries = _load_list(self._images_file) if stamp else []
        self._images = sorted(map(_record, entries), key=lambda image: (-image.created, image.id))
        self._by_name = {name: image for image in reversed(self._images) for name in image.names}
        self._whole_ids = {f"sha256:{image.id}": image for image in self._images}
        kept = self._kept_digests()
        by_digest: dict[str, StoredImage] = {}
        for image in reversed(self._images):
            for digest in {*image.digests, *kept.get(image.id, ())}:
                # All images of a multi-platform index share its digest: prefer this node's architecture.
                if digest not in by_digest or self._is_native(image):
                    by_digest[digest] = image
        self._by_digest = by_digest
        self._found = {}
        known = {image.id for image in self._images}
        self._configs = {key: value for key, value in self._configs.items() if key in known}
        self._stamp = stamp

    def _is_native(self, image: StoredImage) -> bool:
        try:
            return self.raw_config(image).get("architecture") == node_architecture()
        except Fatal:  # one damaged image must not hide the others
            return False

    # ------------------------------------------------------------------------------ manifests

    def _kept_digests(self) -> Mapping[str, Sequence[str]]:
        """Return the digests of the manifests that the method `keep` has saved, by image id."""
        found: dict[str, list[str]] = {}
        if self._kept.is_dir():
            for path in sorted(self._kept.iterdir()):
                image, _, digest = path.name.partition("-")
                found.setdefault(image, []).append(f"sha256:{digest}")
        return found

    def manifests(self, image: StoredImage) -> Mapping[str, bytes]:
        """Return the image's original manifests and indexes, by digest."""
        directory = self._images_file.parent / image.id
        files = {digest: directory / file_name(_MANIFEST + digest) for digest in image.digests}
        for digest in self._kept_digests().get(image.id, ()):
            files[digest] = self._kept_file(image.id, digest)
        return {digest: path.read_bytes() for digest, path in sorted(files.items()) if path.is_file()}

    async def keep(self, image_id: str, manifests: Mapping[str, bytes]) -> None:
        """Save `manifests` for an image, so that the image can also be looked up by their digests. Also remove the
        saved manifests of images that no longer exist."""
        await in_thread(self._kept.mkdir, mode=0o700, exist_ok=True)
        for digest, data in manifests.items():
            await asyncio.to_thread(durable.write, self._kept_file(image_id, digest), data)
        paths = await in_thread(lambda: list(self._kept.iterdir()))
        known = {image.id for image in self.images()}
        for path in paths:
            if path.name.partition("-")[0].removeprefix(".") not in known:
                await in_thread(path.unlink, missing_ok=True)
        await unbroken(self.refresh(force=True))

    def _kept_file(self, image_id: str, digest: str) -> Path:
        return self._kept / f"{image_id}-{digest.removeprefix('sha256:')}"

    def written(self, container: str) -> Path:
        """Return the upper directory of a buildah working container."""
        files = ("containers.json", "volatile-containers.json")  # buildah 1.39 uses the second file
        entries = [each for name in files for each in _load_list(self._root / "overlay-containers" / name)]
        layer = next((str(each["layer"]) for each in entries if container in (each.get("names") or ())), "")
        if not layer:
            raise Fatal(f"image store is damaged: no working container {container}")
        return self._root / "overlay" / layer / "diff"

    def has(self, image_id: str) -> bool:
        """Return whether there is an image with this full id."""
        self.images()
        return f"sha256:{image_id}" in self._whole_ids

    def named(self, name: str) -> StoredImage | None:
        """Return the image with exactly this stored name."""
        self.images()
        return self._by_name.get(name)

    def find(self, text: str) -> StoredImage | None:
        """Return the image with this reference, digest, id or id prefix."""
        self.images()
        found = self._found  # `refresh` may replace it while a thread is here
        if text not in found:
            image = self._search(text)
            if image is None:
                return None
            found[text] = image
        return found[text]

    def _search(self, text: str) -> StoredImage | None:
        if text.startswith("sha256:") and text in self._by_digest:
            return self._by_digest[text]
        try:
            image = self._by_reference(parse(text))
        except Invalid:
            image = None
        return image or self._by_id(text)

    def _by_reference(self, reference: Reference) -> StoredImage | None:
        if reference.digest:
            return self._by_digest.get(reference.digest)
        return next((self._by_name[name] for name in reference.local_names if name in self._by_name), None)

    def _by_id(self, text: str) -> StoredImage | None:
        start = image_id(text)
        matches = [image for image in self._images if start and image.id.startswith(start)]
        if len(matches) > 1:
            raise Conflict(f"image id {text} is ambiguous: {', '.join(m.id[:19] for m in matches)}")
        return matches[0] if matches else None

    def raw_config(self, image: StoredImage) -> Mapping[str, Any]:
        """Return the image's OCI configuration as parsed JSON."""
        if image.id not in self._configs:
            if self._layers_in_memory is not None:
                raise Fatal(f"image {image.id[:12]} was removed or is damaged: it has no configuration")
            try:
                data: Any = json.loads(self.config_bytes(image))
            except (OSError, ValueError) as error:
                raise Fatal(
                    f"image store is damaged: no configuration of image {image.id[:12]} ({error})"
                ) from error
            self._configs[image.id] = cast("Mapping[str, Any]", data)
        return self._configs[image.id]

    def config_bytes(self, image: StoredImage) -> bytes:
        """Return the image's configuration exactly as it is stored. Its digest is the image's id."""
        return (self._images_file.parent / image.id / file_name(f"sha256:{image.id}")).read_bytes()

    def layers_of(self, image: StoredImage) -> Sequence[Layer]:
        """Return an image's layers, lowest first."""
        return self.layers_up_to(image.layer)

    def layers_up_to(self, layer_id: str) -> Sequence[Layer]:
        """Return a layer and those below it, lowest first."""
        records = self._layer_records()
        return [
            Layer.from_record(self._root, records[id]) for id in reversed(list(_lower(layer_id, records)))
        ]

    def find_layer(self, digest: str) -> Layer | None:
        """Return a complete layer whose uncompressed archive has this digest."""
        for record in filter(_is_complete, self._layer_records().values()):
            if record["diff-digest"] == digest:
                return Layer.from_record(self._root, record)
        return None

    def layer_digests(self) -> Sequence[str]:
        """Return the digests of the uncompressed archives of all complete layers, newest first."""
        complete = filter(_is_complete, reversed(list(self._layer_records().values())))
        return list(dict.fromkeys(str(each["diff-digest"]) for each in complete))

    def blob_digests(self) -> set[str]:
        """Return the digests that the complete layers had in their registries."""
        complete = filter(_is_complete, self._layer_records().values())
        return {str(each.get("compressed-diff-digest")) for each in complete}

    def ancestors(self, image: StoredImage) -> Sequence[StoredImage]:
        """Return the images in the store that this one was built on, nearest first."""
        found: list[StoredImage] = []
        while (parent := self.parent(image)) and parent not in found:
            found.append(image := parent)
        return found

    def parent(self, image: StoredImage) -> StoredImage | None:
        """Return the image in the store that this one was built on."""
        images, (indexed, lineage) = self.images(), self._lineage
        if indexed is not images:
            configs: dict[str, Mapping[str, Any]] = {}
            for stored in images:
                with suppress(Fatal):  # one damaged image must not hide the others
                    configs[stored.id] = self.raw_config(stored)
            self._lineage = images, (lineage := Lineage(configs))
        return self._whole_ids.get(f"sha256:{lineage.parent(self.raw_config(image))}")

    def config(self, image: StoredImage) -> ImageConfig:
        """Return the part of the configuration that the agent needs."""
        return to_image_config(image.id, image.digest or f"sha256:{image.id}", self.raw_config(image))

    def layers(self, images: Iterable[StoredImage]) -> Mapping[str, int]:
        """Return the size in bytes of each layer of these images, by layer id. A shared layer appears once, and an
        image's topmost layer comes first."""
        layers = self._layer_records()
        return {
            layer: int(layers[layer].get("diff-size") or 0)
            for image in images
            for layer in _lower(image.layer, layers)
        }


def complete_layers(root: Path) -> Sequence[str]:
    """Return the ids of the fully unpacked image layers of the store in `root`."""
    return [
        str(layer["id"])
        for layer in _load_list(root / "overlay-layers" / "layers.json")
        if _is_complete(layer)
    ]


def _is_complete(layer: Mapping[str, Any]) -> bool:
    return bool(layer.get("diff-digest")) and not (layer.get("flags") or {}).get("incomplete")


def _lower(layer: str, layers: Mapping[str, Mapping[str, Any]]) -> Iterator[str]:
    """Yield a layer and the layers below it."""
    while layer in layers:
        yield layer
        layer = str(layers[layer].get("parent") or "")


def _load_list(path: Path) -> Sequence[Mapping[str, Any]]:
    try:
        data: Any = json.loads(path.read_bytes() or b"[]")
    except FileNotFoundError:
        return []
    except ValueError as error:
        raise Fatal(
            f"image store is damaged: {path} is not JSON ({error}): restart the agent to repair it"
        ) from error
    return cast("Sequence[Mapping[str, Any]]", data or [])


def file_name(key: str) -> str:
    """Return the name of the file in which containers-storage keeps an image's manifest or configuration (a "big data"
    item) with this key.
    """
    return key if _PLAIN_NAME.match(key) else "=" + base64.b64encode(key.encode()).decode()


def to_image_config(image_id: str, digest: str, raw: Mapping[str, Any]) -> ImageConfig:
    """Convert an OCI or Docker image configuration."""
    config = cast("Mapping[str, Any]", raw.get("config") or {})
    return ImageConfig(
        id=image_id,
        digest=digest,
        entrypoint=tuple(config.get("Entrypoint") or ()),
        cmd=tuple(config.get("Cmd") or ()),
        env=tuple(config.get("Env") or ()),
        working_dir=str(config.get("WorkingDir") or ""),
        user=str(config.get("User") or ""),
        volumes=tuple(sorted(config.get("Volumes") or ())),
        exposed_ports=tuple(sorted(config.get("ExposedPorts") or ())),
        labels=dict(config.get("Labels") or {}),
        stop_signal=str(config.get("StopSignal") or ""),
        healthcheck=_healthcheck(config.get("Healthcheck")),
        shell=tuple(config.get("Shell") or ()),
        os=str(raw.get("os") or "linux"),
        architecture=str(raw.get("architecture") or ""),
    )


def _healthcheck(raw: Mapping[str, Any] | None) -> Healthcheck | None:
    if not raw or not raw.get("Test"):
        return None

    def seconds(key: str) -> float | None:
        return int(raw[key]) / 1e9 if raw.get(key) else None

    return Healthcheck(
        test=tuple(raw["Test"]),
        interval=seconds("Interval"),
        timeout=seconds("Timeout"),
        retries=int(raw["Retries"]) if raw.get("Retries") else None,
        start_period=seconds("StartPeriod"),
        start_interval=seconds("StartInterval"),
    )
