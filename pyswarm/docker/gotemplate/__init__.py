"""Go's text/template, as far as people type it after docker's `--format`.

All of the language is here: fields, chains, pipelines, variables, `if`, `range`, `with`, `define`,
`template`, `block`, `break`, `continue`, comments, trim markers, the predefined functions, and docker's own
(`json join split title lower upper pad truncate`). Errors carry Go's wording and positions, so that scripts
and people meet the message they know. The language: https://pkg.go.dev/text/template

Data are plain Python values. A `dict` is a Go map (a missing key prints `<no value>`), a `Struct` is a Go
struct (an unknown field is an error), a callable in either is a method, `Time` and `Duration` print as Go
prints them and stay string and number in JSON.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from pyswarm.docker.gotemplate.values import (
    Duration,
    Row,
    Struct,
    TemplateError,
    Time,
    duration_text,
    to_json,
)

if TYPE_CHECKING:
    from pyswarm.docker.gotemplate.executor import Template, render
    from pyswarm.docker.gotemplate.functions import HEADER_FUNCTIONS

__all__ = [
    "HEADER_FUNCTIONS",
    "Duration",
    "Row",
    "Struct",
    "Template",
    "TemplateError",
    "Time",
    "duration_text",
    "render",
    "to_json",
]


_LATER = {"Template": "executor", "render": "executor", "HEADER_FUNCTIONS": "functions"}
"""The language itself is imported when somebody uses it: most commands only print values."""


def __getattr__(name: str) -> Any:  # Any: a class, a function or a mapping
    if name not in _LATER:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{_LATER[name]}"), name)
