"""What the leader and the proxies agree on for domains with `sign_in`. Does no I/O.

A proxy sends a browser without a cookie to the web UI. The leader gives it a ticket for that host, which the proxy
exchanges for a cookie. Both are JSON Web Tokens that name the host and a session, signed with HS256."""

import hmac
from typing import Literal

UI_PATH, TICKET_PATH = "/sign-in", "/.well-known/pyswarm/sign-in"
CALLBACK_PATH = "/sso/callback"
"""The web UI's path to which the provider returns a browser."""
TICKET_LIFETIME, COOKIE_LIFETIME = 60, 3600
MAX_RETURN_PATH = 4000


def signing_key(proxy_credentials: bytes, purpose: Literal["ticket", "cookie", "state", "address"]) -> bytes:
    """Derive a key from the proxies' credentials for the web UI (`UiLink.proxy`), so that it is rotated with them."""
    return hmac.new(proxy_credentials, f"sign_in {purpose}".encode(), "sha256").hexdigest().encode()


def session_id(digest: bytes) -> str:
    """Return a session's id for the proxies. It is part of the digest of its token, and so opens nothing."""
    return digest[:16].hex()
