"""Every write that the database has acknowledged."""

import itertools
from collections.abc import Iterable
from dataclasses import dataclass

Rows = tuple[int | str, ...]
"""The content of a volume. A number is a write. A text is a database's first row, a file, or a preview's stack."""


@dataclass(frozen=True, slots=True)
class Write:
    path: str
    volume: str
    node: str
    time: float
    schema: str | None = None
    """If a migration made it: the version of `web` that needs it."""


class Ledger:
    def __init__(self) -> None:
        self.writes: dict[int, Write] = {}
        self.owed: set[int] = set()
        """The rows that must be served, or be brought back by a command that the user was given."""
        self.with_files: set[int] = set()
        """The rows that refer to an uploaded file."""
        self._numbers = itertools.count(1)

    def acknowledge(self, write: Write) -> int:
        row = next(self._numbers)
        self.writes[row] = write
        self.owed.add(row)
        return row

    def give_up(self, rows: Iterable[int | str]) -> None:
        """Accept the loss of these rows. The caller names the promise in the manual that allows it."""
        self.owed -= set(rows)

    def written_since(self, volume: str, time: float) -> set[int]:
        return {row for row, write in self.writes.items() if write.volume == volume and write.time >= time}

    def describe(self, rows: Iterable[int]) -> str:
        rows = sorted(rows)
        places = sorted({f"{self.writes[row].volume[:20]} on {self.writes[row].node}" for row in rows})
        return f"{len(rows)} rows ({rows[:1]} to {rows[-1:]}, written to {', '.join(places)})"
