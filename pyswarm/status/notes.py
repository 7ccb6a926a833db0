"""Creates lasting notes, and decides which of them are new. Does no I/O.

A lasting note describes how a stack is set up, so every deploy would repeat it. A deploy shows it only if it is new;
`stack plan` and `why` always show it. The leader remembers each stack's notes: see `manager.stacks.notes`.

A warning about what one deploy does, or about a current failure, is not a lasting note."""

from __future__ import annotations

from collections.abc import Iterable

from pyswarm.objects import Argument, Reason
from pyswarm.status.note_codes import NoteCode


def lasting_note(code: NoteCode, text: str, /, **cause: object) -> Reason:
    """Create a note. Its code and the arguments in `cause` identify it, so leave out those that change by themselves.

    `why SERVICE` shows the notes whose argument `service` names it. The stack's viewers can read every note."""
    arguments = tuple(Argument(name=name, value=str(value)) for name, value in sorted(cause.items()))
    return Reason(code=code.value, arguments=arguments, text=text)


def select_new(notes: Iterable[Reason], known: Iterable[Reason]) -> list[Reason]:
    """Return the notes that are not among the `known` ones, each once."""
    seen = {(note.code, note.arguments) for note in known}
    new: list[Reason] = []
    for note in notes:
        if (note.code, note.arguments) not in seen:
            seen.add((note.code, note.arguments))
            new.append(note)
    return new
