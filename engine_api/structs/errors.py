"""Maps errors to the Engine API's HTTP status codes and messages."""

import re
from collections.abc import Mapping, Sequence

from pyswarm.errors import (
    Conflict,
    Fatal,
    Invalid,
    NoSuchObject,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Unavailable,
    Unconfirmed,
    accept_flags,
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
_SWARM_KINDS = ("service", "task", "node", "network", "secret", "config")
_COMMANDS: Mapping[str, str] = {
    "containers create": "run",
    "containers update": "run",
    "containers restart": "container start",
    "networks connect": "service update",
    "networks disconnect": "service update",
}
"""The commands that are not called like their route."""


def http_status(error: PyswarmError) -> int:
    """Return the Engine API's HTTP status code for an error."""
    return next(code for cls, code in HTTP_STATUS if isinstance(error, cls))


def docker_message(error: PyswarmError) -> str:
    """Return an error's message. A missing Swarm object is reported in the words that Docker's clients look for."""
    if isinstance(error, NoSuchObject) and error.kind in _SWARM_KINDS:
        return f"{error.kind} {error.name} not found{error.hint}"
    return str(error)


def refusal_message(error: Unconfirmed, method: str, path: str) -> str:
    """Return a refusal with the pyswarm command that can accept its risks, which Docker's API has no field for."""
    collection, *rest = re.sub(r"^/v[\d.]+/", "", path).strip("/").split("/")
    action = "rm" if method == "DELETE" else rest[-1]
    command = _COMMANDS.get(f"{collection} {action}", f"{collection.removesuffix('s')} {action}")
    flags = accept_flags(error.names)
    # `docker stack deploy` sends these requests too.
    is_deploy_step = command in ("service create", "service update")
    for_stack = f", or for a stack with `pyswarm stack deploy {flags}`" if is_deploy_step else ""
    return (
        f"{error}\nDocker's clients cannot accept a risk. To go ahead anyway, make the change with "
        f"`pyswarm {command} {flags}`{for_stack}"
    )
