"""Encodes an error's class and fields as the metadata of a failed gRPC call, and recreates the error from it."""

from collections.abc import Mapping
from urllib.parse import quote, unquote

from pyswarm import errors

CLASS_KEY = "pyswarm-error"
KIND_KEY = "pyswarm-error-kind"
ARGUMENTS_KEY = "pyswarm-error-arguments"
_MAX_ARGUMENTS = 4096
"""Maximum bytes of an error's encoded fields. Longer ones are left out, and the error arrives as its base class."""


def encode(error: BaseException, class_name: str) -> tuple[tuple[str, str], ...]:
    """Return the metadata for an error. `class_name` names a class that every release knows."""
    arguments = ",".join(quote(each) for each in errors.arguments_of(error))
    metadata = {
        CLASS_KEY: class_name,
        KIND_KEY: errors.kind_name(error),
        ARGUMENTS_KEY: arguments if len(arguments) <= _MAX_ARGUMENTS else "",
    }
    return tuple((key, value) for key, value in metadata.items() if value)


def decode(code: int, text: str, metadata: Mapping[str, str]) -> errors.PyswarmError:
    """Return the error for a call that failed with this gRPC status code, text and metadata."""
    arguments = [unquote(each) for each in metadata.get(ARGUMENTS_KEY, "").split(",")]
    return errors.of_status(code, text, metadata.get(CLASS_KEY, ""), metadata.get(KIND_KEY, ""), arguments)
