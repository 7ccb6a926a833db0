"""Short ways to write and read a build's events."""

from pyswarm.api import BuildEvent, BuildStep, NodeReply
from pyswarm.images.build_lines import BuildText


def event(kind, step: BuildStep | None = None, text: str = "", **fields) -> BuildEvent:
    return BuildEvent(kind=kind, step=step, text=text, **fields)


def reply_of(*events: BuildEvent) -> NodeReply:
    return NodeReply(kind="events", events=events)


def as_lines(on_line):
    """Return a receiver of one build's events that calls `on_line` with each line of their text."""
    text = BuildText()

    def on_event(event: BuildEvent) -> None:
        for line in text.format(event):
            on_line(line)

    return on_event
