"""Downloads the URLs of ADD."""

import hashlib
import posixpath
import tempfile
from dataclasses import dataclass
from pathlib import Path
from threading import Event
from urllib.parse import unquote, urlsplit

from node_agent.images.builds.remote_context import download
from pyswarm.errors import Invalid
from pyswarm.images.access import RegistryAccess


@dataclass(frozen=True, slots=True)
class Download:
    path: Path
    """The file, with the name and mode that BuildKit gives it."""
    digest: str


def fetch(
    url: str, checksum: str | None, directory: Path, access: RegistryAccess, stop: Event | None = None
) -> Download:
    """Download a file to a new place below `directory`. Raises Unavailable, or Invalid if it lacks the checksum."""
    name = posixpath.basename(unquote(urlsplit(url).path).rstrip("/"))
    if name in ("", ".", "..") or "\0" in name:
        name = "__unnamed__"
    path = Path(tempfile.mkdtemp(dir=directory), name)
    download(url, path, access, stop)
    path.chmod(0o600)
    algorithm = checksum.partition(":")[0] if checksum else "sha256"
    with path.open("rb") as file:
        digest = f"{algorithm}:{hashlib.file_digest(file, algorithm).hexdigest()}"
    if checksum and digest != checksum:
        raise Invalid(f"digest mismatch: the downloaded file has {digest}")
    return Download(path, digest)
