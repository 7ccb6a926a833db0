"""Makes the values of `x-pyswarm.generate`, and the placeholders that stand for them in plans and other output."""

import re
import string
from base64 import b64encode
from binascii import crc_hqx
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import fields, is_dataclass, replace
from typing import Any, cast
lazy from random import Random

from pyswarm.errors import Invalid

MIN_LENGTH, DEFAULT_LENGTH, MAX_LENGTH = 8, 32, 1024
MAX_VARIABLES = 200
_CLASSES = {
    "alphanumeric": (string.ascii_lowercase, string.ascii_uppercase, string.digits),
    "lowercase": (string.ascii_lowercase,),
    "hex": ("0123456789abcdef",),
    "symbols": (string.ascii_lowercase, string.ascii_uppercase, string.digits, "-_."),
}
ALPHABETS = (*_CLASSES, "base64")
PLACEHOLDER = "pyswarm-generated-value-"
"""The start of every placeholder. It is valid in a name or a URL, as a generated value is."""
_PLACEHOLDER_NAME = re.compile(rf"{PLACEHOLDER}(\w+)-")


def make_value(length: int, alphabet: str, random: Random) -> str:
    """Return a value with a character of each of the alphabet's classes. For base64, `length` counts bytes."""
    if alphabet not in ALPHABETS or not MIN_LENGTH <= length <= MAX_LENGTH:
        raise Invalid(
            f"a generated value needs a length from {MIN_LENGTH} to {MAX_LENGTH}, and one of the alphabets "
            + ", ".join(ALPHABETS)
        )
    if alphabet == "base64":
        return b64encode(random.randbytes(length)).decode()
    classes = _CLASSES[alphabet]
    while True:
        value = "".join(random.choices("".join(classes), k=length))
        # A command would take a value that starts with "-" for an option.
        if value[0].isalnum() and all(set(value) & set(characters) for characters in classes):
            return value


def placeholder(name: str) -> str:
    return f"{PLACEHOLDER}{name}-0"


def is_value(text: str | None) -> bool:
    """Return whether a variable is neither unset, empty nor a placeholder."""
    return bool(text and not text.startswith(PLACEHOLDER))


def find_placeholders(subject: object) -> Iterator[str]:
    """Yield the variable of each placeholder in text, or in a structure that holds text."""
    for text in list_texts(subject):
        yield from _PLACEHOLDER_NAME.findall(text if isinstance(text, str) else text.decode("latin-1"))


def list_texts(subject: object) -> Iterator[str | bytes]:
    """Yield all the text in a structure."""
    pending = [subject]
    while pending:
        item = pending.pop()
        if isinstance(item, (str, bytes)):
            yield item
        elif isinstance(item, Mapping):
            pending += cast("Mapping[object, object]", item).items()
        elif isinstance(item, (tuple, list, set, frozenset)):
            pending += filter(None, cast("Iterable[object]", item))
        elif is_dataclass(item):
            pending += filter(None, (getattr(item, field.name) for field in fields(item) if field.compare))


def refuse_placeholders(*specs: object) -> None:
    """Raise Invalid if something that is about to run contains a placeholder."""
    if name := min(find_placeholders(specs), default=None):
        raise Invalid(
            t"variable {name} has only a placeholder for its generated value: give it a value, or "
            t"deploy the files that have its `x-pyswarm.generate` with `pyswarm stack deploy`"
        )


def hide_values[T](subject: T, *variables: Mapping[str, str]) -> T:
    """Return text, or a structure that holds text, with placeholders instead of these variables' values.

    A placeholder ends in a short checksum, so that a comparison still shows that a value has changed."""

    def hide(item: Any) -> Any:  # Any: each branch returns the type that it got
        if isinstance(item, str):
            for name, value in hidden:
                if (start := value[:MIN_LENGTH]) in item:
                    mask = f"{PLACEHOLDER}{name}-{crc_hqx(value.encode(errors='replace'), 0):04x}"
                    shortened = rf"{re.escape(start)}\S{{0,100}}?(?=\.\.\.)"
                    item = mask.join(re.split(f"{re.escape(value)}|{shortened}", item))
            return item
        if isinstance(item, bytes):
            return hide(item.decode("latin-1")).encode("latin-1", "replace")
        if type(item) in (tuple, list):
            return item.__class__(map(hide, item))
        if isinstance(item, Mapping):
            return {hide(key): hide(inner) for key, inner in cast("Mapping[Any, Any]", item).items()}
        if is_dataclass(item) and not isinstance(item, type):
            return replace(item, **{f.name: hide(getattr(item, f.name)) for f in fields(item) if f.init})
        return item

    entries = sorted({entry for values in variables for entry in values.items()})
    hidden = [(name, value) for name, value in entries if is_value(value) and len(value) >= MIN_LENGTH]
    return hide(subject) if hidden else subject
