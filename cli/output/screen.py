"""Fits tables to the terminal's width and highlights bad states in red.

Only the function `width` queries the terminal.
"""

import os
import re
import sys
import textwrap
from collections.abc import Collection, Iterator, Sequence

lazy import click

MIN_CELL_WIDTH = 16
"""Minimum number of characters that a truncated cell keeps."""
_GAP = 2
"""Spaces between columns on a narrow terminal."""
_INDENT = "    "
_IMAGE, _IMAGE_WIDTH = "IMAGE", 24
_IDS = ("ID", "CONTAINER ID")
_NAMES = ("NAME", "NAMES", "HOSTNAME")
"""Columns that identify a row, so that it needs no id."""
_CAUSES = ("ERROR", "REASON", "WARNINGS")
_SECONDARY = ("DESIRED STATE", "COMMAND", "CREATED", "MODE")
"""Columns that a narrow table can do without, the least useful first."""
_WHOLE = (*_IDS, *_NAMES, "IMAGE ID", "VOLUME NAME", "SERVICE", "STACK", "NODE", "URL", "STATE", "STATUS")
"""Columns that are never truncated."""
_FULL_ID = re.compile(r"(?<![0-9a-z])([0-9a-z]{12})[0-9a-z]{13}(?![0-9a-z])")
_TASK_ID = re.compile(r"\.[0-9a-z]{25}$")
_BAD = re.compile(r"\b(Down|Disconnected|Unreachable|Failed|Rejected|Orphaned)\b")

Table = dict[str, list[str]]
"""The cells of each column, by its header."""


def width() -> int:
    """Return the terminal's width, or 0 if standard output is not a terminal or `--no-trunc` was given."""
    context = click.get_current_context(silent=True)
    if not sys.stdout.isatty() or (context is not None and context.params.get("no_trunc")):
        return 0
    return os.get_terminal_size(sys.stdout.fileno()).columns


def fit_to_width(lines: Sequence[str], columns: int, secondary: Sequence[str] = ()) -> list[str]:
    """Lay out tab-separated lines (header first) in `columns`, leaving out as little as possible (see `_reductions`).

    A cause is never cut: if it does not fit beside the rest of its row, it is wrapped below it. `secondary` has
    the headers of further columns that this table can do without.
    """
    headers, *rows = (line.split("\t") for line in lines)
    # A tab in a value adds cells to its row, which join the last column.
    rows = [[*row[: len(headers) - 1], " ".join(row[len(headers) - 1 :])] for row in rows]
    table = {header.strip(): [row[i].replace("\n", " ") for row in rows] for i, header in enumerate(headers)}
    if rows:
        table = {header: cells for header, cells in table.items() if any(map(str.strip, cells))}
    causes: list[list[str]] = []
    if _total_width(_without_ids(table)) > columns:
        causes = [cells for header, cells in table.items() if header in _CAUSES]
        table = _without(table, _CAUSES)
    for reduced in _reductions(table, columns, secondary):
        table = reduced
        if _total_width(table) <= columns:
            break
    header, *shown = _rows(table, columns)
    for number, row in enumerate(shown):
        for cells in causes:
            row += textwrap.wrap(
                cells[number],
                columns,
                initial_indent=_INDENT,
                subsequent_indent=_INDENT,
                break_on_hyphens=False,
            )
    return [line for row in (header, *shown) for line in row]


def _reductions(table: Table, columns: int, secondary: Sequence[str]) -> Iterator[Table]:
    """Yield ever narrower tables: with short ids, without ids, without secondary columns, with truncated cells."""
    yield table
    yield _with_short_ids(table)
    yield (table := _without_ids(table))
    for header in (*_SECONDARY, *secondary):
        yield (table := _without(table, [header]))
    yield _truncated(table, columns)
    if _IMAGE in table:  # truncating was not enough, so each row takes several lines
        table = {**table, _IMAGE: [_truncate(cell, _IMAGE_WIDTH, _IMAGE) for cell in table[_IMAGE]]}
    yield table


def _without(table: Table, headers: Collection[str]) -> Table:
    return {header: cells for header, cells in table.items() if header not in headers}


def _with_short_ids(table: Table) -> Table:
    """Abbreviate ids, and drop the one that ends a container's name: `web.2` names the container too."""
    short = dict(table)
    for header in table.keys() & _IDS:
        short[header] = [_FULL_ID.sub(r"\1", cell) for cell in table[header]]
    if "NAMES" in table or "CONTAINER ID" in table:
        for header in table.keys() & _NAMES:
            short[header] = [_TASK_ID.sub("", cell) for cell in table[header]]
    return short


def _without_ids(table: Table) -> Table:
    """Drop the id column if the rows have names. The `*` that marks the current node moves to its name."""
    table = _with_short_ids(table)
    ids, names = (next((header for header in table if header in kind), "") for kind in (_IDS, _NAMES))
    if not ids or not names:
        return table
    marks = (" *" if cell.endswith("*") else "" for cell in table[ids])
    marked = [name + mark for name, mark in zip(table[names], marks, strict=True)]
    return _without({**table, names: marked}, [ids])


def _truncated(table: Table, columns: int) -> Table:
    """Truncate the widest cells until the table fits, or until they would be unreadable."""
    table = dict(table)
    while (excess := _total_width(table) - columns) > 0:
        widths = _widths(_without(table, _WHOLE))
        spare = {header: wide - max(MIN_CELL_WIDTH, len(header)) for header, wide in widths.items()}
        header = max(spare, key=spare.__getitem__, default="")
        if spare.get(header, 0) <= 0:
            break
        keep = widths[header] - min(excess, max(1, spare[header] // 2))
        table[header] = [_truncate(cell, keep, header) for cell in table[header]]
    return table


def _truncate(text: str, keep: int, header: str) -> str:
    """Truncate a cell to `keep` characters. An image name keeps its end, and anything else its beginning."""
    if len(text) <= keep:
        return text
    return f"…{text[1 - keep :]}" if header == _IMAGE else f"{text[: keep - 1]}…"


def _rows(table: Table, columns: int) -> list[list[str]]:
    """Return the lines of the header and of each row. Columns that do not fit continue on an indented line."""
    widths = _widths(table)
    lines: list[list[str]] = [[]]
    for header, wide in widths.items():
        indent = len(_INDENT) if len(lines) > 1 else 0
        if lines[-1] and indent + sum(widths[before] + _GAP for before in lines[-1]) + wide > columns:
            lines.append([])
        lines[-1].append(header)
    rows: list[list[str]] = []
    for cells in (tuple(table), *zip(*table.values(), strict=True)):
        padded = {header: cell.ljust(widths[header]) for header, cell in zip(table, cells, strict=True)}
        texts = ((" " * _GAP).join(padded[header] for header in line).rstrip() for line in lines)
        rows.append([f"{_INDENT if number else ''}{text}" for number, text in enumerate(texts) if text])
    return rows


def fits(text: str, columns: int) -> bool:
    return max(map(len, text.splitlines())) <= columns


def _widths(table: Table) -> dict[str, int]:
    return {header: max(map(len, (header, *cells))) for header, cells in table.items()}


def _total_width(table: Table) -> int:
    return sum(wide + _GAP for wide in _widths(table).values()) - _GAP


def allows_colour() -> bool:
    return not os.environ.get("NO_COLOR")


def coloured(text: str) -> str:
    """Highlight words such as `Down` and `Failed` in red, unless NO_COLOR is set."""
    return _BAD.sub("\x1b[31m\\1\x1b[0m", text) if allows_colour() else text
