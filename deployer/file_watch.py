"""Reports the files that change below some paths, for `compose watch` and `deploy --watch`."""

import asyncio
import contextlib
import os
import re
from collections.abc import Callable, Iterable, Iterator
from fnmatch import translate
from functools import partial
from pathlib import Path
from stat import S_ISDIR

from pyswarm.plumbing.concurrency import within
lazy from pyswarm.host import inotify, statfs

QUIET_PERIOD = 0.3
"""Seconds without a change before pending changes are reported."""
MAX_DELAY = 3.0
"""Seconds after which pending changes are reported even if more keep arriving."""
POLL_PERIOD = 0.5
_MOVED_FROM = 0x40
_SHARED_FILE_SYSTEMS = {
    0x01021997,  # 9p, as for WSL's Windows drives
    0x65735546,  # FUSE, including sshfs and virtiofs
    0x00006969,  # NFS
    0xFF534D42,  # CIFS
    0xFE534D42,  # SMB 2 and 3
    0x00C36400,  # Ceph
    0x6B414653,  # AFS
    0x786F4256,  # VirtualBox's shared folders
}
"""The statfs(2) types whose files can change without this kernel's knowledge, and so without an inotify event."""
_TEMPORARY = (
    "*~",
    "*.swp",
    "*.swx",
    ".#*",
    "#*#",
    ".*.sw?",
    "4913",
    "*___jb_tmp___",
    "*___jb_old___",
    ".DS_Store",
)
"""Temporary files that editors create next to the file being saved."""
_TEMPORARY_NAME = re.compile("|".join(map(translate, _TEMPORARY)))

Filter = Callable[[str], bool]


def is_temporary(path: str) -> bool:
    return bool(_TEMPORARY_NAME.match(path.rpartition("/")[2]))


def is_within(path: str, directory: str) -> bool:
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def _everything(path: str) -> bool:
    del path
    return True


def new_tree(
    roots: Iterable[str], wants: Filter = _everything, enters: Filter = _everything
) -> Tree | PolledTree:
    """Watch directories recursively, and other paths by themselves. `wants` selects the paths to report, and `enters`
    the directories to search."""
    return (Tree if os.uname().sysname == "Linux" else PolledTree)(roots, wants, enters)


def _walk(root: str, enters: Filter) -> Iterator[tuple[str, list[str]]]:
    """Yield each searched directory with the paths in it."""
    for directory, folders, files in os.walk(root):
        folders[:] = [name for name in folders if name != ".git" and enters(f"{directory}/{name}")]
        yield directory, [f"{directory}/{name}" for name in (*folders, *files)]


def _is_shared(root: str) -> bool:
    """Return whether a path, which may not exist yet, is on a shared file system. Needs Linux."""
    for path in (Path(root), *Path(root).parents):
        with contextlib.suppress(OSError):
            return statfs.filesystem_type(path) in _SHARED_FILE_SYSTEMS
    return False


class Tree:
    """Reports the changed paths below some roots, through inotify. Roots on shared file systems are polled."""

    def __init__(
        self, roots: Iterable[str], wants: Filter = _everything, enters: Filter = _everything
    ) -> None:
        self._inotify = inotify.Inotify()
        self._mask = (
            inotify.CLOSE_WRITE
            | inotify.CREATE
            | inotify.MOVED_TO
            | inotify.DELETE
            | inotify.ATTRIB
            | _MOVED_FROM
        )
        self._wants, self._enters = wants, enters
        self._watched: dict[str, inotify.Subscription] = {}
        self._roots: set[str] = set()
        self._changed: set[str] = set()
        self._event = asyncio.Event()
        self._shared = PolledTree((), wants, enters)
        self.watch(roots)

    def watch(self, roots: Iterable[str]) -> None:
        """Watch these paths too."""
        roots = set(roots)
        shared = set(filter(_is_shared, roots))
        self._shared.watch(shared)
        self._roots |= roots - shared
        self._watch_parents()
        for root in self._roots:
            self._add(root)

    def _watch_parents(self) -> None:
        """Watch the nearest directory above each root, which may be replaced or may not exist yet."""
        for root in (Path(root) for root in self._roots if str(Path(root).parent) not in self._watched):
            self._watch_directory(str(next((each for each in root.parents if each.is_dir()), root)))

    def _add(self, root: str) -> list[str]:
        """Watch a directory recursively, and return the paths below it."""
        found: list[str] = []
        for directory, paths in _walk(root, self._enters):
            self._watch_directory(directory)
            found += paths
        return found

    def _watch_directory(self, folder: str) -> None:
        if folder not in self._watched:
            with contextlib.suppress(FileNotFoundError):
                self._watched[folder] = self._inotify.add(
                    Path(folder), self._mask, partial(self._note, folder)
                )

    def _note(self, directory: str, name: str) -> None:
        path = str(Path(directory, name))
        paths = [path]
        if path in self._watched:  # it may have been moved away or replaced
            for folder in [each for each in self._watched if is_within(each, path)]:
                self._inotify.remove(self._watched.pop(folder))
        self._watch_parents()
        for root in self._roots:
            if is_within(root, path):
                paths += (root, *self._add(root))
            elif (
                is_within(path, root)
                and Path(path).name != ".git"
                and Path(path).is_dir()
                and self._enters(path)
            ):
                paths += self._add(path)
        self._report(set(filter(self._wants, paths)))

    def _report(self, paths: set[str]) -> None:
        if paths:
            self._changed |= paths
            self._event.set()

    async def batch(self, quiet: float = QUIET_PERIOD) -> set[str]:
        """Wait for the next burst of changes, and return the changed paths."""
        while not self._event.is_set():
            await within(POLL_PERIOD, self._event.wait())
            self._report(await self._shared.poll())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_DELAY):
                while self._event.is_set():
                    self._event.clear()
                    await within(quiet, self._event.wait())
        self._event.clear()
        found, self._changed = self._changed, set()
        return found

    def close(self) -> None:
        self._inotify.close()


class PolledTree:
    """Scans the directories, where inotify is missing, as on macOS, or would miss changes."""

    def __init__(
        self, roots: Iterable[str], wants: Filter = _everything, enters: Filter = _everything
    ) -> None:
        self._wants, self._enters = wants, enters
        self._roots: set[str] = set()
        self._seen: dict[str, tuple[int, ...]] = {}
        self.watch(roots)

    def watch(self, roots: Iterable[str]) -> None:
        self._roots = self._roots.union(roots)
        self._seen = self._scan() | self._seen

    async def batch(self, quiet: float = QUIET_PERIOD) -> set[str]:
        """Wait until paths have changed, and return them."""
        while True:
            await asyncio.sleep(max(quiet, POLL_PERIOD))
            if changed := await self.poll():
                return changed

    async def poll(self) -> set[str]:
        """Return the paths that have changed since the last scan."""
        if not self._roots:
            return set()
        now = await asyncio.to_thread(self._scan)
        before, self._seen = self._seen, now
        return {path for path, _ in before.items() ^ now.items() if self._wants(path)}

    def close(self) -> None:
        """Do nothing: no resources are held between scans."""

    def _scan(self) -> dict[str, tuple[int, ...]]:
        """Return each path's mode, times and size. A directory has only its mode, because entries change the rest."""
        found: dict[str, tuple[int, ...]] = {}
        below = (path for root in self._roots for _, paths in _walk(root, self._enters) for path in paths)
        for path in map(Path, (*self._roots, *below)):
            with contextlib.suppress(OSError):
                status = path.lstat()
                # Some shared file systems give the time of creation as ctime.
                content = (status.st_ctime_ns, status.st_mtime_ns, status.st_size)
                found[str(path)] = (status.st_mode, *(() if S_ISDIR(status.st_mode) else content))
        return found
