"""Keeps the commands that a message advises beside its text, so that programs get them as data. Does no I/O.

    raise NotFound(t"stack {name} has no such revision: see `pyswarm stack history {name}`")

A *next step* is a command that the template itself has in backticks. Values only fill in its arguments, so a log line
or other text of a user never becomes one. Combine texts with `advised`, `join_advice` or `+`: an f-string drops the
steps."""

import re
from collections.abc import Iterable, Mapping, Sequence
from string import Formatter
from string.templatelib import Template, convert

_ON_ITS_MACHINE = "init|join|leave|lab|rejoin|restore|setup|start|unlock|swarm unlock|doctor --fix"
_STEP = rf"`(pyswarm (?!(?:{_ON_ITS_MACHINE})[ `])[^`A-Z|*]*)`"
"""A step runs as printed, wherever its reader is. So it needs no shell, has no placeholder, such as NODE, and does not
act on the machine where it is typed, since only the sentence around it says which machine is meant."""


class Advice(str):
    """A text with the command lines that it advises."""

    next_steps: tuple[str, ...] = ()

    def __add__(self, other: str) -> str:
        return join_advice("", (self, other))

    def __radd__(self, other: str) -> str:
        return join_advice("", (other, self))


def advised(template: Template | str) -> str:
    """Return the text that an f-string would give, with the steps of the template and of its values."""
    if isinstance(template, str):
        return template
    texts = [format(convert(f.value, f.conversion), f.format_spec) for f in template.interpolations]
    text, steps = interleave(template.strings, texts)
    return with_steps(text, (*steps, *steps_of(*template.values)))


def fill(template: str, values: Mapping[str, str]) -> str:
    """Like `advised`, for a template of `str.format_map` whose fields are plain names."""
    literals, names = split_template(template)
    return with_steps(*interleave(literals, [values[name] for name in names]))


def step(line: str) -> str:
    """Return a command line that is a step of any advice which quotes it."""
    return with_steps(line, [line])


def join_advice(separator: str, texts: Iterable[str]) -> str:
    """Join the texts that are not empty."""
    kept = tuple(filter(None, texts))
    return with_steps(separator.join(kept), steps_of(*kept))


def steps_of(*values: object) -> tuple[str, ...]:
    """Return the steps of texts and errors."""
    return tuple(dict.fromkeys(line for value in values for line in getattr(value, "next_steps", ())))


def with_steps(text: str, steps: Iterable[str]) -> str:
    shown = select_shown(text, steps)
    if not shown:
        return text
    advice = Advice(text)
    advice.next_steps = shown
    return advice


def select_shown(text: str, steps: Iterable[str]) -> tuple[str, ...]:
    """Return the steps that the text still has. It may have been shortened, or have a name hidden from its reader."""
    return tuple(line for line in dict.fromkeys(steps) if line and line in text)


def split_template(template: str) -> tuple[list[str], list[str]]:
    """Return the literal parts of a format string, and the names of the fields between them."""
    literals, names = [""], list[str]()
    for literal, name, _, _ in Formatter().parse(template):
        literals[-1] += literal
        if name is not None:
            names.append(name)
            literals.append("")
    return literals, names


def interleave(literals: Sequence[str], values: Sequence[str]) -> tuple[str, list[str]]:
    """Return a template's text and its steps."""
    pairs = list(zip(literals, (*values, ""), strict=True))
    text = "".join(part for pair in pairs for part in pair)
    outline = "".join(literal + "?" * len(value) for literal, value in pairs)
    return text, [text[match.start(1) : match.end(1)] for match in re.finditer(_STEP, outline)]
