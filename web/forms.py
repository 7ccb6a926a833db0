"""Reads the fields of a submitted form."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import cast

from pyswarm.docker.time_parsing import duration
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_labels


@dataclass(frozen=True, slots=True)
class Form:
    """A JSON object. A missing field is empty, and one of the wrong type raises Invalid."""

    fields: Mapping[str, object]

    def text(self, name: str) -> str:
        return _text(name, self.fields.get(name, ""))

    def texts(self, name: str) -> tuple[str, ...]:
        values = self.fields.get(name, [])
        if not isinstance(values, list):
            raise Invalid(f"{name} must be a list")
        return tuple(_text(name, value) for value in cast("list[object]", values))

    def text_fields(self) -> dict[str, str]:
        return {_text("a field's name", name): self.text(name) for name in self.fields}

    def part(self, name: str) -> Form:
        value = self.fields.get(name, {})
        if not isinstance(value, dict):
            raise Invalid(f"{name} must be an object")
        return Form(cast("dict[str, object]", value))

    def flag(self, name: str) -> bool:
        value = self.fields.get(name, False)
        if not isinstance(value, bool):
            raise Invalid(f"{name} must be true or false")
        return value

    def number(self, name: str) -> float:
        value = self.fields.get(name, 0)
        if not isinstance(value, int | float) or not 0 <= value < 2**53:
            raise Invalid(f"{name} must be a number, and not negative")
        return value

    def new_object(self) -> tuple[str, dict[str, str]]:
        """Return the `name` of a new object, and the labels that put it into its `stack`, if it has one."""
        name, stack = self.text("name").strip(), self.text("stack")
        if not name:
            raise Invalid("a name is required")
        return name, stack_labels(stack) if stack else {}

    def duration(self, name: str) -> float:
        """Return the seconds of a field such as `90s` or `2d`."""
        text = self.text(name).strip() or "0"
        if (seconds := duration(text)) < 0:
            raise Invalid(f"{name} must not be negative")
        return seconds


def _text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise Invalid(f"{name} must be text")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise Invalid(f"{name} is not valid Unicode") from None
    return value
