"""Packs a build context into a tar archive, leaving out what `.dockerignore` excludes."""

from __future__ import annotations

import io
import os
import re
import tarfile
import tempfile
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path
from typing import IO

from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import ignored
from pyswarm.remote.node_client import CHUNK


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


def members(context: Path, dockerfile: str) -> Iterator[Path]:
    """Yield the context's files and directories, sorted. The Dockerfile and `.dockerignore` are always included."""
    ignore = context / f"{dockerfile or 'Dockerfile'}.dockerignore"
    if not ignore.is_file():
        ignore = context / ".dockerignore"
    patterns = ignored_by(ignore.read_text(errors="surrogateescape").splitlines()) if ignore.is_file() else []
    kept = {dockerfile or "Dockerfile", ".dockerignore"}
    exceptions = any(exception for _, exception in patterns)
    for directory, folders, files in os.walk(context):
        place = Path(directory)
        folders.sort()
        for name in [*folders]:
            relative = (place / name).relative_to(context).as_posix()
            if excluded(relative, patterns):
                if not exceptions:
                    folders.remove(name)
                continue
            yield place / name
        for name in sorted(files):
            relative = (place / name).relative_to(context).as_posix()
            if relative in kept or not excluded(relative, patterns):
                yield place / name


def pack(
    context: Path, dockerfile: str, extra: Path | None = None, further: Sequence[tuple[str, Path]] = ()
) -> IO[bytes]:
    """Write the archive to a temporary file that is deleted on close. `extra` is a Dockerfile from outside the context,
    added under the name `dockerfile`. `further` lists additional contexts as (folder in the archive, path)."""
    for each in (context, *(place for _, place in further)):
        if not each.is_dir():
            raise Invalid(f"unable to prepare context: path {str(each)!r} not found")
    file = tempfile.TemporaryFile()  # noqa: SIM115 - the caller closes it
    try:
        with tarfile.open(fileobj=file, mode="w", format=tarfile.PAX_FORMAT) as tar:
            for path in members(context, dockerfile):
                tar.add(path, arcname=path.relative_to(context).as_posix(), recursive=False)
            if extra is not None:
                tar.add(extra, arcname=dockerfile)
            for folder, place in further:
                for path in (place, *members(place, "")):
                    tar.add(path, arcname=(folder / path.relative_to(place)).as_posix(), recursive=False)
        file.seek(0)
    except BaseException:
        file.close()
        raise
    return file


def pack_dockerfile(text: bytes) -> IO[bytes]:
    """Return an archive that contains only a Dockerfile, for `image build -`."""
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as tar:
        info = tarfile.TarInfo("Dockerfile")
        info.size = len(text)
        tar.addfile(info, io.BytesIO(text))
    file.seek(0)
    return file


async def pieces(file: IO[bytes]) -> AsyncIterator[bytes]:
    """Yield the file's bytes in chunks for streaming."""
    while data := file.read(CHUNK):
        yield data
