"""Node commands for the database server that a task runs."""

from typing import TypedDict

from pyswarm.api.node_commands.request import NodeRequest
from pyswarm.plumbing.message import dataclass


class Dumped(TypedDict):
    version: str
    size: int
    """In bytes."""
    has_roles: bool
    """False if only the app's user could log in, so that the dump has only what that user sees."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DumpDatabase(NodeRequest[Dumped]):
    """Stream a dump in the format of `pyswarm.rules.databases.dumps.framing`, or for SQLite its file."""

    verb = "database.dump"
    task: str
    engine: str
    """An `Engine.name`."""
    app_only: bool = False
    """Whether the app's user makes the dump. Otherwise it fails unless the superuser can log in."""
