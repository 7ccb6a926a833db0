"""Keeps the current rows of MariaDB's system-versioned tables current in a later version.

A row is current if it ends at the last timestamp. MariaDB 11.5 has moved that from 2038 to 2106, and so takes every
row of an earlier dump for history."""

import re

from pyswarm.errors import Invalid
from pyswarm.rules.data.engines import MARIADB, version_numbers
from pyswarm.rules.databases.dumps.loading import Load

_FIRST_WITH_NEW_END = (11, 5)
_OLD_END, _NEW_END = b"'2038-01-19 03:14:07.999999'", b"'2106-02-07 06:28:15.999999'"
_NAME = rb"`(?:[^`]|``)*`"
_TABLE = b"\nCREATE TABLE "
_COLUMN = re.compile(rb"\n  (%s)( timestamp\(6\) GENERATED ALWAYS AS ROW END)?" % _NAME)
_SWITCH = re.compile(rb"\n/\*M!\d+ SET [^\n]*system_versioning_insert_history=(1|@old\w+) \*/;")
_INSERT = re.compile(rb"\n(?:INSERT|REPLACE) [A-Z ]*%s (?:\(((?:%s|[\w, ])*)\) )?VALUES" % (_NAME, _NAME))
_TOKEN = re.compile(rb"'[^'\\]*(?:\\.[^'\\]*)*'|[(,]")


def moves_end(load: Load) -> bool:
    made, runs = version_numbers(load.dump.header.version), version_numbers(load.server.version)
    return load.server.engine == MARIADB.name and made < _FIRST_WITH_NEW_END <= runs


class EndEdit:
    """Changes that timestamp in the column with a row's end, and nowhere else."""

    def __init__(self) -> None:
        self._is_in_history = False
        self._columns: list[bytes] = []
        """The quoted names of the latest table's columns."""
        self._end_name = b""
        self._end_index = 0
        self._held: list[bytes] = []
        """The parts of a line with rows, which may go on in the next call."""

    def __call__(self, lines: bytes) -> bytes:
        if not (self._is_in_history or _SWITCH.search(lines) or _TABLE in lines or _COLUMN.search(lines)):
            return lines
        done: list[bytes] = []
        for part in re.split(rb"(?=\n)", lines):
            if part.startswith(b"\n") and self._held:
                done.append(self._edit_rows(b"".join(self._held)))
                self._held = []
            if switch := _SWITCH.match(part):
                self._is_in_history = switch[1] == b"1"
            elif part.startswith(_TABLE):
                self._columns, self._end_name = [], b"row_end"  # unless it declares such a column
            elif column := _COLUMN.match(part):
                self._columns.append(column[1])
                self._end_name = column[1] if column[2] else self._end_name
            (self._held if self._is_in_history else done).append(part)
        return b"".join(done)

    def _edit_rows(self, line: bytes) -> bytes:
        start, index = 0, 0
        if insert := _INSERT.match(line):
            start, self._end_index = insert.end(), self._find_end(insert[1] or b"")
        elif not line.startswith(b"\n("):
            return line

        def edit(token: re.Match[bytes]) -> bytes:
            nonlocal index
            if token[0] == b"(":
                index = 0
            elif token[0] == b",":
                index += 1
            return _NEW_END if index == self._end_index and token[0] == _OLD_END else token[0]

        return line[:start] + _TOKEN.sub(edit, line[start:])

    def _find_end(self, columns: bytes) -> int:
        """Return the position of a row's end among the columns that a statement lists, or else among the table's."""
        names = re.findall(rb"%s|\w+" % _NAME, columns) or self._columns
        if self._end_name in names:
            return names.index(self._end_name)
        raise Invalid(
            "this version would take all rows of a system-versioned table for history: load the dump into its own "
            "version, and then run `pyswarm database upgrade`"
        )
