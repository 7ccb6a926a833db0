"""What keeps other pages away from this one, and this one from loading anything of others."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from urllib.parse import urlsplit

from aiohttp import web

from pyswarm.errors import PermissionDenied

POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; "
    "connect-src 'self'; frame-src 'self'; manifest-src 'self'; base-uri 'none'; form-action 'self'; "
    "frame-ancestors 'none'"
)
HEADERS: Mapping[str, str] = {
    "Content-Security-Policy": POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Permissions-Policy": "camera=(), geolocation=(), microphone=()",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
LOOPBACK = ("localhost", "127.0.0.1", "::1")
_OWN = ("same-origin", "none")
"""What browsers say of requests (Sec-Fetch-Site) that this page made, or a person by hand."""

Hosts = Callable[[str], bool]
"""Whether the page is served under this name."""


def here(name: str) -> bool:
    """For a page on loopback. The port may be another one: `ssh -L` has its own."""
    return name in LOOPBACK


def check(request: web.Request, hosts: Hosts) -> None:
    """Refuse what no page of ours would send. Raises PermissionDenied.

    A name that somebody else's name server leads here (DNS rebinding) is told by the header Host; another page, also
    one on another port of this machine, by Origin, which browsers send with every request that changes something and
    with every WebSocket.
    """
    host = request.headers.get("Host", "")
    try:
        name = urlsplit(f"//{host}").hostname or ""
    except ValueError:
        name = ""
    if not hosts(name):
        raise PermissionDenied(f"the page is not served as {host!r}")
    if not request.path.startswith("/api/"):
        return
    site = request.headers.get("Sec-Fetch-Site", "same-origin")
    origin = request.headers.get("Origin")
    changes = request.method not in ("GET", "HEAD") or "Upgrade" in request.headers
    if site not in _OWN or (origin is None and changes) or (origin is not None and not _same(origin, host)):
        raise PermissionDenied("another page asked for this")


def _same(origin: str, host: str) -> bool:
    try:
        return urlsplit(origin).netloc.lower() == host.lower()
    except ValueError:
        return False
