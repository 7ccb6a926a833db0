"""Short ways to write a build's events."""

from pyswarm.api import BuildEvent, BuildStep
from pyswarm.images.build_lines import EventReader


def event(kind, step: BuildStep | None = None, text: str = "", **fields) -> BuildEvent:
    return BuildEvent(kind=kind, step=step, text=text, **fields)


def events_of(*lines: str) -> list[BuildEvent]:
    """Return the events that an older agent's lines stand for."""
    reader = EventReader()
    return [each for line in lines for each in reader.read_older_line(line)]
