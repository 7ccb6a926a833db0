"""Caches the parsed content of a file, and parses the file again only when it has changed.

Writers must replace the file atomically.
"""

from collections.abc import Callable
from pathlib import Path


class ParsedFile[T]:
    def __init__(self, path: Path, parse: Callable[[Path], T]) -> None:
        self._path = path
        self._parse = parse
        self._known: tuple[tuple[int, int, int], T] | None = None

    def get(self) -> T:
        try:
            found = self._path.stat()
        except FileNotFoundError:
            return self._parse(self._path)
        stamp = (found.st_mtime_ns, found.st_ino, found.st_size)
        if self._known is None or self._known[0] != stamp:
            self._known = stamp, self._parse(self._path)
        return self._known[1]
