"""Finds Git LFS pointers, which a checkout holds in place of the files that were not downloaded. Blocking."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from compose.builds import Build
from compose.paths import is_remote
from deployer.builds import context_archive
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.host import listed_files

_POINTER, _MAX_POINTER_SIZE = b"version https://git-lfs.github.com/spec/v1\n", 1024
_MAX_ATTRIBUTES_SIZE = 1 << 20


def _start(path: Path, size: int) -> bytes:
    """Return the first bytes of a regular file, or b"". `path` has no symlink in it."""
    with suppress(OSError), listed_files.open_file(path) as file:
        return file.read(size)
    return b""


def enables_lfs(attributes: Path) -> bool:
    """Return whether a `.gitattributes` file puts files in Git LFS."""
    return b"filter=lfs" in _start(attributes, _MAX_ATTRIBUTES_SIZE)


def is_pointer(path: Path) -> bool:
    with suppress(OSError):
        return path.lstat().st_size < _MAX_POINTER_SIZE and _start(path, len(_POINTER)) == _POINTER
    return False


def listing(pointers: Iterable[Path], root: Path) -> str:
    """Return the first few paths, from `root`, for a message."""
    names = sorted({os.fsencode(os.path.relpath(path, root)).decode(errors="replace") for path in pointers})
    return human.list_first(names, 3)


def warnings(source: str, files: Iterable[Path]) -> list[str]:
    """Return a warning if there are pointers among the files that a local bind or build context sends.

    To keep other deploys fast, `files` is read only if `source` or a directory above it uses Git LFS."""
    top = Path(os.path.realpath(source))
    if not any(enables_lfs(directory / ".gitattributes") for directory in (top, *top.parents)):
        return []
    names = listing(filter(is_pointer, files), top.parent)
    text = f"this checkout has a Git LFS pointer in place of {names}: run `git lfs pull`, and deploy again"
    return [text] if names else []


def build_warnings(builds: Sequence[Build]) -> list[str]:
    """Return the warnings for the builds' local contexts."""

    def members(context: str, dockerfile: str) -> Iterable[Path]:
        with suppress(OSError, Invalid):  # the build reports a context that it cannot read
            yield from context_archive.members(Path(context).resolve(), dockerfile)

    contexts = dict.fromkeys(
        (build.context, build.dockerfile) for build in builds if not is_remote(build.context)
    )
    texts = (
        text for context, dockerfile in contexts for text in warnings(context, members(context, dockerfile))
    )
    return [*dict.fromkeys(texts)]
