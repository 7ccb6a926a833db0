"""Reads and searches the files of a project."""

import glob
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path, PurePosixPath

from pyswarm.host import user_files
from pyswarm.plumbing import user_text

_OTHER_CODE = re.compile(
    r"node_modules|vendor|deps|_build|build|dist|out|site-packages|__pycache__|staticfiles|coverage"
    r"|tests?|__tests__|testdata|e2e|examples?|test_.*|conftest\.py|.*(_test|\.test|\.spec|\.min)\.\w+"
    r"|(dev|local)(_settings)?\.py"
)
"""The names of directories and files that hold libraries, build results, tests or settings for development."""
_PLAIN_NAME = re.compile(r"[\w@][\w@.+-]*", re.ASCII)
"""Only such names are searched, so that every path can stand in a command or a Dockerfile without quotes."""
_NO_CODE = re.compile(r"^([ \t]*(#|//|\* ).*|.{500,})$", re.MULTILINE)
"""Comments, and lines that a program has generated."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """A place in the project, with the named groups of the pattern that matched there."""

    file: str
    line: int | None = None
    groups: Mapping[str, str] = field(default_factory=dict[str, str], compare=False)

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file


class SourceTree:
    def __init__(self, root: Path) -> None:
        self.root = root
        self._code: dict[str, str] = {}
        self._matches: dict[str, Sequence[str]] = {}

    def has(self, path: str) -> bool:
        return (self.root / path).exists()

    def read(self, path: str) -> str:
        """Return a file whose whole content matters, or "" if there is none. Raises Invalid unless it is text."""
        if not (self.root / path).is_file():
            return ""
        return user_text.decode(user_files.read(self.root / path), path)

    def find_paths(self, pattern: str) -> Sequence[str]:
        """Return the files and directories that match a glob, those nearest to the root first."""
        if "*" not in pattern:
            return [pattern] if self.has(pattern) else []
        if pattern not in self._matches:
            matches = re.compile(glob.translate(pattern, recursive=True, seps="/")).match
            self._matches[pattern] = [*filter(matches, self._own_paths)]
        return self._matches[pattern]

    def search(self, files: Sequence[str], pattern: str, beside: str = "") -> Iterator[Evidence]:
        """Yield the matches of a regular expression in the code of the files that match the globs and `beside`."""
        expression, condition = re.compile(pattern, re.MULTILINE), re.compile(beside, re.MULTILINE)
        for path in dict.fromkeys(path for each in files for path in self.find_paths(each)):
            code, line, counted = self._read_code(path), 1, 0
            for match in expression.finditer(code) if condition.search(code) else ():
                line += code.count("\n", counted, match.start())
                counted = match.start()
                yield Evidence(path, line, match.groupdict(""))

    def _read_code(self, path: str) -> str:
        if path not in self._code:
            file, text = self.root / path, ""
            if file.is_file():
                with open(file, encoding="utf-8-sig", errors="replace") as stream:
                    text = stream.read(user_files.MAX_SIZE)
            self._code[path] = _NO_CODE.sub("", text)
        return self._code[path]

    @cached_property
    def _own_paths(self) -> Sequence[str]:
        paths: list[str] = []
        for directory, subdirectories, files in os.walk(self.root):
            if "pyvenv.cfg" in files:  # a virtual environment may have any name
                subdirectories.clear()
                continue
            subdirectories[:] = filter(_is_own, subdirectories)
            prefix = PurePosixPath(directory).relative_to(self.root)
            paths += (str(prefix / name) for name in (*subdirectories, *filter(_is_own, files)))
        return sorted(paths, key=lambda path: (path.count("/"), path))


def _is_own(name: str) -> bool:
    return bool(_PLAIN_NAME.fullmatch(name)) and not _OTHER_CODE.fullmatch(name)
