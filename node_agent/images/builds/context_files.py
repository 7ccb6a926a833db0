"""The files of a mirror, with their listing. They must not change while a build runs."""

from dataclasses import dataclass, field
from pathlib import Path

from pyswarm.images.context_listing import Entry, Listing, scan
from pyswarm.images.dockerignore import included_names


@dataclass(frozen=True, slots=True)
class ContextFiles:
    """A directory that holds a build's context and its additional contexts."""

    root: Path
    listing: Listing = field(default_factory=dict[str, Entry], repr=False)

    def content_digest(self, path: str) -> str | None:
        """Return the SHA-256 of the regular file at an absolute path, if it is listed."""
        entry = self.listing.get(path.removeprefix(f"{self.root}/"))
        return entry.digest if entry else None


def read_listing(root: Path) -> dict[str, Entry]:
    """List everything below a directory. Blocking."""
    root = root.resolve()
    return scan((name, f"{root}/{name}") for name in included_names(root, None))
