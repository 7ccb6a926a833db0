"""Maps errors to the Engine API's HTTP status codes."""

from __future__ import annotations

from collections.abc import Sequence

from pyswarm.errors import (
    Conflict,
    Fatal,
    Invalid,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
)

HTTP_STATUS: Sequence[tuple[type[PyswarmError], int]] = (
    (Invalid, 400),
    (NotFound, 404),
    (Conflict, 409),
    (PermissionDenied, 403),
    (Unavailable, 503),
    (Fatal, 500),
    (PyswarmError, 500),
)


def http_status(error: PyswarmError) -> int:
    """Return the Engine API's HTTP status code for an error."""
    return next(code for cls, code in HTTP_STATUS if isinstance(error, cls))
