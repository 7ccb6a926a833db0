"""A minimal client of a Docker daemon's Engine API on a Unix socket, for `pyswarm migrate`.

Request paths have no version prefix, so each daemon answers in its own API version. Only fields that have not changed
since Docker 20.10 are used.
"""

import json
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from typing import Any
from urllib.parse import urlencode

import aiohttp

from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError, Unavailable

Json = Any
"""A value of the Engine API. `Any`, because Docker omits empty fields and adds new ones with each release."""

_ERRORS: dict[int, type[PyswarmError]] = {400: Invalid, 404: NotFound, 409: Conflict}
_TIMEOUT = aiohttp.ClientTimeout(total=None, sock_connect=10, sock_read=3600)
"""The timeout of requests to Docker. It is long, because stopping a container, measuring volumes and saving an image
all take long before the first byte."""
_CHUNK = 256 * 1024


async def stream(socket: str, method: str, path: str, body: Json = None) -> AsyncGenerator[bytes]:
    """Yield the body of Docker's response. Raises Docker's error, or Unavailable if it does not answer."""
    try:
        async with (
            aiohttp.ClientSession(connector=aiohttp.UnixConnector(socket), timeout=_TIMEOUT) as session,
            session.request(method, f"http://docker{path}", json=body) as response,
        ):
            if response.status >= 400:
                text = await response.text(errors="replace")
                with suppress(ValueError, KeyError, TypeError):
                    text = json.loads(text)["message"]
                raise _ERRORS.get(response.status, Unavailable)(f"Docker: {text.strip()}")
            async for data in response.content.iter_chunked(_CHUNK):
                yield data
    except (aiohttp.ClientError, TimeoutError) as error:
        cause = error.strerror if isinstance(error, OSError) and error.strerror else error
        raise Unavailable(f"Docker does not answer at {socket}: {cause}") from None


async def call(socket: str, method: str, path: str, body: Json = None) -> Json:
    """Return Docker's JSON response, or None if it has no body."""
    async with aclosing(stream(socket, method, path, body)) as response:
        return decoded(b"".join([data async for data in response]))


def decoded(body: bytes) -> Json:
    """Parse the body of a response. Raises Unavailable if it is not JSON."""
    try:
        return json.loads(body) if body else None
    except ValueError:
        raise Unavailable(
            "the program at Docker's socket does not speak the Engine API: its response is not JSON"
        ) from None


def filtered(path: str, **filters: str) -> str:
    """Return the path of a list request with these filters."""
    return f"{path}?{urlencode({'filters': json.dumps({key: [value] for key, value in filters.items()})})}"
