"""Creates lasting notes, and decides which of them are new. Does no I/O.

A lasting note describes how a stack is set up, so every deploy would repeat it. A deploy shows it only if it is new;
`stack plan` and `why` always show it. The leader remembers each stack's notes: see `manager.stacks.notes`.

A warning about what one deploy does, or about a current failure, is not a lasting note."""

from collections.abc import Iterable

from pyswarm.objects import Reason
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.reasons import worded_reason


def lasting_note(code: NoteCode, text: str, /, **cause: object) -> Reason:
    """Create a note. Its code and the arguments in `cause` identify it, so leave out those that change by themselves.

    `why SERVICE` shows the notes whose argument `service` names it. The stack's viewers can read every note."""
    return worded_reason(code.value, text, cause)


def select_new(notes: Iterable[Reason], known: Iterable[Reason]) -> list[Reason]:
    """Return the notes that are not among the `known` ones, each once."""
    seen = set(map(_identify, known))
    new: list[Reason] = []
    for note in notes:
        if _identify(note) not in seen:
            seen.add(_identify(note))
            new.append(note)
    return new


def _identify(note: Reason) -> tuple[object, ...]:
    return note.code, *((argument.name, argument.value) for argument in note.arguments)
