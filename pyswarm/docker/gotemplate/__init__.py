"""An implementation of Go's text/template for Docker's `--format`.

The whole language is supported: fields, chains, pipelines, variables, `if`, `range`, `with`, `define`, `template`,
`block`, `break`, `continue`, comments, trim markers, the predefined functions, and Docker's own (`json join split title
lower upper pad truncate`). Errors have Go's wording and positions, so that scripts and users see the messages that they
know. Language reference: https://pkg.go.dev/text/template

Data consists of plain Python values. A `dict` is a Go map (a missing key prints `<no value>`), a `Struct` is a Go
struct (an unknown field is an error), and a callable in either is a method. `Time` and `Duration` print as in Go, and
remain a string and a number in JSON."""

from pyswarm.docker.gotemplate.values import (
    Duration,
    Row,
    Struct,
    TemplateError,
    Time,
    to_json,
)
lazy from pyswarm.docker.gotemplate.executor import Template, render
lazy from pyswarm.docker.gotemplate.functions import HEADER_FUNCTIONS

__all__ = [
    "HEADER_FUNCTIONS",
    "Duration",
    "Row",
    "Struct",
    "Template",
    "TemplateError",
    "Time",
    "render",
    "to_json",
]
