"""Update the node's copy of a build context (its mirror) to match a client's file listing. Blocking.

The listing is untrusted, so it is validated before anything changes: the parent of every path must be listed as a
directory. This ensures that nothing is ever written through a symbolic link.
"""

# pathlib would take most of the time for a context of many small files.
# ruff: noqa: PTH101, PTH102, PTH211

import hashlib
import json
import os
from collections.abc import Sequence
from io import BufferedWriter
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.images.context_listing import FRAME, MAX_ENTRIES, PARTS, Entry, Listing, part_of

_KINDS = ("directory", "file", "hardlink", "symlink")
_TYPES = (str, int, int, str, str)


def read_part(message: bytes) -> tuple[int, dict[str, Entry]]:
    """Parse one part of the file listing that a client sends for its build context. Returns the part's number, and its
    entries by path. Raises Invalid."""
    try:
        number, fields = json.loads(message)
        part = {path: Entry(*entry) for path, entry in fields.items()}
        if (
            type(number) is int
            and 0 <= number < PARTS
            and all(_is_valid(number, *each) for each in part.items())
        ):
            return number, part
    except ValueError, TypeError, AttributeError:
        pass
    raise Invalid("the listing of the build context is malformed")


def _is_valid(number: int, path: str, entry: Entry) -> bool:
    return (
        tuple(map(type, entry)) == _TYPES
        and entry.kind in _KINDS
        and 0 <= entry.mode <= 0o7777
        and abs(entry.mtime_ns) < 2**80
        and b"\0" not in os.fsencode(path + entry.link)
        and {"", ".", ".."}.isdisjoint(path.split("/"))
        and part_of(path) == number
    )


class MirrorUpdate:
    """One update of the node's copy of a client's build context.

    Call `begin`, then `write` with the contents of the files in `wanted`, then `finish`."""

    def __init__(self, root: Path, old: Listing, parts: Sequence[Listing]) -> None:
        """Work out how the directory `root` must change to match a client's build context.

        `old` lists the files that are in `root` now. `parts` together list the client's files. Raises Invalid if the
        client's listing is not a valid file tree.
        """
        self._root = root
        self._old = old
        new = self._new = {path: entry for part in parts for path, entry in part.items()}
        _check_tree(new)
        replaced = {
            path for path, entry in old.items() if path not in new or not _is_reusable(entry, new[path])
        }
        replaced |= {
            path for path, entry in old.items() if entry.kind == "hardlink" and entry.link in replaced
        }
        self._removed = sorted(replaced, reverse=True)
        self._created = sorted(path for path in new if path in replaced or path not in old)
        self.wanted = [path for path in self._created if new[path].kind == "file"]
        self.as_listed = True
        """Whether every received file had the digest given in the listing. A file may change on the client between
        being listed and being sent.
        """
        self._complete = 0
        self._file: BufferedWriter | None = None
        self._digest = hashlib.sha256()

    def begin(self) -> None:
        """Delete the local files that the client has removed or changed, and create the directories that the client has
        added."""
        for path in self._removed:
            (os.rmdir if self._old[path].kind == "directory" else os.unlink)(self._full_path(path))
        for path in self._created:
            if self._new[path].kind == "directory":
                os.mkdir(self._full_path(path))

    def write(self, message: bytes) -> None:
        """Write the file data from one client message to disk."""
        rest = memoryview(message)
        while rest:
            if self._complete == len(self.wanted) or len(rest) < FRAME.size:
                raise Invalid("the uploaded files do not match the client's listing of the build context")
            path, end = self.wanted[self._complete], FRAME.size + FRAME.unpack_from(rest)[0]
            data, rest = rest[FRAME.size : end], rest[end:]
            if self._file is None:
                self._file, self._digest = open(self._full_path(path), "xb"), hashlib.sha256()  # noqa: SIM115 - see `close`
            self._file.write(data)
            self._digest.update(data)
            if end == FRAME.size:
                self.close()
                self._complete += 1
                if (digest := self._digest.hexdigest()) != self._new[path].digest:
                    self._new[path], self.as_listed = self._new[path]._replace(digest=digest), False

    def finish(self) -> dict[str, Entry]:
        """Create the new symbolic and hard links, and set file modes and modification times. Returns the listing of the
        files that are now on disk."""
        if self._complete < len(self.wanted):
            raise Invalid("the uploaded files do not match the client's listing of the build context")
        new = self._new
        for path in self._created:
            if new[path].kind == "symlink":
                os.symlink(new[path].link, self._full_path(path))
            elif new[path].kind == "hardlink":
                os.link(self._full_path(new[path].link), self._full_path(path))
                new[path] = new[path]._replace(digest=new[new[path].link].digest)
        touched = {path for path, entry in new.items() if self._old.get(path) != entry}.union(self._created)
        touched.update(path.rpartition("/")[0] for path in (*self._removed, *self._created))
        for path in sorted(touched & new.keys(), reverse=True):
            if new[path].kind != "symlink":
                os.chmod(self._full_path(path), new[path].mode)
            os.utime(
                self._full_path(path), ns=(new[path].mtime_ns, new[path].mtime_ns), follow_symlinks=False
            )
        return new

    def close(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            file.close()

    def _full_path(self, path: str) -> str:
        return f"{self._root}/{path}"


def _is_reusable(old: Entry, new: Entry) -> bool:
    """Return whether the existing file `old` can be kept as `new`. The two may differ only in mode and modification
    time."""
    return (old.kind, old.digest, old.link) == (new.kind, new.digest, new.link)


def _check_tree(listing: Listing) -> None:
    if len(listing) > MAX_ENTRIES:
        raise Invalid(
            f"the build context cannot have more than {MAX_ENTRIES} files: exclude some with .dockerignore"
        )
    directories = {"", *(path for path, entry in listing.items() if entry.kind == "directory")}
    for path, entry in listing.items():
        if path.rpartition("/")[0] not in directories:
            raise Invalid(f"the client's listing of the build context lacks the parent directory of {path!r}")
        if entry.kind == "hardlink" and listing.get(entry.link) != entry._replace(kind="file", link=""):
            raise Invalid(
                f"the listing of the build context has the hard link {path!r}, but not its target file"
            )
