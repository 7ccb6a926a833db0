"""Reads JSON records and checks their shape, so that damage is noticed where a file is read.

A shape is a dataclass, list, mapping, union, literal or JSON scalar type. pydantic would do the same, but the daemons
do not load it, to save memory."""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import is_dataclass
from functools import cache
from pathlib import Path
from types import UnionType
from typing import Any, Literal, get_args, get_origin, get_type_hints


def read[T](path: Path, shape: type[T]) -> T | None:
    """Return the record in a file, or None if it is missing, unreadable or damaged."""
    try:
        return parse(path.read_bytes(), shape)
    except OSError, ValueError:
        return None


def parse[T](data: bytes, shape: type[T]) -> T:
    """Parse a record. Raises ValueError unless it is JSON of this shape."""
    try:
        return _convert(json.loads(data), shape)
    except (TypeError, KeyError, RecursionError) as error:
        raise ValueError(f"unexpected content: {error}") from None


@cache
def _fields(shape: type) -> Mapping[str, object]:
    return get_type_hints(shape)


def _convert(value: Any, shape: Any) -> Any:  # Any: the types are only known at run time
    actual: object = value.__class__
    if shape in (actual, Any) or (shape, actual) == (float, int):
        return value
    origin, arguments = get_origin(shape), get_args(shape)
    if origin is Literal and value in arguments:
        return value
    if origin in (list, Sequence) and actual is list:
        return [_convert(item, arguments[0]) for item in value]
    if origin is tuple and actual is list:
        return tuple(_convert(item, arguments[0]) for item in value)
    if origin in (dict, Mapping) and actual is dict:
        return {key: _convert(item, arguments[1]) for key, item in value.items()}
    if origin is UnionType:
        for alternative in arguments:
            with suppress(TypeError):
                return _convert(value, alternative)
    if actual is dict and isinstance(shape, type) and is_dataclass(shape):
        return shape(**{name: _convert(item, _fields(shape)[name]) for name, item in value.items()})
    raise TypeError(f"a value of type {value.__class__.__name__}")
