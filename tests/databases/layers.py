"""Writes uncompressed layers and image archives from files of this machine, without a builder."""

import hashlib
import io
import json
import os
import platform
import subprocess
import tarfile
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePosixPath

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


class Layer:
    """A layer's tar file. Entries belong to root, have no time, and get their parent directories."""

    def __init__(self, archive: tarfile.TarFile) -> None:
        self._archive = archive
        self._paths = {"/"}

    def directory(self, path: str, mode: int = 0o755, owner: int = 0) -> None:
        self._add(path, None, type=tarfile.DIRTYPE, mode=mode, uid=owner, gid=owner)

    def link(self, path: str, target: str) -> None:
        self._add(path, None, type=tarfile.SYMTYPE, linkname=target)

    def text(self, path: str, text: str, mode: int = 0o644) -> None:
        self._add(path, io.BytesIO(text.encode()), size=len(text.encode()), mode=mode)

    def copy(self, source: Path, path: str, without: Sequence[str] = ()) -> None:
        """Add a file, or a directory without the entries that match these patterns. Links are followed."""
        if source.is_dir():
            for child in sorted(source.iterdir()):
                if child.exists() and not any(child.match(pattern) for pattern in without):
                    self.copy(child, f"{path}/{child.name}", without)
            return
        mode = 0o755 if os.access(source, os.X_OK) else 0o644
        with source.open("rb") as content:
            self._add(path, content, size=source.stat().st_size, mode=mode)

    def _add(self, path: str, content, **attributes) -> None:
        if path in self._paths:
            return
        self.directory(str(PurePosixPath(path).parent))
        self._paths.add(path)
        entry = tarfile.TarInfo(path.lstrip("/"))
        for name, value in attributes.items():
            setattr(entry, name, value)
        self._archive.addfile(entry, content)


def find_libraries(programs: Iterable[Path], lister: Sequence[str | Path] = ("ldd",)) -> list[Path]:
    """Return the shared libraries that these programs load. A script or a static program has none."""
    libraries = set()
    for program in programs:
        listing = subprocess.run([*lister, program], capture_output=True, text=True, check=False).stdout
        libraries.update(os.path.normpath(word) for word in listing.split() if word.startswith("/"))
    return [Path(library) for library in sorted(libraries)]


def write_archive(path: Path, name: str, layers: Sequence[Path], settings: dict[str, object]) -> None:
    """Write an image in the format of `docker save`."""
    digests = []
    for layer in layers:
        with layer.open("rb") as content:
            digests.append("sha256:" + hashlib.file_digest(content, "sha256").hexdigest())
    config = {
        "architecture": ARCHITECTURES[platform.machine()],
        "os": "linux",
        "created": "2026-01-01T00:00:00Z",
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": digests},
        "history": [{"created": "2026-01-01T00:00:00Z", "created_by": layer.stem} for layer in layers],
    }
    manifest = {"Config": "config.json", "RepoTags": [name], "Layers": [layer.name for layer in layers]}
    with tarfile.open(path, "w") as archive:
        files = Layer(archive)
        files.text("/manifest.json", json.dumps([manifest]))
        files.text("/config.json", json.dumps(config))
        for layer in layers:
            files.copy(layer, f"/{layer.name}")
