"""Errors in Compose files: positions, problems, and the exception that carries them all."""

import functools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple
lazy from difflib import get_close_matches

from pyswarm.errors import Invalid
from pyswarm.next_steps import steps_of, with_steps
from pyswarm.status.note_codes import NoteCode


@dataclass(frozen=True, slots=True, eq=False)
class Source:
    """A file that was read: its display name, and its text for excerpts."""

    name: str
    text: str = field(default="", repr=False)
    directory: str = ""
    """Absolute directory of the file; "" for standard input."""
    _lines: list[str] = field(default_factory=list[str], init=False, repr=False)

    def line(self, number: int) -> str:
        """Return line `number` (counting from 1) without its line ending, or "" if there is no such line."""
        lines = self._lines
        if not lines:
            lines.extend(self.text.splitlines())
        return lines[number - 1] if 0 < number <= len(lines) else ""


class Position(NamedTuple):
    """A position in a file. Lines and columns count from 1; 0 means the whole file."""

    source: Source
    line: int = 0
    column: int = 0

    def __str__(self) -> str:
        if not self.line:
            return self.source.name
        return f"{self.source.name}:{self.line}:{self.column}"


NOWHERE = Position(Source("<none>"))
MAX_EXCERPT = 400
"""Maximum number of characters that an excerpt shows of a line."""


class MissingVariable(NamedTuple):
    """A variable that a file uses, and that has neither a value nor a default."""

    name: str
    required: bool = False
    hint: str = ""
    """The message of `${NAME:?message}`."""


@dataclass(frozen=True, slots=True)
class Problem:
    """One error or warning. `str()` gives `file:line:col: path: message`."""

    message: str
    path: str = ""
    """Dotted path of the value: `services.web.ports[0]`; "" for the file as a whole."""
    position: Position = field(default=NOWHERE)
    related: tuple[tuple[str, Position], ...] = ()
    """Other relevant positions, each with a label: ("extended here", position)."""
    variables: tuple[MissingVariable, ...] = field(default=(), compare=False)
    """The variables whose values would resolve the problem."""
    note_code: NoteCode | None = field(default=None, compare=False)
    """Set for a warning that a deploy shows only once for its `path`. Its message must not hold a secret."""

    def __str__(self) -> str:
        prefix = f"{self.path}: " if self.path else ""
        notes = "".join(f" ({label} at {where})" for label, where in self.related)
        if self.position is NOWHERE:
            return f"{prefix}{self.message}{notes}"
        return f"{self.position}: {prefix}{self.message}{notes}"

    def excerpt(self) -> str:
        """Return the offending line with a caret below it, or "" if the position has no line."""
        position = self.position
        line = position.source.line(position.line)
        if not line:
            return ""
        start = max(0, min(position.column - MAX_EXCERPT // 2, len(line) - MAX_EXCERPT))
        line = line[start : start + MAX_EXCERPT]
        indent = "".join("\t" if char == "\t" else " " for char in line[: position.column - 1 - start])
        number = f"{position.line:>5} | "
        return f"{number}{line}\n{' ' * (len(number) - 2)}| {indent}^"


class ComposeErrors(Invalid):
    """All errors in a project's files, in file order, and the warnings up to the point where loading stopped."""

    def __init__(
        self, problems: Iterable[Problem], warnings: Iterable[Problem] = (), ungenerated: Iterable[str] = ()
    ) -> None:
        self.problems: tuple[Problem, ...] = tuple(problems)
        self.warnings: tuple[Problem, ...] = tuple(warnings)
        self.ungenerated = frozenset(ungenerated)
        """The variables of `x-pyswarm.generate` that had no value when loading stopped."""
        steps = steps_of(*(problem.message for problem in self.problems))
        super().__init__(with_steps("\n".join(str(problem) for problem in self.problems), steps))

    def pretty(self) -> str:
        """Format all problems, each with its source line and a caret."""
        parts: list[str] = []
        for problem in self.problems:
            parts.append(str(problem))
            excerpt = problem.excerpt()
            if excerpt:
                parts.append(excerpt)
        return "\n".join(parts)


def refusal(message: str, position: Position = NOWHERE) -> ComposeErrors:
    """Return the exception for a single error after which loading cannot continue."""
    return ComposeErrors([Problem(message, "", position)])


MOST_PROBLEMS = 200
"""Maximum number of problems that are reported. More would not help the user, and hostile input must not
cause unbounded work.
"""


class Report:
    """Collects errors and warnings across the loader's passes."""

    def __init__(self) -> None:
        self.problems: list[Problem] = []
        self.warnings: list[Problem] = []
        self.advice: list[Problem] = []
        self.blank_variables: set[str] = set()
        """The variables that were used while they had neither a value nor a default."""
        self.interpolated: dict[Position, dict[str, str]] = {}
        """The variables that were used; see `compose.interpolated_values`."""
        self.templates = False
        """Whether variables were left uninterpolated, so that values containing one cannot be validated yet."""
        self.passed_over = 0
        """Number of recorded errors that do not prevent loading the rest of the file, namely unknown keys."""
        self._seen: set[tuple[str, Position, str]] = set()
        self._lost: set[Position] = set()

    def error(
        self,
        message: str,
        path: str = "",
        position: Position = NOWHERE,
        related: tuple[tuple[str, Position], ...] = (),
        variables: tuple[MissingVariable, ...] = (),
    ) -> None:
        """Record an error. The same error at the same position counts once."""
        key = (message, position, path)
        if key in self._seen or position in self._lost or len(self.problems) >= MOST_PROBLEMS:
            return
        self._seen.add(key)
        self.problems.append(Problem(message, path, position, related, variables))

    def lose(
        self, message: str, path: str, position: Position, variables: tuple[MissingVariable, ...] = ()
    ) -> None:
        """Record an error for a value that could not be parsed at all, and suppress follow-up errors at its
        position.
        """
        self.error(message, path, position, variables=variables)
        self._lost.add(position)

    def pass_over(self, message: str, path: str, position: Position) -> None:
        """Record an error, such as an unknown key, that does not prevent loading the rest of the file."""
        before = len(self.problems)
        self.error(message, path, position)
        self.passed_over += len(self.problems) - before

    def warn(
        self,
        message: str,
        path: str = "",
        position: Position = NOWHERE,
        variables: tuple[MissingVariable, ...] = (),
        *,
        note_code: NoteCode | None = None,
    ) -> None:
        """Record a warning about something that is valid but that the user should know."""
        key = (message, position, path)
        if key in self._seen or len(self.warnings) >= MOST_PROBLEMS:
            return
        self._seen.add(key)
        self.warnings.append(Problem(message, path, position, variables=variables, note_code=note_code))

    @property
    def full(self) -> bool:
        """Return whether the maximum number of errors has been recorded, so that callers can skip computing
        "did you mean" hints.
        """
        return len(self.problems) >= MOST_PROBLEMS

    def mistaken(self, depth: int) -> frozenset[str]:
        """Return the paths that already have an error, cut to `depth` components (`services.web` for 2).

        Callers use them to skip follow-up errors.
        """
        return frozenset(".".join(problem.path.split(".")[:depth]) for problem in self.problems)

    def check(self) -> None:
        """Raise `ComposeErrors` if any error was recorded, ordered by file and line."""
        if self.problems:
            raise ComposeErrors(in_order(self.problems), self.warnings)


def in_order(problems: Sequence[Problem]) -> list[Problem]:
    """Sort problems by file (in order of first appearance), then by line and column."""
    files: dict[str, int] = {}
    for problem in problems:
        files.setdefault(problem.position.source.name, len(files))

    def prefix(problem: Problem) -> tuple[int, int, int]:
        position = problem.position
        return files[position.source.name], position.line, position.column

    return sorted(problems, key=prefix)


@functools.lru_cache(maxsize=1024)
def near_miss(word: str, known: tuple[str, ...]) -> str:
    """Return ` (did you mean "environment"?)` for the closest known word, or "" if none is close."""
    matches = get_close_matches(word, known, n=1, cutoff=0.6)
    if not matches and len(word) > 2:
        normalized = word.replace("-", "_").replace("_", "").lower()
        matches = [name for name in known if name.replace("_", "") == normalized]
    return f' (did you mean "{matches[0]}"?)' if matches else ""
