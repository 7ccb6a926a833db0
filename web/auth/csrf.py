"""Protect against CSRF and DNS rebinding, and stop the web UI from loading content from other origins."""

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
_TRUSTED_FETCH_SITES = ("same-origin", "none")
"""The values of Sec-Fetch-Site for requests from the web UI itself, or typed in by the user."""

Hosts = Callable[[str], bool]
"""Returns whether the web UI is served under a host name."""


def loopback_only(name: str) -> bool:
    """Accept loopback names. The port is not checked, because `ssh -L` may use a different one."""
    return name in LOOPBACK


def check(request: web.Request, hosts: Hosts) -> None:
    """Raise PermissionDenied for a request that the web UI itself would not send.

    The Host header is checked against `hosts` to block DNS rebinding attacks. The Origin header is checked to block
    requests from other sites, including those on another port of this machine. Browsers send Origin with every
    modifying request and every WebSocket, so such requests must have it.
    """
    host = request.headers.get("Host", "")
    try:
        name = urlsplit(f"//{host}").hostname or ""
    except ValueError:
        name = ""
    if not hosts(name):
        raise PermissionDenied(f"the web UI does not accept requests for the host name {host!r}")
    if not request.path.startswith("/api/"):
        return
    site = request.headers.get("Sec-Fetch-Site", "same-origin")
    origin = request.headers.get("Origin")
    changes = request.method not in ("GET", "HEAD") or "Upgrade" in request.headers
    if (
        site not in _TRUSTED_FETCH_SITES
        or (origin is None and changes)
        or (origin is not None and not _same(origin, host))
    ):
        raise PermissionDenied("the request came from another site")


def _same(origin: str, host: str) -> bool:
    try:
        return urlsplit(origin).netloc.lower() == host.lower()
    except ValueError:
        return False
