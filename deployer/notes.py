"""Keeps a deploy from repeating the lasting notes about its project. See `pyswarm.status.notes`."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal

from compose.errors import NOWHERE, Problem
from deployer.events import Event, Listener, Notice
from pyswarm.objects import Reason
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note, select_new


def lasting_notice(
    code: NoteCode, text: str, level: Literal["note", "warning"] = "warning", /, **cause: object
) -> Notice:
    return Notice(text, level, note=lasting_note(code, text, **cause))


def loader_notices(warnings: Iterable[Problem]) -> Iterator[Notice]:
    """Yield those of the loader's warnings that are lasting notes. Whoever loads the files shows the others."""
    for warning in dict.fromkeys(warnings):
        if warning.note_code is not None:
            # A line number moves with each edit, and a file's path differs between machines.
            stored_text = str(replace(warning, position=NOWHERE))
            yield Notice(str(warning), note=lasting_note(warning.note_code, stored_text, key=warning.path))


@dataclass(slots=True)
class NoteFilter:
    """Passes a deploy's events on to `listener`, except for the `known` notes."""

    listener: Listener
    known: Sequence[Reason]
    found: list[Reason] = field(default_factory=list[Reason])
    """The notes so far, known or not."""

    def on_event(self, event: Event) -> None:
        if isinstance(event, Notice) and event.note is not None:
            self.found.append(event.note)
            if not select_new([event.note], self.known):
                return
        self.listener(event)
