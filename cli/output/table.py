"""Output formats of `ls`, `ps` and `inspect`: tables, templates, JSON and YAML. Does no I/O except reading the
terminal's width.

A row is a Struct of named fields. `--format` is `table`, `json`, `yaml`, `table TEMPLATE` or a template, which is
evaluated per row as in Docker. Columns follow the rules of Go's text/tabwriter."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import wraps
from typing import Any

lazy import yaml

from cli.output import screen
from cli.output.errors import InvalidTemplate
from pyswarm.docker.gotemplate import Row, Struct, TemplateError, to_json
from pyswarm.docker.gotemplate.values import printed
from pyswarm.plumbing.printable import escape_controls, escaped
lazy from pyswarm.docker.gotemplate import HEADER_FUNCTIONS, Template

MIN_WIDTH, PADDING = 10, 3


@dataclass(frozen=True, slots=True)
class Layout:
    """The table of one object type: its default columns, the other fields available to templates, and their headers."""

    columns: tuple[str, ...]
    others: tuple[str, ...] = ()
    headers: Mapping[str, str] = field(default_factory=dict[str, str])
    """Headers that differ from the default, which is the field name in capitals (`CREATED AT` for `CreatedAt`)."""
    quiet: str = "ID"
    """The field that -q prints."""
    cells: Mapping[str, str] = field(default_factory=dict[str, str])
    """Templates for columns that show more than their own field."""
    secondary: tuple[str, ...] = ()
    """Columns to leave out if the terminal is too narrow, the least useful first."""

    def header(self, name: str) -> str:
        return self.headers.get(name, re.sub("(?<=[a-z])(?=[A-Z])", " ", name).upper())

    def with_columns(self, *columns: str) -> Layout:
        """Return a copy of this table layout with different default columns."""
        return replace(self, columns=columns, others=(*self.columns, *self.others))

    @property
    def template(self) -> str:
        return "\t".join(self.cells.get(name, "{{." + name + "}}") for name in self.columns)


def row(labels: Mapping[str, str] | None = None, **fields: Any) -> Row:
    """Build a table row from named fields.

    Passing `labels` adds the template field `.Labels` (`a=b,c=d`) and the method `.Label`.
    """
    values = dict(fields)
    if labels is not None:
        values["Labels"] = ",".join(f"{key}={labels[key]}" for key in sorted(labels))
        values["Label"] = label_method(labels)
    return Row(dict(sorted(values.items())), go_type="*formatter.Context")


def with_more_columns(
    rows: Sequence[Struct], layout: Layout, columns: Mapping[str, Sequence[str]]
) -> tuple[list[Struct], Layout]:
    """Append columns, each with one cell per row. Default tables use this for what Docker's formats do not have."""
    longer: list[Struct] = [
        Row({**fields, **{name: cells[index] for name, cells in columns.items()}})
        for index, fields in enumerate(rows)
    ]
    return longer, layout.with_columns(*layout.columns, *columns)


def label_method(labels: Mapping[str, str]) -> Callable[[str], str]:
    """Return the function behind `{{.Label "name"}}` for these labels."""

    def label(name: str) -> str:
        return labels.get(name, "")

    return label


def _label_header(name: str) -> str:
    return name.split(".")[-1].replace("-", " ").replace("_", " ")


def is_fitted(format: str) -> bool:
    """Return whether a table is fitted to the terminal. Such a table wraps causes, so its rows need not clip them."""
    return not format and screen.width() > 0


def formatted(rows: Sequence[Struct], layout: Layout, format: str = "", quiet: bool = False) -> str:
    """Render `rows` in the given format. The text ends in a newline unless it is empty. Raises Invalid for a bad
    template."""
    if quiet and format in ("", "table"):
        return "".join(f"{escaped(str(each[layout.quiet]))}\n" for each in rows)
    if format == "json":
        format = "{{json .}}"
    if format == "yaml":
        return _yaml([_plain(each) for each in rows])
    source = format or "table"
    if not source.startswith("table"):
        template = parsed(source)
        return "".join(f"{executed(template, each)}\n" for each in rows)
    table = _lines([_escaped_row(fields) for fields in rows], layout, source.removeprefix("table").strip())
    text = aligned(table)
    if not is_fitted(format):
        return text
    columns = screen.width()
    if not screen.fits(text, columns):
        secondary = [layout.header(name) for name in layout.secondary]
        text = "".join(f"{line}\n" for line in screen.fit_to_width(table, columns, secondary))
    return screen.coloured(text)


def _escaped_row(fields: Struct) -> Struct:
    """Escape a row's text, so that no value can start another cell or row."""
    return type(fields)(
        {name: _escaped_cell(value) for name, value in fields.items()}, fields.zero, fields.go_type
    )


def _escaped_cell(value: object) -> object:
    if callable(value):
        return wraps(value)(lambda *arguments: _escaped_cell(value(*arguments)))
    return escaped(value) if isinstance(value, str) else value


def _lines(rows: Sequence[Struct], layout: Layout, source: str) -> list[str]:
    """Return a table's header line and one tab-separated line per row.

    If all columns are plain fields, the template engine is not used. Importing it takes longer than most API requests.
    """
    if not source and not layout.cells:
        header = "\t".join(map(layout.header, layout.columns))
        return [header, *("\t".join(printed(each[name]) for name in layout.columns) for each in rows)]
    source = source or layout.template
    template = parsed(source)
    return [_header(source, layout), *(executed(template, each) for each in rows)]


def parsed(source: str, *, strict: bool = False) -> Template:
    """Parse a template from the command line, where `\\t` and `\\n` stand for tab and newline."""
    try:
        return Template(source.replace("\\t", "\t").replace("\\n", "\n"), strict=strict)
    except TemplateError as error:
        raise InvalidTemplate(f"template parsing error: {error}") from None


def executed(template: Template, data: object) -> str:
    """Render the template for one element. Raises Invalid."""
    try:
        return template.execute(data)
    except TemplateError as error:
        fields = (
            f"\nAvailable fields: {', '.join(f'.{name}' for name in data)}" if isinstance(data, Row) else ""
        )
        raise InvalidTemplate(f"template parsing error: {error}{fields}") from None


def _header(source: str, layout: Layout) -> str:
    template = Template(source.replace("\\t", "\t").replace("\\n", "\n"), functions=HEADER_FUNCTIONS)
    headers = {name: layout.header(name) for name in (*layout.columns, *layout.others)}
    names: dict[str, Any] = {**headers, "Label": _label_header}
    return executed(template, Struct(names, go_type="*formatter.Context"))


def aligned(lines: Sequence[str]) -> str:
    """Align tab-separated lines in columns. As in text/tabwriter, a column is a run of adjacent lines with a tab in
    that position, and the text after a line's last tab belongs to no column."""
    cells = [line.split("\t") for text in lines for line in text.split("\n")]
    widths: list[list[int]] = [[0] * len(line) for line in cells]
    _measure(cells, widths, 0, len(cells), 0)
    out: list[str] = []
    for line, width in zip(cells, widths, strict=True):
        padded = [cell.ljust(width[i]) for i, cell in enumerate(line[:-1])]
        out.append("".join(padded) + line[-1] + "\n")
    return "".join(out)


def _measure(cells: list[list[str]], widths: list[list[int]], start: int, end: int, column: int) -> None:
    at = start
    while at < end:
        if len(cells[at]) - 1 <= column:
            at += 1
            continue
        stop = at
        while stop < end and len(cells[stop]) - 1 > column:
            stop += 1
        width = max(MIN_WIDTH, *(len(cells[i][column]) + PADDING for i in range(at, stop)))
        for i in range(at, stop):
            widths[i][column] = width
        _measure(cells, widths, at, stop, column + 1)
        at = stop


def inspected(elements: Sequence[Struct], format: str = "", *, strict: bool = False) -> str:
    """Render the output of `inspect`.

    With `strict`, a template that refers to a missing key is an error, as in Docker for networks, volumes and
    images.
    """
    if not format:
        return to_json(list(elements), indent=4) + "\n"
    if format == "yaml":
        return _yaml([_plain(each) for each in elements])
    template = parsed("{{json .}}" if format == "json" else format, strict=strict)
    return "".join(executed(template, each) + "\n" for each in elements)


def _plain(value: Any) -> Any:
    """Convert Structs to plain dicts and lists for the YAML writer."""
    if isinstance(value, Mapping):
        return {str(key): _plain(each) for key, each in value.items() if not callable(each)}
    if isinstance(value, (list, tuple)):
        return [_plain(each) for each in value]
    if isinstance(value, str):
        return str(value)
    if isinstance(value, int) and not isinstance(value, bool):
        return int(value)
    return value


def _yaml(values: Sequence[Any]) -> str:
    text = str(yaml.safe_dump(list(values), sort_keys=False, allow_unicode=True))
    # PyYAML escapes direction controls only if it escapes all that is not ASCII.
    return text if escape_controls(text) == text else str(yaml.safe_dump(list(values), sort_keys=False))
