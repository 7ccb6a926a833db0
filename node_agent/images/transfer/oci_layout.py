"""Merges Docker archives into one that is also an OCI image layout, as `docker save` writes since Docker 25."""

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pyswarm.images.references import familiar, parse

_MANIFEST = "application/vnd.oci.image.manifest.v1+json"
_CONFIG = "application/vnd.oci.image.config.v1+json"
_LAYER = "application/vnd.oci.image.layer.v1.tar"
_INDEX = "application/vnd.oci.image.index.v1+json"

Json = Mapping[str, Any]


def merge(archives: Mapping[Path, Sequence[Json]], target: Path, extra: Mapping[str, Json]) -> None:
    """Merge image archives written by buildah into the archive `target`, storing shared layers once.

    `archives` maps the path of each archive to the entries of its manifest.json. `extra` holds additional JSON files to
    include, by name.
    """
    with tarfile.open(target, "w") as out:
        layout = _Layout(out)
        for path, images in archives.items():
            with tarfile.open(path) as source:
                for image in images:
                    layout.add_image(source, image)
        files = {
            "manifest.json": layout.docker_entries,
            "index.json": {"schemaVersion": 2, "mediaType": _INDEX, "manifests": layout.oci_entries},
            "oci-layout": {"imageLayoutVersion": "1.0.0"},
            **extra,
        }
        for name, content in files.items():
            layout.add_file(name, json.dumps(content).encode())


class _Layout:
    """An archive that is being written."""

    def __init__(self, out: tarfile.TarFile) -> None:
        self._out = out
        self._written: set[str] = set()
        self.docker_entries: list[Json] = []
        self.oci_entries: list[Json] = []

    def add_image(self, source: tarfile.TarFile, image: Json) -> None:
        config = self._copy(source, image["Config"], _CONFIG)
        layers = [self._copy(source, name, _LAYER) for name in image.get("Layers") or ()]
        data = json.dumps(
            {"schemaVersion": 2, "mediaType": _MANIFEST, "config": config, "layers": layers}
        ).encode()
        manifest = _descriptor(_MANIFEST, hashlib.sha256(data).hexdigest(), len(data))
        self.add_file(_path(manifest), data)
        tags = [familiar(name) for name in image.get("RepoTags") or ()]
        self.docker_entries.append(
            {"Config": _path(config), "RepoTags": tags or None, "Layers": [_path(each) for each in layers]}
        )
        annotations = [
            {
                "io.containerd.image.name": f"{name.repository}:{name.tag}",
                "org.opencontainers.image.ref.name": name.tag,
            }
            for name in map(parse, tags)
        ]
        self.oci_entries += [{**manifest, "annotations": each} for each in annotations] or [manifest]

    def add_file(self, name: str, data: bytes) -> None:
        self._add(name, len(data), io.BytesIO(data))

    def _copy(self, source: tarfile.TarFile, name: str, media_type: str) -> Json:
        """Copy a blob, which buildah names after its digest, and return its descriptor."""
        member = source.getmember(name)
        descriptor = _descriptor(media_type, name.partition(".")[0], member.size)
        self._add(_path(descriptor), member.size, source.extractfile(member))
        return descriptor

    def _add(self, name: str, size: int, content: Any) -> None:  # Any: a binary file
        if name not in self._written:
            self._written.add(name)
            entry = tarfile.TarInfo(name)
            entry.size = size
            self._out.addfile(entry, content)


def _descriptor(media_type: str, digest: str, size: int) -> Json:
    return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": size}


def _path(descriptor: Json) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"
