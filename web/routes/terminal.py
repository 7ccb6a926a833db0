"""Serve the iframe that contains the web UI's terminal.

The terminal needs an iframe because xterm.js inserts inline style sheets, which the main page's content security policy
forbids. The iframe's policy allows them. The iframe also keeps typed keys from triggering the web UI's keyboard
shortcuts.
"""

from collections.abc import Mapping

from aiohttp import web

from web.assets import STATIC_DIR, sent
from web.auth.csrf import POLICY
from web.request import Call, Route

FRAMED: Mapping[str, str] = {
    "Content-Security-Policy": POLICY.replace("style-src 'self'", "style-src 'self' 'unsafe-inline'").replace(
        "frame-ancestors 'none'", "frame-ancestors 'self'"
    ),
    "X-Frame-Options": "SAMEORIGIN",
}


async def page(call: Call) -> web.StreamResponse:
    response = sent(call.request, STATIC_DIR / "terminal.html")
    response.headers.update(FRAMED)
    return response


ROUTES = (Route("GET", "/terminal", page, needs="operator"),)
