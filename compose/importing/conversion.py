"""Runs the conversions of an import on one file."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from compose.errors import Position, Source, refusal
from compose.importing.checking import ReadBytes, report_changes, report_remaining_steps
from compose.importing.coolify import convert_coolify, expand_list_merges
from compose.importing.derived_names import remove_derived_names
from compose.importing.document import Document, Note, read_variable_names
from compose.importing.other_tools import DOKPLOY_TABLE, describe_dokploy, report_other_tools
from compose.importing.traefik.conversion import convert_traefik
from compose.importing.writing import write
from compose.read import decode, decode_yaml

MAX_CHARACTERS = 512 * 1024
"""Lower than the loader's limit, because the parser that keeps comments is much slower."""


@dataclass(frozen=True, slots=True)
class Imported:
    """An ordinary Compose file, and the notes on its conversion."""

    text: str
    notes: tuple[Note, ...]


def import_file(
    source: Source, domains: Sequence[str] = (), read_bytes: ReadBytes = lambda path: None
) -> Imported:
    """Convert a file. `domains` are the values of `--domain`, and `read_bytes` reads its neighbors. Raises Invalid."""
    source = expand_list_merges(source)
    if len(source.text) > MAX_CHARACTERS:
        raise refusal(f"file is too large to import: over {MAX_CHARACTERS >> 10} KiB", Position(source))
    if DOKPLOY_TABLE.search(source.text):
        advice = "this is Dokploy's template.toml: import the Compose file beside it"
        raise refusal("\n".join((advice, *describe_dokploy(source.text))), Position(source))
    document, read_file = Document(source), partial(_read_text, read_bytes)
    supplied = read_variable_names(read_file(".env"))
    convert_coolify(document, domains, supplied)
    convert_traefik(document, read_file)
    remove_derived_names(document)
    text = write(document)
    if text == source.text and not document.notes:
        document.note("result", "unchanged: found no enabled Traefik routers or Coolify variables")
    report_other_tools(document, read_file)
    report_changes(document)
    report_remaining_steps(document, text, read_bytes, supplied)
    return Imported(text, tuple(dict.fromkeys(document.notes)))


def _read_text(read_bytes: ReadBytes, path: str) -> str | None:
    if (data := read_bytes(path)) is None:
        return None
    return (decode_yaml if path.endswith((".yml", ".yaml")) else decode)(data, path).text
