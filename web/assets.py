"""Serve the web UI's static files. They ship with the package and contain no cluster data."""

import gzip
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from aiohttp import web

STATIC_DIR = Path(__file__).parent / "static"
TYPES: Mapping[str, str] = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
    ".webmanifest": "application/manifest+json",
}


@dataclass(frozen=True, slots=True)
class Asset:
    kind: str
    packed: bytes
    tag: str


@cache
def _asset(path: Path, changed: int) -> Asset:
    del changed
    data = path.read_bytes()
    tag = f'"{hashlib.sha256(data).hexdigest()[:20]}"'
    return Asset(TYPES[path.suffix], gzip.compress(data, 9, mtime=0), tag)


def served(request: web.Request, name: str) -> web.Response:
    """Serve a file from the `static` directory."""
    path = STATIC_DIR / name
    if path.parent != STATIC_DIR or path.suffix not in TYPES or not path.is_file():
        raise web.HTTPNotFound
    return sent(request, path)


def sent(request: web.Request, path: Path) -> web.Response:
    """Serve a file. Browsers cache it, and revalidate it on every request."""
    asset = _asset(path, path.stat().st_mtime_ns)
    headers = {"ETag": asset.tag, "Cache-Control": "no-cache", "Vary": "Accept-Encoding"}
    if request.headers.get("If-None-Match") == asset.tag:
        return web.Response(status=304, headers=headers)
    body = asset.packed
    if "gzip" in request.headers.get("Accept-Encoding", ""):
        headers["Content-Encoding"] = "gzip"
    else:
        body = gzip.decompress(body)
    return web.Response(body=body, headers=headers, content_type=asset.kind, charset="utf-8")
