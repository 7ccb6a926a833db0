"""Runs the conversions of an import on one file."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from compose.errors import Position, Source, refusal
from compose.importing.coolify import convert_coolify, expand_list_merges
from compose.importing.document import Document, Note
from compose.importing.traefik.conversion import convert_traefik
from compose.importing.traefik.entry_points import ReadFile
from compose.importing.writing import write

MAX_CHARACTERS = 512 * 1024
"""Lower than the loader's limit, because the parser that keeps comments is much slower."""


@dataclass(frozen=True, slots=True)
class Imported:
    """An ordinary Compose file, and the notes on its conversion."""

    text: str
    notes: tuple[Note, ...]


def import_file(
    source: Source, domains: Sequence[str] = (), read_file: ReadFile = lambda path: None
) -> Imported:
    """Convert a file. `domains` are the values of `--domain`, and `read_file` reads mounted files. Raises Invalid."""
    source = expand_list_merges(source)
    if len(source.text) > MAX_CHARACTERS:
        raise refusal(
            f"file is too large to import: the limit is {MAX_CHARACTERS >> 10} KiB", Position(source)
        )
    document = Document(source)
    convert_coolify(document, domains)
    convert_traefik(document, read_file)
    text = write(document)
    return Imported(text, tuple(dict.fromkeys(document.notes)))
