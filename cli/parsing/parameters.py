"""Click parameter types shared by several commands."""

import math
import re
from collections.abc import Callable
from typing import Any

import click

from pyswarm.docker.time_parsing import duration
from pyswarm.errors import Invalid


class Parsed(click.ParamType):  # pyright: ignore[reportMissingTypeArgument] - generic only since click 8.4
    """A click parameter type that converts its value with a given function. A value that the function rejects
    is a usage error.
    """

    def __init__(self, name: str, read: Callable[[str], Any]) -> None:
        self.name = name
        self.read = read

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if not isinstance(value, str):
            return value
        try:
            return self.read(value)
        except Invalid as error:
            self.fail(str(error), param, ctx)


def _seconds(text: str) -> float:
    return duration(f"{text}s" if re.fullmatch(r"[-+]?[0-9.]+", text) else text)


DURATION = Parsed("duration", duration)
SECONDS = Parsed("seconds", _seconds)
"""A duration that may also be a plain number of seconds, which is how Docker's options of this kind are written."""
WHOLE_SECONDS = Parsed("seconds", lambda text: math.ceil(_seconds(text)))
