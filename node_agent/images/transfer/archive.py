"""Write, read and merge Docker's image archives (`docker save`, `docker load`).

Loading an image from an archive gives it a new manifest, and so a new digest. Services are pinned to the original
digest, so pyswarm also stores the image's original manifests in the archive, in a file that Docker ignores.
"""

import asyncio
import bz2
import gzip
import hashlib
import io
import json
import lzma
import shutil
import tarfile
import zlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from os.path import normpath
from pathlib import Path
from typing import Any, cast

from node_agent.images.store.image_store import MANIFEST_LIMIT, StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import proven
from node_agent.images.store.naming import matching_names
from node_agent.images.transfer import oci_layout
from node_agent.threads import in_thread
from pyswarm.errors import Invalid
from pyswarm.images.references import familiar, parse

INDEX = "manifest.json"
"""The file that lists an archive's images with their configurations, names and layers."""
ORIGINS_FILE = "pyswarm.json"
"""pyswarm's addition to an archive: for each image id, its digest in each repository and the matching manifests."""
_MAX_MANIFESTS = 100
_ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
_COMPRESSIONS = ((b"\x1f\x8b", gzip.GzipFile), (b"BZh", bz2.BZ2File), (b"\xfd7zXZ", lzma.LZMAFile))


class Archives:
    """Saves and loads the images of one store."""

    def __init__(self, library: Library) -> None:
        self._library = library
        self._buildah = library.buildah
        self._store = library.store
        self._names = library.names
        self._origins = library.origins

    async def save(self, references: Sequence[str], target: Path) -> None:
        """Write images into one archive, like `docker save`.

        The archive also gets each image's original manifests and digests, so that a service that is pinned to one of
        those digests still finds the image after `docker load`. An image that is referenced by its id has no name in
        the archive.
        """
        known: dict[str, Any] = {}
        async with self._buildah.scratch("save") as work:
            written: list[Path] = []
            for number, reference in enumerate(references):
                image = self._library.get(reference)
                written.append(work / f"{number}.tar")
                await self._buildah.run(
                    "push", image.id, f"docker-archive:{written[-1]}{_name_suffix(image, reference)}"
                )
                known[image.id] = await in_thread(self._origin_entry, image)
            archives = {path: await asyncio.to_thread(_index, path) for path in written}
            await asyncio.to_thread(oci_layout.merge, archives, target, {ORIGINS_FILE: known})

    def _origin_entry(self, image: StoredImage) -> Mapping[str, Any]:
        manifests = [*self._store.manifests(image).values(), self._library.provenance.export(image)]
        return {
            "digests": dict(self._origins.digests(image)),
            "manifests": [data.decode(errors="surrogateescape") for data in manifests],
        }

    async def load(self, source: Path, platforms: Sequence[str] = ()) -> Sequence[str]:
        """Load the images of a Docker archive, or only those for `platforms`. Returns their names, or the ids of
        unnamed ones."""
        async with self._buildah.scratch("load") as work:
            source = await asyncio.to_thread(_decompress, source, work / "images.tar")
            stored = await in_thread(self._store.layer_digests)
            source = await asyncio.to_thread(_with_placeholders, source, stored, work / "filled.tar")
            return await self._load(source, platforms)

    async def _load(self, source: Path, platforms: Sequence[str]) -> Sequence[str]:
        loaded: list[str] = []
        known = await asyncio.to_thread(_read_origins, source)
        for number, found in enumerate(await asyncio.to_thread(names, source)):
            if platforms and await asyncio.to_thread(_platform, source, number) not in platforms:
                continue
            image_id = await self._buildah.make_image(
                "pull", "--policy=always", f"docker-archive:{source}:@{number}"
            )
            for name in found:
                await self._names.give(image_id, parse(name).made_name)
            await self._record_origins(image_id, known.get(image_id))
            await self._library.provenance.record_loaded(self._library.get(image_id))
            loaded += [familiar(name) for name in found] or [f"sha256:{image_id}"]
        return loaded

    async def _record_origins(self, image_id: str, known: object) -> None:
        """Record the digests that an image had in its registries, after the image was loaded from an archive.

        `known` is the archive's data about the image. A digest is accepted only if the archive also contains a manifest
        that has this digest and refers to this image.
        """
        if not isinstance(known, dict):
            return
        found = cast("Mapping[str, Any]", known)
        texts = list(_texts(found.get("manifests")))[:_MAX_MANIFESTS]
        data = [text.encode(errors="surrogateescape") for text in texts if len(text) <= MANIFEST_LIMIT]
        manifests = {f"sha256:{hashlib.sha256(each).hexdigest()}": each for each in data}
        proofs: dict[str, bytes] = {}
        for digest in manifests:
            with suppress(Invalid):
                proofs |= proven(digest, image_id, manifests)
        await self._library.provenance.record_received(image_id, data)
        await self._store.keep(image_id, proofs)
        digests = found.get("digests")
        for repository, digest in cast(
            "Mapping[str, Any]", digests if isinstance(digests, dict) else {}
        ).items():
            if digest in proofs:
                await self._origins.note(image_id, repository, digest)


def _decompress(archive: Path, target: Path) -> Path:
    """Return the path of the uncompressed archive. If `archive` is compressed, it is first decompressed to `target`.
    Raises Invalid."""
    with archive.open("rb") as file:
        start = file.read(8)
    if start.startswith(_ZSTD_MAGIC):
        raise Invalid("cannot load an archive that is compressed with zstd: unpack it first with `zstd -dc`")
    opened = next((each for magic, each in _COMPRESSIONS if start.startswith(magic)), None)
    if opened is None:
        return archive
    try:
        with opened(archive) as packed, target.open("wb") as plain:
            shutil.copyfileobj(packed, plain)
    except (OSError, EOFError, lzma.LZMAError, zlib.error) as error:
        raise Invalid(f"cannot unpack the archive of images: {error}") from None
    return target


def _with_placeholders(archive: Path, stored: Sequence[str], target: Path) -> Path:
    """Return an archive that has a file for every layer: `archive` itself, or a copy at `target`. Raises Invalid.

    An archive may omit the layers whose digests are in `stored`. buildah requires a file for such a layer, but does not
    read it, so the copy has an empty one."""
    images, placeholders = _index(archive), dict[str, bytes]()
    with tarfile.open(archive) as source:
        members = {normpath(member.name): member for member in source}
        for image in images:
            for number, name in enumerate(_texts(image.get("Layers"))):
                if _has_file(members, name):
                    continue
                digest = _layer_digest(archive, image, number)
                if digest not in stored:
                    raise Invalid(
                        f"layer {digest or name} is neither in the archive nor on this node: load or pull the "
                        "base image first"
                    )
                image["Layers"][number] = digest
                placeholders[digest] = b""
        if not placeholders:
            return archive
        added = {**placeholders, INDEX: json.dumps(images).encode()}
        with tarfile.open(target, "w") as copy:
            for name, member in members.items():
                if name not in added and not member.issparse():
                    copy.addfile(member, source.extractfile(member) if member.isfile() else None)
            for name, data in added.items():
                member = tarfile.TarInfo(name)
                member.size = len(data)
                copy.addfile(member, io.BytesIO(data))
    return target


def _has_file(members: Mapping[str, tarfile.TarInfo], name: str) -> bool:
    """Return whether the name leads to a file. Older archives name their layers through symbolic links."""
    member = members.get(normpath(name))
    if member is not None and member.issym():
        member = members.get(normpath(Path(name).parent / member.linkname))
    return member is not None and not member.isdir()


def _layer_digest(archive: Path, image: Mapping[str, Any], number: int) -> str:
    """Return the digest that an image's configuration gives for a layer, or "" if it gives none."""
    config = cast("Mapping[str, Any]", _read(archive, str(image.get("Config"))))
    with suppress(LookupError, TypeError):
        return str(config["rootfs"]["diff_ids"][number])
    return ""


def _texts(value: object) -> Iterator[str]:
    return (
        text for text in cast("list[Any]", value if isinstance(value, list) else []) if isinstance(text, str)
    )


def _name_suffix(image: StoredImage, reference: str) -> str:
    """Return `:NAME`, where NAME is the name that the image gets in a saved archive. The caller appends it to the
    archive's path. Returns "" if `reference` is an image id, or the image was pulled by its digest alone.
    """
    with suppress(Invalid):
        wanted = parse(reference)
        tags = [name for name in wanted.local_names if wanted.tag and name in image.names]
        tags = tags or [name for name in matching_names(image, wanted) if "@" not in name]
        return f":{familiar(tags[0])}" if tags else ""
    return ""


def _read(path: Path, name: str) -> object:
    """Return the contents of a JSON file in an archive. Raises Invalid if it is missing."""
    try:
        with tarfile.open(path) as archive:
            file = archive.extractfile(name if name in archive.getnames() else f"./{name}")
            return json.loads(file.read()) if file is not None else None
    except (tarfile.TarError, KeyError, ValueError, EOFError) as error:
        reason = "it is not a complete tar file" if isinstance(error, tarfile.TarError) else error
        raise Invalid(
            f"this is not an archive of images, as `pyswarm image save` writes them: {reason}"
        ) from None


def _read_origins(path: Path) -> Mapping[str, Any]:
    """Return the contents of ORIGINS_FILE; empty for an archive that another tool wrote."""
    try:
        found = _read(path, ORIGINS_FILE)
    except Invalid:
        return {}
    return cast("Mapping[str, Any]", found) if isinstance(found, dict) else {}


def names(archive: Path) -> Sequence[Sequence[str]]:
    """Return the names of each image, in the archive's order. Raises Invalid if it is not a Docker archive."""
    return [tuple(str(name) for name in image.get("RepoTags") or ()) for image in _index(archive)]


def _platform(archive: Path, number: int) -> str:
    """Return the platform of one of the archive's images, such as `linux/arm64`."""
    found = _read(archive, str(_index(archive)[number].get("Config")))
    config = cast("Mapping[str, Any]", found if isinstance(found, dict) else {})
    return f"{config.get('os')}/{config.get('architecture')}"


def _index(path: Path) -> list[dict[str, Any]]:
    found = _read(path, INDEX)
    if not isinstance(found, list):
        raise Invalid(f"this is not an archive of images: its {INDEX} is not a list")
    return cast("list[dict[str, Any]]", found)
