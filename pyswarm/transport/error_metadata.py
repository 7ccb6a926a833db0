"""Encodes an error's class and fields as the metadata of a failed gRPC call, and recreates the error from it."""

from collections.abc import Iterable, Mapping
from urllib.parse import quote, unquote

from pyswarm import errors
from pyswarm.next_steps import steps_of, with_steps

CLASS_KEY = "pyswarm-error"
KIND_KEY = "pyswarm-error-kind"
ARGUMENTS_KEY = "pyswarm-error-arguments"
STEPS_KEY = "pyswarm-error-steps"
_MAX_ARGUMENTS = 3072
"""Maximum bytes of an error's encoded fields, and of its steps. Without its fields, it arrives as its base class."""


def encode(error: BaseException, class_name: str) -> tuple[tuple[str, str], ...]:
    """Return the metadata for an error. `class_name` names a class that every release knows."""
    metadata = {
        CLASS_KEY: class_name,
        KIND_KEY: errors.kind_name(error),
        ARGUMENTS_KEY: _pack(errors.arguments_of(error)),
        STEPS_KEY: _pack(steps_of(error)),
    }
    return tuple((key, value) for key, value in metadata.items() if value)


def decode(code: int, text: str, metadata: Mapping[str, str]) -> errors.PyswarmError:
    """Return the error for a call that failed with this gRPC status code, text and metadata."""
    arguments, steps = (_unpack(metadata.get(key, "")) for key in (ARGUMENTS_KEY, STEPS_KEY))
    text = with_steps(text, steps)
    return errors.of_status(code, text, metadata.get(CLASS_KEY, ""), metadata.get(KIND_KEY, ""), arguments)


def _pack(texts: Iterable[str]) -> str:
    packed = ",".join(map(quote, texts))
    return packed if len(packed) <= _MAX_ARGUMENTS else ""


def _unpack(packed: str) -> list[str]:
    return [unquote(text) for text in packed.split(",")]
