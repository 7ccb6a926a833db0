"""The names by which a request selects files in a restore point. Does no I/O."""

from pathlib import PurePosixPath

from pyswarm.errors import Invalid

JOURNALS = ("-wal", "-journal")
"""The endings of the files without which a SQLite database lacks commits, or is damaged."""


def relative_name(path: str) -> str:
    """Return a requested path in its normal form, which is "" for the volume's root. Raises Invalid."""
    if "\0" in path or ".." in path.split("/"):
        raise Invalid(f"invalid path {path!r}: name a file or directory within the volume, without `..`")
    return "/".join(PurePosixPath(path.lstrip("/")).parts)


def journals_of(name: str) -> list[str]:
    return [name + ending for ending in JOURNALS] if name else []
