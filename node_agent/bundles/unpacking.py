"""Writes a bundle's parts into a new directory. Blocking."""

import hashlib
import itertools
from collections.abc import Iterable, Iterator
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.rules.bundles.bundle_format import Entry, Part
from pyswarm.rules.bundles.names import exceeded_limit


def unpack(parts: Iterable[tuple[Part, bytes]], root: Path) -> list[Entry]:
    """Create `root` with the decoded parts in it, and return its listing. Raises Invalid or OSError.

    No link is ever followed: each entry is created exclusively, in a directory that this call has created."""
    root.mkdir()
    entries: list[Entry] = []
    directories = {"": 0o755}
    for _, group in itertools.groupby(_within_limits(parts), key=lambda pair: (pair[0].name, pair[0].kind)):
        blocks = iter(group)
        part, block = next(blocks)
        if part.name.rpartition("/")[0] not in directories:
            raise Invalid(f"the bundle's entry {part.name!r} is not in one of its directories")
        try:
            entries.append(_create(root / part.name, part, itertools.chain([(part, block)], blocks)))
        except FileExistsError:
            raise Invalid(f"the bundle lists {part.name!r} twice") from None
        if part.kind == "directory":
            directories[part.name] = part.mode
    for name, mode in reversed(directories.items()):
        (root / name).chmod(mode)
    return entries


def _within_limits(parts: Iterable[tuple[Part, bytes]]) -> Iterator[tuple[Part, bytes]]:
    entries = size = 0
    for part, block in parts:
        entries, size = entries + (part.offset == 0), size + part.size
        if limit := exceeded_limit(entries, size):
            raise Invalid(f"the bundle has more than {limit}")
        yield part, block


def _create(path: Path, first: Part, blocks: Iterable[tuple[Part, bytes]]) -> Entry:
    if first.kind == "directory":
        path.mkdir()
        return Entry(first.name, "directory", first.mode)
    if first.kind == "symlink":
        path.symlink_to(first.target)
        return Entry(first.name, "symlink", first.mode, target=first.target)
    digest, size = hashlib.sha256(), 0
    with path.open("xb") as file:
        for part, block in blocks:
            if part.offset != size:
                raise Invalid(f"the blocks of the bundle's file {part.name!r} are out of order")
            size += file.write(block)
            digest.update(block)
    path.chmod(first.mode)
    return Entry(first.name, "file", first.mode, size, digest.hexdigest())
