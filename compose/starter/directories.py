"""Finds the directories that an app writes. The rest of its image is read-only to it, so that data cannot end up
unnoticed in a container, which the next deploy replaces."""

import posixpath
import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import PurePosixPath

from compose.starter.clues import Code, File, Line, fill, select
from compose.starter.rows import Directory
from compose.starter.source_tree import Evidence

_EXISTING_UPLOADS = File("uploads", "*/uploads", "*/*/uploads")
_NAMES_UPLOADS = Line(
    r"""^(?=.*uploads)(?=.*(?i:dest|join|resolve|path|folder|dir|static|save|create))(?P<text>.*)"""
)
_JOINED_PATH = re.compile(
    r"""(?P<beside_file>__dirname *[,+] *)?(?P<parts>(["'][\w./-]+["'] *[,/+] *){0,4}["'`][\w./-]*\buploads/?["'`])"""
)
_SQLITE_FILE = Line(
    r"""[(=:] *["'](\./)?(?P<directory>\w[\w/-]*)/[\w.-]+\.(db|sqlite3?)["']|(?P<flask>instance)_path.*\.(db|sqlite)"""
)
_LOGS = Line(r"""["'`](\./)?(?P<name>logs?)(/[\w.%-]+\.log|["'`](?=\)))""", beside="ogg|mkdir|makedirs")


def find_data(rows: Sequence[Directory], code: Code, *, with_sqlite: bool) -> dict[str, Evidence]:
    """Return the directories that need a volume. A relative path is in the project."""
    found = {posixpath.normpath(fill(row.path, place, code.tree)): place for row, place in select(rows, code)}
    sources = (PurePosixPath(place.file) for place in File(*code.sources).find(code))
    with_code = {directory for path in sources for directory in path.parents}
    named = _find_uploads(code)
    for place in _SQLITE_FILE.find(code) if with_sqlite else ():
        if place.groups["directory"]:
            named.setdefault(place.groups["directory"], place)
    for path, place in named.items():
        directory = PurePosixPath(path)
        if directory not in with_code and not any(
            str(above) in found for above in (directory, *directory.parents)
        ):
            found[path] = place
    return found


def holds_sqlite(data: Collection[str], code: Code) -> bool:
    """Return whether the code puts SQLite's files into these directories."""
    names = {place.groups["directory"] or place.groups["flask"] for place in _SQLITE_FILE.find(code)}
    return bool(names) and all(any(f"/{path}".endswith(f"/{name}") for path in data) for name in names)


def _find_uploads(code: Code) -> dict[str, Evidence]:
    """A directory that the project has is more certain than a name in its code."""
    existing = {
        place.file: place for place in _EXISTING_UPLOADS.find(code) if (code.tree.root / place.file).is_dir()
    }
    named: dict[str, Evidence] = {}
    for place in _NAMES_UPLOADS.find(code):
        for path in _read_paths(place):
            if not any(f"/{known}".endswith(f"/{path}") for known in existing):
                named.setdefault(path, place)
    return existing | named


def _read_paths(line: Evidence) -> Iterator[str]:
    """Yield the directories that a line names, as in `path.join(__dirname, "..", "uploads")`, but not its URLs."""
    for match in _JOINED_PATH.finditer(line.groups["text"]):
        start = [posixpath.dirname(line.file) or "."] if match["beside_file"] else []
        path = posixpath.normpath(
            "/".join((*start, *re.findall(r"""["'`]([\w./-]+)["'`]""", match["parts"])))
        )
        if re.match(r"\w|/(tmp|var|srv|data|app)/", path):
            yield path.removeprefix("/app/")


def find_logs(code: Code) -> dict[str, Evidence]:
    return {place.groups["name"]: place for place in _LOGS.find(code)}
