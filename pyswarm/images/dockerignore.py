"""Selects the files of a build context: its Dockerfile, and the files that its `.dockerignore` does not exclude."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import ignored

DOCKERFILES = ("Containerfile", "Dockerfile", "dockerfile")


def ignore_file_of(context: Path, dockerfile: str) -> Path | None:
    """Return the ignore file that applies: `<Dockerfile name>.dockerignore`, or else `.dockerignore`; None if neither
    exists.
    """
    candidates = (context / f"{dockerfile or 'Dockerfile'}.dockerignore", context / ".dockerignore")
    return next((file for file in candidates if file.is_file()), None)


def dockerfile_text(context: Path, dockerfile: str) -> str:
    """Return the text of a context's Dockerfile. Raises Invalid if there is none, or if it is not text."""
    for name in (dockerfile,) if dockerfile else DOCKERFILES:
        file = context / name
        if file.is_file():
            text = file.read_text(errors="surrogateescape")
            if "\0" in text:
                raise Invalid(f"{name} contains NUL bytes, as a file in UTF-16 does: save it as UTF-8")
            return text
    raise Invalid(f"Cannot locate specified Dockerfile: {dockerfile or 'Dockerfile'}")


def ignored_by(lines: Sequence[str]) -> list[tuple[re.Pattern[str], bool]]:
    """Parse a `.dockerignore` into (pattern, whether it is an exception) pairs. Later patterns win."""
    return [(re.compile(_regex(pattern)), exception) for pattern, exception in ignored("\n".join(lines))]


def _regex(pattern: str) -> str:
    """Translate a pattern into a regular expression that matches a path or anything below it. The syntax is Go's
    filepath.Match, plus `**` for any number of directories."""
    out, at = "", 0
    while at < len(pattern):
        char = pattern[at]
        if pattern.startswith("**/", at):
            out, at = out + "(?:.*/)?", at + 3
            continue
        if pattern.startswith("**", at):
            out, at = out + ".*", at + 2
            continue
        if char == "[" and "]" in pattern[at + 1 :]:
            end = pattern.index("]", at + 1)
            out, at = out + pattern[at : end + 1].replace("[!", "[^"), end + 1
            continue
        out += "[^/]*" if char == "*" else "[^/]" if char == "?" else re.escape(char)
        at += 1
    return f"{out}(?:/.*)?\\Z"


def excluded(path: str, patterns: Sequence[tuple[re.Pattern[str], bool]]) -> bool:
    """Return whether a path, relative to the context, is excluded."""
    out = False
    for pattern, exception in patterns:
        if pattern.match(path):
            out = not exception
    return out


def included(context: Path, ignore_file: Path | None, always: Collection[str] = ()) -> Iterator[Path]:
    """Yield the files and directories that are not excluded or are named in `always`, each after its parents."""
    return (context / name for name in included_names(context, ignore_file, always))


def included_names(context: Path, ignore_file: Path | None, always: Collection[str] = ()) -> Iterator[str]:
    """Yield the files and directories of a build context like `included`, but as paths relative to the context."""
    patterns = ignored_by(ignore_file.read_text(errors="surrogateescape").split("\n")) if ignore_file else []
    exceptions = any(exception for _, exception in patterns)

    def below(prefix: str) -> Iterator[str]:
        with os.scandir(context / prefix) as listing:
            entries = sorted((entry.name, entry.is_dir(follow_symlinks=False)) for entry in listing)
        for name, is_directory in entries:
            path = prefix + name
            wanted = path in always or not excluded(path, patterns)
            searched = is_directory and (
                wanted or exceptions or any(each.startswith(f"{path}/") for each in always)
            )
            contents = below(f"{path}/") if searched else iter(())
            first = next(contents, None)
            if wanted or first:
                yield path
            if first:
                yield first
                yield from contents

    return below("")
