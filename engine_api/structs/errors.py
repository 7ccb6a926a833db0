"""Maps errors to the Engine API's HTTP status codes and messages."""

from __future__ import annotations

from collections.abc import Sequence

from pyswarm.errors import (
    Conflict,
    Fatal,
    Invalid,
    NoSuchObject,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
)
from pyswarm.status import released

HTTP_STATUS: Sequence[tuple[type[PyswarmError], int]] = (
    (Invalid, 400),
    (NotFound, 404),
    (Conflict, 409),
    (PermissionDenied, 403),
    (Unavailable, 503),
    (Fatal, 500),
    (PyswarmError, 500),
)
_SWARM_KINDS = ("service", "task", "node", "network", "secret", "config")


def http_status(error: PyswarmError) -> int:
    """Return the Engine API's HTTP status code for an error."""
    return next(code for cls, code in HTTP_STATUS if isinstance(error, cls))


def docker_message(error: PyswarmError) -> str:
    """Return an error's message. A missing Swarm object is reported in the words that Docker's clients look for."""
    error = released.typed_error(error)
    if isinstance(error, NoSuchObject) and error.kind in _SWARM_KINDS:
        return f"{error.kind} {error.name} not found{error.hint}"
    return str(error)
