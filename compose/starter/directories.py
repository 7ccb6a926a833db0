"""Finds the directories that an app writes. The rest of its image is read-only to it, so that data cannot end up
unnoticed in a container, which the next deploy replaces."""

import posixpath
from collections.abc import Iterator, Mapping, Sequence

from compose.starter.clues import Code, File, Line, fill, select
from compose.starter.rows import Directory
from compose.starter.source_tree import Evidence

_PATH_WORDS = r"(?i:dest|join|resolve|path|folder|dir|static|save|create)"
_UPLOADS = Line(
    rf"""{_PATH_WORDS}.{{0,80}}?((?P<above>["'](public|static)["']) *[,/] *)?"""
    r"""["'`](\./|(\.\./)+)?(?P<path>([\w-]+/)*uploads)/?["'`]"""
)
_LOGS = Line(r"""["'`](\./)?(?P<name>logs?|tmp)/|(?i:mkdir|makedirs|join).{0,40}["'](?P<bare>logs|tmp)["']""")


def find_data(rows: Sequence[Directory], code: Code) -> Mapping[str, Evidence]:
    """Return the directories that need a volume, relative to the project."""
    found = {posixpath.normpath(fill(row.path, place, code.tree)): place for row, place in select(rows, code)}
    for path, place in _find_uploads(code):
        holds_code = any(code.tree.find_paths(f"{path}/{pattern}") for pattern in code.sources)
        if not holds_code and not any(f"{path}/".startswith(f"{known}/") for known in found):
            found[path] = place
    return found


def _find_uploads(code: Code) -> Iterator[tuple[str, Evidence]]:
    """A directory that the project has is more certain than a name in its code."""
    existing = [place for place in File("**/uploads").find(code) if (code.tree.root / place.file).is_dir()]
    if code.sources and existing:
        yield from ((place.file, place) for place in existing)
    for place in _UPLOADS.find(code):
        path = posixpath.join(place.groups["above"].strip("\"'"), place.groups["path"])
        if not any(f"/{known.file}".endswith(f"/{path}") for known in existing):
            yield path, place


def find_scratch(code: Code) -> Sequence[str]:
    """Return the directories for logs and temporary files."""
    return sorted({place.groups["name"] or place.groups["bare"] for place in _LOGS.find(code)})
