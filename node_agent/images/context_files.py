"""The files of a build context that nothing else changes while the build runs, so that cache keys can rest on them."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

from pyswarm.images.context_listing import Entry, Listing, scan, sources_digest
from pyswarm.images.dockerignore import included_names


class ContextFiles:
    def __init__(self, root: Path, listing: Listing | None = None) -> None:
        """`listing` is that of a mirror. Without one, the directory is read when it is first needed."""
        self.root = root
        self._listing = listing

    def folder_of(self, place: str) -> str | None:
        """Return the path of a context below the root; None if it is elsewhere."""
        path = Path(os.path.normpath(place))
        return "/".join(path.relative_to(self.root).parts) if path.is_relative_to(self.root) else None

    async def digest(self, place: str, sources: Sequence[str]) -> str:
        """Return a digest of what a step reads from the context at `place`; "" if that is not among these files."""
        folder = self.folder_of(place)
        if folder is None:
            return ""
        if self._listing is None:
            self._listing = await asyncio.to_thread(read_listing, self.root)
        if folder and not (folder in self._listing and self._listing[folder].kind == "directory"):
            return ""
        return await asyncio.to_thread(sources_digest, self._listing, folder, sources)


def read_listing(root: Path) -> dict[str, Entry]:
    """List everything below a directory. Blocking."""
    return scan((name, f"{root}/{name}") for name in included_names(root, None))
