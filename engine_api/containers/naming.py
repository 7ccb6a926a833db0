"""Validates the names of standalone containers, with Docker's error messages."""

import re
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from engine_api.containers.logs_stats import find
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, NotFound

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]*")


def check(name: str) -> None:
    """Raise Invalid if the name is not a valid container name."""
    if not _NAME.fullmatch(name):
        raise Invalid(f"Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed")


@asynccontextmanager
async def docker_name_conflict(client: Client, name: str) -> AsyncGenerator[None]:
    """Report a container name conflict in Docker's exact words, because tools match on that text.

    Use this around code that names a container. If another container already has `name`, the Conflict is raised again
    with Docker's message, which includes that container's id."""
    try:
        yield
    except Conflict:
        try:
            holder = await find(client, name)
        except NotFound:
            holder = None
        if holder is None or holder.name != name:
            raise
        raise Conflict(
            f'Conflict. The container name "/{name}" is already in use by container "{holder.id}". You have to remove '
            "(or rename) that container to be able to reuse that name."
        ) from None
