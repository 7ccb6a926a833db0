"""Fits tables to the terminal's width and highlights bad states in red.

Only the function `width` queries the terminal.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence

MIN_CELL_WIDTH = 16
"""Minimum number of characters that a truncated cell keeps."""
_MIN_COLUMN_WIDTH = 10
_GAP = 1
"""Spaces between columns on a narrow terminal."""
_INDENT = "   "
_IMAGE, _IMAGE_WIDTH = "IMAGE", 24
_IMPLIED = ("DESIRED STATE",)
"""Columns that are omitted when a row is spread over several lines, because the CURRENT STATE column implies them."""
_NAMES = ("ID", "CONTAINER ID", "IMAGE ID", "NAME", "NAMES", "HOSTNAME", "NODE")
_FULL_ID = re.compile(r"([0-9a-z]{12})[0-9a-z]{13}(?![0-9a-z])")
_BAD = re.compile(r"\b(Down|Disconnected|Unreachable|Failed|Rejected|Orphaned)\b")


def width() -> int:
    """Return the terminal's width, or 0 if standard output is not a terminal or `--no-trunc` was given."""
    import click

    context = click.get_current_context(silent=True)
    if not sys.stdout.isatty() or (context is not None and context.params.get("no_trunc")):
        return 0
    return os.get_terminal_size(sys.stdout.fileno()).columns


def fit_to_width(lines: Sequence[str], columns: int) -> list[str]:
    """Shrink tab-separated lines (header first) so that they fit in `columns` once aligned, if possible. Drops empty
    columns, shortens ids, then truncates the widest cells. Names are never truncated."""
    rows = [line.split("\t") for line in lines]
    if len(rows) > 1 and _total_width(rows) > columns:
        kept_columns = [
            i for i, column in enumerate(zip(*rows[1:], strict=True)) if i == 0 or any(map(str.strip, column))
        ]
        rows = [[_FULL_ID.sub(r"\1", row[i]) if i == 0 else row[i] for i in kept_columns] for row in rows]
    original = [[*row] for row in rows]
    while (excess := _total_width(rows) - columns) > 0:
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        spare = [0 if rows[0][i] in _NAMES else wide - MIN_CELL_WIDTH for i, wide in enumerate(widths)]
        most = max(spare)
        if most <= 0:
            return _fold_rows(original, columns)  # truncating further would make the cells unreadable
        index = spare.index(most)
        keep = widths[index] - min(excess, max(1, most // 2))
        for row in rows[1:]:
            row[index] = _truncate(row[index], keep, rows[0][index])
    return ["\t".join(row) for row in rows]


def _truncate(text: str, keep: int, header: str) -> str:
    """Truncate a cell to `keep` characters. An image name keeps its end, and anything else its beginning."""
    if len(text) <= keep:
        return text
    return f"…{text[1 - keep :]}" if header == _IMAGE else f"{text[: keep - 1]}…"


def _fold_rows(rows: Sequence[Sequence[str]], columns: int) -> list[str]:
    """Spread each row over several lines, with as many columns per line as fit and continuation lines indented."""
    kept_columns = [i for i, name in enumerate(rows[0]) if name not in _IMPLIED]
    table = [
        [
            _truncate(row[i], _IMAGE_WIDTH, rows[0][i]) if rows[0][i] == _IMAGE else row[i]
            for i in kept_columns
        ]
        for row in rows
    ]
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    lines: list[list[int]] = [[]]
    for i, wide in enumerate(widths):
        if lines[-1] and len(_INDENT) + sum(widths[k] + _GAP for k in lines[-1]) + wide > columns:
            lines.append([])
        lines[-1].append(i)
    out: list[str] = []
    for row in table:
        texts = ((" " * _GAP).join(row[i].ljust(widths[i]) for i in line).rstrip() for line in lines)
        out += [f"{_INDENT if number else ''}{text}" for number, text in enumerate(texts) if text]
    return out


def fits(text: str, columns: int) -> bool:
    return max(map(len, text.splitlines())) <= columns


def _total_width(rows: Sequence[Sequence[str]]) -> int:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return sum(max(_MIN_COLUMN_WIDTH, wide + _GAP) for wide in widths[:-1]) + widths[-1]


def coloured(text: str) -> str:
    """Highlight words such as `Down` and `Failed` in red, unless NO_COLOR is set."""
    return text if os.environ.get("NO_COLOR") else _BAD.sub("\x1b[31m\\1\x1b[0m", text)
