"""Wraps mount(2), umount2(2) and related calls with ctypes, and checks the tmpfs that holds secrets.

No subprocess is used: the system call takes well under a millisecond, the `mount` command about ten milliseconds. As in
the `os` module, the functions raise an OSError that includes the path.
"""

import ctypes
import errno
import os
import stat
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple
lazy from concurrent.futures import ThreadPoolExecutor

from pyswarm.errors import Fatal
from pyswarm.host.descriptors import closing_fd
from pyswarm.host.statfs import filesystem_type
from pyswarm.host.syscalls import checked

MS_RDONLY = 0x1
MS_NOSUID = 0x2
MS_NODEV = 0x4
MS_NOEXEC = 0x8
MS_REMOUNT = 0x20
MS_BIND = 0x1000
MS_REC = 0x4000

MNT_DETACH = 0x2
UMOUNT_NOFOLLOW = 0x8

TMPFS_MAGIC = 0x01021994

FLAGS = {
    "ro": MS_RDONLY,
    "nosuid": MS_NOSUID,
    "nodev": MS_NODEV,
    "noexec": MS_NOEXEC,
    "sync": 0x10,
    "remount": MS_REMOUNT,
    "mand": 0x40,
    "dirsync": 0x80,
    "noatime": 0x400,
    "nodiratime": 0x800,
    "bind": MS_BIND,
    "rbind": MS_BIND | MS_REC,
    "relatime": 1 << 21,
    "strictatime": 1 << 24,
}
"""The fstab options that map to flags of mount(2). All others are passed to the file system as data."""
NO_FLAGS = frozenset({"rw", "suid", "dev", "exec", "async", "defaults", "atime", "_netdev", "nofail", "auto"})
"""The fstab options that only restate a default."""

_libc = ctypes.CDLL(None, use_errno=True)
_SYS_OPEN_TREE = 428
_SYS_MOVE_MOUNT = 429
"""These system call numbers are the same on every architecture."""
_OPEN_TREE_CLONE = 1
_MOVE_EMPTY_PATH = 4
_CLONE_FS = 0x200
_CLONE_NEWNS = 0x20000
_AT_FDCWD = -100
_RENAME_NOREPLACE = 1
_RENAME_EXCHANGE = 2


def mount(source: str, target: Path | str, fstype: str = "", flags: int = 0, data: str = "") -> None:
    """Mount a file system with the mount(2) system call. Raises OSError."""
    result = _libc.mount(
        os.fsencode(source),
        os.fsencode(target),
        fstype.encode() or None,
        ctypes.c_ulong(flags),
        os.fsencode(data) if data else None,
    )
    checked(result, target)


def unmount(target: Path | str) -> None:
    """Unmount lazily with umount2(2): the mount is detached now and released when its last user is gone."""
    checked(_libc.umount2(os.fsencode(target), MNT_DETACH | UMOUNT_NOFOLLOW), target)


def exchange(one: Path, other: Path) -> None:
    """Atomically swap two paths on the same file system (renameat2(2))."""
    result = _libc.renameat2(_AT_FDCWD, os.fsencode(one), _AT_FDCWD, os.fsencode(other), _RENAME_EXCHANGE)
    checked(result, other)


def rename_without_replacing(source: Path, target: Path) -> None:
    """Rename a path, or raise FileExistsError if `target` exists (renameat2(2))."""
    result = _libc.renameat2(
        _AT_FDCWD, os.fsencode(source), _AT_FDCWD, os.fsencode(target), _RENAME_NOREPLACE
    )
    checked(result, target)


def sync_filesystem(directory: Path) -> None:
    """Write the file system that holds `directory` to the disk (syncfs(2))."""
    with closing_fd(os.open(directory, os.O_RDONLY | os.O_DIRECTORY)) as descriptor:
        checked(_libc.syncfs(descriptor), directory)


def rebind(source: Path, pid: int, target: str, *, read_only: bool) -> None:
    """Replace the mount at `target` in the mount namespace of process `pid` with a bind mount of `source`.

    This runs in a short-lived thread, because a thread that has changed its namespace must not be reused."""
    with ThreadPoolExecutor(1, "mount") as thread:
        thread.submit(_rebind, source, pid, target, read_only).result()


def _rebind(source: Path, pid: int, target: str, read_only: bool) -> None:
    tree = _call(_SYS_OPEN_TREE, _AT_FDCWD, os.fsencode(source), _OPEN_TREE_CLONE | os.O_CLOEXEC)
    with closing_fd(tree):
        with closing_fd(os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY | os.O_CLOEXEC)) as space:
            checked(_libc.unshare(_CLONE_FS))
            checked(_libc.setns(space, _CLONE_NEWNS))
        with suppress(OSError):
            unmount(target)
        _call(_SYS_MOVE_MOUNT, tree, b"", _AT_FDCWD, os.fsencode(target), _MOVE_EMPTY_PATH)
        if read_only:
            mount("", target, "", MS_REMOUNT | MS_BIND | MS_RDONLY)


def _call(number: int, *arguments: int | bytes) -> int:
    return checked(_libc.syscall(number, *arguments))


def split_options(options: str) -> tuple[int, str]:
    """Split an fstab option list into the flags and the data for mount(2)."""
    flags, data = 0, list[str]()
    for option in filter(None, (word.strip() for word in options.split(","))):
        if option in FLAGS:
            flags |= FLAGS[option]
        elif option not in NO_FLAGS:
            data.append(option)
    return flags, ",".join(data)


def is_mount(path: Path | str) -> bool:
    """Return whether this directory or file is a mount point. A bind mount from the same device may be missed."""
    try:
        own_stat = os.lstat(path)
        above = os.lstat(Path(path).parent)
    except FileNotFoundError:
        return False
    return own_stat.st_dev != above.st_dev or own_stat.st_ino == above.st_ino


def _unescape(field: str) -> str:
    return (
        field.encode("utf-8", "surrogateescape")
        .decode("unicode_escape")
        .encode("latin-1")
        .decode("utf-8", "surrogateescape")
    )


def mount_points(pid: int | None = None) -> Generator[str]:
    """Yield the mount points of a process (this one if `pid` is None), in mount order."""
    with open(f"/proc/{pid or 'self'}/mountinfo", "rb") as lines:
        for line in lines:
            yield _unescape(line.split(b" ")[4].decode("utf-8", "surrogateescape"))


class MountEntry(NamedTuple):
    """A line of /proc/self/mountinfo (proc(5))."""

    device: str
    """Identifies the file system, and is the same for all its mounts."""
    root: str
    """The directory of the file system that is mounted."""
    point: str
    type: str
    read_only: bool
    source: str = ""
    """The device, share or dataset."""


def entries() -> Generator[MountEntry]:
    """Yield this process's mounts, in mount order. No file system is asked, so none can block this."""
    for line in os.fsdecode(Path("/proc/self/mountinfo").read_bytes()).split("\n")[:-1]:
        mount, _, filesystem = line.partition(" - ")
        _, _, device, root, point, options, *_ = mount.split(" ")
        kind, source, shared_options, *_ = filesystem.split(" ")
        read_only = "ro" in (options[:2], shared_options[:2])
        yield MountEntry(device, _unescape(root), _unescape(point), kind, read_only, _unescape(source))


class MountTable:
    """The machine's mounts."""

    def __init__(self, entries: Iterable[MountEntry]) -> None:
        self._by_point: Mapping[str, MountEntry] = {
            entry.point: entry for entry in entries
        }  # the topmost wins

    def holding(self, path: Path) -> MountEntry | None:
        """Return the mount that holds a path without symlinks."""
        candidates = (self._by_point.get(str(directory)) for directory in (path, *path.parents))
        return next(filter(None, candidates), None)

    def has(self, mount_point: Path) -> bool:
        return str(mount_point) in self._by_point

    def below(self, path: Path) -> list[MountEntry]:
        prefix = f"{path}/"
        return [entry for point, entry in self._by_point.items() if point.startswith(prefix)]

    def known_as(self, mount: MountEntry) -> str:
        """Return the mount point under which users know a file system: that of its root, rather than of a bind."""
        same = (entry for entry in self._by_point.values() if entry.device == mount.device)
        return min(same, key=lambda entry: (len(entry.root), len(entry.point)), default=mount).point


def mounts_below(path: Path) -> list[str]:
    """Return the mount points at and below `path`, innermost first."""
    top = str(path)
    below = [target for target in mount_points() if target == top or target.startswith(top + "/")]
    return list(reversed(below))


def unmount_below(path: Path) -> None:
    """Lazily unmount everything at `path` and below it."""
    for target in mounts_below(path):
        with suppress(OSError):
            unmount(target)


def overlay_escape(path: Path) -> str:
    """Escape a path for an overlayfs option: each backslash, colon and comma is prefixed with a backslash."""
    text = str(path)
    for char in ("\\", ":", ","):
        text = text.replace(char, "\\" + char)
    return text


def with_short_paths(directories: Sequence[Path], use: Callable[[Sequence[Path]], None]) -> None:
    """Call `use` with a relative path of a few characters for each directory. mount(2) reads only 4 KiB of options.

    The paths are numbers of descriptors. `use` runs in a short-lived thread with its own working directory."""

    def call() -> None:
        with ExitStack() as stack:
            descriptors = [stack.enter_context(closing_fd(os.open(path, os.O_PATH))) for path in directories]
            checked(_libc.unshare(_CLONE_FS))
            os.chdir("/proc/self/fd")
            use([Path(str(descriptor)) for descriptor in descriptors])

    with ThreadPoolExecutor(1, "mount") as thread:
        thread.submit(call).result()


def _lowerdir(lower: Sequence[Path]) -> str:
    return f"lowerdir={':'.join(overlay_escape(path) for path in lower)}"


def mount_read_only_overlay(lower: Sequence[Path], target: Path, options: str) -> None:
    """Mount an overlayfs of at least two directories. The first is the topmost layer."""
    mount("overlay", target, "overlay", MS_RDONLY, f"{_lowerdir(lower)},{options}")


def mount_overlay(lower: Sequence[Path], upper: Path, work: Path, target: Path, options: str = "") -> None:
    """Mount a writable overlayfs at `target`. The first entry of `lower` is the topmost layer.

    The mount uses overlayfs's `volatile` option: syncs do not wait for the disk, and unmounting does not sync the whole
    file system that holds `upper`. In return, if the machine goes down while the overlay is mounted, the kernel refuses
    to mount it again until the directory `work` is removed. The caller decides whether to remove it.
    """
    data = f"{_lowerdir(lower)},upperdir={overlay_escape(upper)},workdir={overlay_escape(work)}"
    if options:
        data += f",{options}"
    try:
        mount("overlay", target, "overlay", 0, data + ",volatile")
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        mount("overlay", target, "overlay", 0, data)


def verify_tmpfs(path: Path) -> None:
    """Raise Fatal unless `path` is a tmpfs that only the current user can access."""
    if filesystem_type(path) != TMPFS_MAGIC:
        raise Fatal(f"{path} is not a tmpfs: refusing to write secrets to disk")
    found = path.stat()
    if found.st_uid != os.geteuid() or stat.S_IMODE(found.st_mode) & 0o077:
        raise Fatal(
            f"{path} is accessible to other users (mode {stat.S_IMODE(found.st_mode):04o}): chmod 0700 {path}"
        )
