"""Builds messages that remember which of their parts reveal an object. Does no I/O.

    raise Conflict(phrase("port {} is published by service {}", port, mention(other)))

The leader renders a phrase for each reader (`manager.auth.readers`). References lie beside the text and are never read
from it, so no user's text can become one."""

from collections.abc import Callable, Iterable

from pyswarm.next_steps import Advice, interleave, select_shown, split_template, steps_of
from pyswarm.objects import Part, Reference

HIDDEN = "(hidden)"
"""Stands for a part that its reader may not see."""


class Phrase(Advice):
    """A text with its `parts`. As a string it is the whole text, which an administrator reads.

    Combine phrases with `phrase`, `join` and `shorten`. The methods of `str` drop the references."""

    parts: tuple[Part, ...]

    def __str__(self) -> str:
        return self  # so `str(error)` keeps the references

    def __format__(self, spec: str) -> str:
        """An f-string cannot keep the references, so it does not get what they protect."""
        return format(hide(self, lambda reference: False).text, spec)

    @property
    def text(self) -> str:
        return "".join(part.text for part in self.parts)


def from_parts(parts: Iterable[Part], steps: Iterable[str] = ()) -> Phrase:
    kept = tuple(part for part in parts if part.text)
    result = Phrase("".join(part.text for part in kept))
    result.parts, result.next_steps = kept, select_shown(result, steps)
    return result


def parts_of(value: object) -> tuple[Part, ...]:
    """Return the parts of a phrase or of an error's phrase. Any other value is one part that everyone may read."""
    text = str(value)
    return text.parts if isinstance(text, Phrase) else (Part(text=text),)


def phrase(template: str, /, *values: object) -> Phrase:
    """Put the values in place of each `{}`. The template must be a literal, as for `str.format`."""
    literals, _ = split_template(template)
    parts = [Part(text=literals[0])]
    for value, literal in zip(values, literals[1:], strict=True):
        parts += (*parts_of(value), Part(text=literal))
    _, steps = interleave(literals, [str(value) for value in values])
    return from_parts(parts, (*steps, *steps_of(*values)))


def join(separator: str, values: Iterable[object]) -> Phrase:
    values = tuple(values)
    parts = [part for value in values for part in (Part(text=separator), *parts_of(value))]
    return from_parts(parts[1:], steps_of(*values))


def shorten(text: str, limit: int) -> Phrase:
    """Return the first `limit` characters."""
    parts: list[Part] = []
    for part in parts_of(text):
        parts.append(Part(text=part.text[:limit], references=part.references))
        limit -= len(parts[-1].text)
    return from_parts(parts)


def refer(text: str, references: Iterable[Reference]) -> Phrase:
    """Return the text for those readers who may see all the `references`."""
    added = tuple(references)
    parts = (Part(text=p.text, references=tuple(dict.fromkeys(p.references + added))) for p in parts_of(text))
    return from_parts(parts, steps_of(text))


def split(text: str) -> tuple[str, tuple[Part, ...]]:
    """Return what to store of a text: the plain string, and its parts if it is a phrase."""
    return (text.text, text.parts) if isinstance(text, Phrase) else (text, ())


def restore(text: str, parts: Iterable[Part]) -> Phrase:
    """Return the phrase of a stored or received text. If the `parts` are not those of this text, as when an earlier
    release wrote it, it may name anything, and only roles for the whole cluster show it."""
    stored = from_parts(parts)
    return stored if stored == text else refer(text, [Reference()])


def hide(text: str, may_see: Callable[[Reference], bool]) -> Phrase:
    """Replace the parts that a reader may not see."""
    hidden, parts = Part(text=HIDDEN), list[Part]()
    for part in parts_of(text):
        if all(map(may_see, part.references)):
            parts.append(part)
        elif parts[-1:] != [hidden]:
            parts.append(hidden)
    return from_parts(parts, steps_of(text))
