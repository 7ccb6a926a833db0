"""Computes cache keys from the files of a build context. The files must not change while the build runs."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

from pyswarm.images.context_listing import Entry, Listing, scan, sources_digest
from pyswarm.images.dockerignore import included_names


class ContextFiles:
    """A directory that holds a build's context and its additional contexts."""

    def __init__(self, root: Path, listing: Listing | None = None) -> None:
        """Wrap the directory `root`. `listing` gives the metadata and content digests of its files, if they are already
        known. Otherwise the directory is scanned on first use."""
        self.root = root
        self._listing = listing

    def content_digest(self, path: str) -> str | None:
        entry = (self._listing or {}).get(path.removeprefix(f"{self.root}/"))
        return entry.digest if entry else None

    def folder_of(self, location: str) -> str | None:
        """Return the path `location` relative to the root; None if it is outside the root."""
        path = Path(os.path.normpath(location))
        return "/".join(path.relative_to(self.root).parts) if path.is_relative_to(self.root) else None

    async def digest(self, location: str, sources: Sequence[str]) -> str:
        """Return a digest of some files in a build context, for use as a cache key.

        `location` is the context's directory, and `sources` selects the files by path or pattern. Returns "" if
        `location` is not a directory inside `root`.
        """
        folder = self.folder_of(location)
        if folder is None:
            return ""
        if self._listing is None:
            self._listing = await asyncio.to_thread(read_listing, self.root)
        if folder and not (folder in self._listing and self._listing[folder].kind == "directory"):
            return ""
        return await asyncio.to_thread(sources_digest, self._listing, folder, sources)


def read_listing(root: Path) -> dict[str, Entry]:
    """List everything below a directory. Blocking."""
    root = root.resolve()
    return scan((name, f"{root}/{name}") for name in included_names(root, None))
