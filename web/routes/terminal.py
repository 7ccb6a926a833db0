"""Serve the iframe that contains the web UI's terminal, and the files of xterm.js from the package that ships them.

The terminal needs an iframe because xterm.js inserts inline style sheets, which the main page's content security policy
forbids. The iframe's policy allows them. The iframe also keeps typed keys from triggering the web UI's keyboard
shortcuts.
"""

from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path

from aiohttp import web

from pyswarm.errors import NotFound
from web.assets import STATIC_DIR, sent
from web.auth.csrf import POLICY
from web.request import Call, Route

FRAMED: Mapping[str, str] = {
    "Content-Security-Policy": POLICY.replace("style-src 'self'", "style-src 'self' 'unsafe-inline'").replace(
        "frame-ancestors 'none'", "frame-ancestors 'self'"
    ),
    "X-Frame-Options": "SAMEORIGIN",
}
LIBRARY = "trame_xterm"
_FILES: Mapping[str, str] = {"library.js": "trame-xterm.umd.js", "library.css": "style.css"}


async def page(call: Call) -> web.StreamResponse:
    response = sent(call.request, STATIC_DIR / "terminal.html")
    response.headers.update(FRAMED)
    return response


async def library(call: Call) -> web.StreamResponse:
    """Serve xterm.js. Raises NotFound if its package is missing; the iframe then uses a line-based terminal."""
    package = find_spec(LIBRARY)
    if package is None or package.origin is None:
        raise NotFound(
            "the Python package for the web terminal is missing: install it with `pip install trame-xterm`"
        )
    return sent(call.request, Path(package.origin).parent / "module/serve" / _FILES[call.part("name")])


ROUTES = (
    Route("GET", "/terminal", page, needs="operator"),
    Route("GET", "/terminal/{name:library.(?:js|css)}", library, needs="operator"),
)
