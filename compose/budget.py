"""Limits how much one load may read and expand, so that a small project cannot exhaust the loader's memory.

Whatever reads a file, or repeats something that was read, spends from the load's `Budget` before it builds its result:
aliases and merge keys, variables, env files, `extends`, `include`, port ranges and relative paths."""

from compose.errors import ComposeErrors, Position, Problem
from compose.tree import Node

MAX_PROJECT_NODES = 400_000
MAX_PROJECT_BYTES = 32 * 1024 * 1024


class OverBudget(ComposeErrors):
    """The budget is used up. Unlike other errors, this one ends the load at once."""


class Budget:
    """Counts down the values and bytes that one load may still read or produce."""

    __slots__ = ("bytes_left", "left")

    def __init__(self, nodes: int = MAX_PROJECT_NODES) -> None:
        self.left = nodes
        self.bytes_left = MAX_PROJECT_BYTES

    def spend(self, position: Position, *, values: int = 0, size: int = 0) -> None:
        """Count `values` values and `size` bytes. Raises OverBudget, which names `position`."""
        self.left -= values
        self.bytes_left -= size
        if self.left < 0:
            limit = f"{MAX_PROJECT_NODES} values"
        elif self.bytes_left < 0:
            limit = f"{MAX_PROJECT_BYTES >> 20} MiB"
        else:
            return
        message = (
            f"the project's files contain more than {limit} in total after expansion: "
            "check what is repeated here, or split the project"
        )
        raise OverBudget([Problem(message, "", position)])

    def spend_copy(self, position: Position, tree: Node) -> None:
        """Count one more use of `tree`. Its nodes are shared, but every later pass handles each use separately."""
        value = tree.value
        self.spend(position, values=1, size=byte_size(tree.text()))
        if isinstance(value, dict):
            self.spend(position, size=sum(map(byte_size, value)))
            value = list(value.values())
        if isinstance(value, list):
            for child in value:
                self.spend_copy(position, child)


def byte_size(text: str) -> int:
    """Return the size of `text` in UTF-8."""
    return len(text) if text.isascii() else len(text.encode(errors="replace"))
