"""Works inside directories that a container controls: volumes, writable layers and root file systems.

The agent is root and is not subject to a container's device rules. At any moment, a container can replace one of its
names with a symlink, a device or a pipe. So the agent never opens such a name, and uses two kinds of paths instead:

- A *pinned* path, `/proc/self/fd/N`, stands for an O_PATH descriptor. Pinning opens nothing, and the path refers to the
  same file until the block ends, whatever happens to its name. It is safe for stat, chown, chmod, utime, extended
  attributes and listing. Open it only with `open_regular` or `overwrite_regular`.
- A *located* path is one name in a pinned directory. It is safe only for calls that do not follow the name: lstat,
  lchown, mkdir, mknod, symlink, rename, unlink, rmdir, `durable.write`, and `entry` and `create_file` here.

Every `root` argument is a pinned path, or a path that no container can change. Errors are OSErrors. All calls block.
"""

import ctypes
import errno
import os
import posixpath
import stat
from collections.abc import Generator, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from io import BufferedReader
from pathlib import Path, PurePosixPath
from typing import BinaryIO

from pyswarm.host import durable
from pyswarm.host.statfs import filesystem_type

REPLACED = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)
"""The errors which mean that a name was removed, or that a directory on the way to it was replaced."""

_libc = ctypes.CDLL(None, use_errno=True)
_SYS_OPENAT2 = 437  # on every architecture
_RESOLVE_NO_MAGICLINKS, _RESOLVE_NO_SYMLINKS, _RESOLVE_IN_ROOT = 0x02, 0x04, 0x10
_MAX_ATTEMPTS = 32
"""openat2(2) fails with EAGAIN if anything on the machine is renamed or mounted while it resolves a `..`."""
_KERNEL_FILESYSTEMS = (0x9FA0, 0x62656572, 0x27E0EB, 0x63677270)
"""proc, sysfs, cgroup and cgroup2. Their files look regular, but act with the privileges of whoever opens them."""

_descriptors = Path("/proc/self/fd")


def chroot(root: Path | str) -> None:
    """Change this process's root directory. Pinned paths keep working, and do not depend on the new root's /proc: they
    become relative to the working directory, which must not change afterwards, and for which `os.getcwd` fails."""
    global _descriptors
    os.chdir(_descriptors)
    os.chroot(root)
    _descriptors = Path()


@contextmanager
def holding(descriptor: int) -> Generator[Path]:
    """Yield the pinned path of a descriptor, and close the descriptor afterwards."""
    try:
        yield _descriptors / str(descriptor)
    finally:
        os.close(descriptor)


def open_in_root(root: Path | str, name: str, flags: int = 0, *, symlinks: bool = True) -> int:
    """Return an O_PATH descriptor of `name`, resolved as if `root` were /: neither `..` nor a symlink leads out.

    Raises ELOOP for a link of /proc, such as `/proc/1/exe`, and without `symlinks` for any symlink."""
    resolve = _RESOLVE_IN_ROOT | (_RESOLVE_NO_MAGICLINKS if symlinks else _RESOLVE_NO_SYMLINKS)
    how = (ctypes.c_uint64 * 3)(os.O_PATH | os.O_CLOEXEC | flags, 0, resolve)  # struct open_how
    relative = os.fsencode(name.lstrip("/") or ".")
    base = os.open(root, os.O_PATH | os.O_DIRECTORY)
    try:
        for _ in range(_MAX_ATTEMPTS):
            descriptor = _libc.syscall(_SYS_OPENAT2, base, relative, how, ctypes.c_size_t(ctypes.sizeof(how)))
            if descriptor >= 0:
                return descriptor
            if ctypes.get_errno() != errno.EAGAIN:
                break
        # EXDEV: the name was moved out of `root` during the lookup.
        code = errno.ENOENT if ctypes.get_errno() == errno.EXDEV else ctypes.get_errno()
        raise OSError(code, os.strerror(code), name)
    finally:
        os.close(base)


def path_in_root(
    root: Path | str, name: str, *, directory: bool = False, symlinks: bool = True
) -> AbstractContextManager[Path]:
    """Pin `name`, which is resolved as in `open_in_root`."""
    return holding(open_in_root(root, name, os.O_DIRECTORY if directory else 0, symlinks=symlinks))


@contextmanager
def pinned(root: Path, name: str) -> Generator[Path | None]:
    """Pin `name`, or yield None if it is missing, is a symlink, or lies behind one."""
    with ExitStack() as stack:
        try:
            path = stack.enter_context(path_in_root(root, name, symlinks=False))
        except OSError as error:
            if error.errno not in REPLACED:
                raise
            path = None
        yield path


@contextmanager
def located(root: Path, name: str) -> Generator[Path | None]:
    """Locate `name`, or yield None if its parent is no directory or lies behind a symlink."""
    parent, base = posixpath.split(name)
    with pinned(root, f"{parent}/.") as directory:
        yield directory and directory / base


def entry(path: Path | str) -> AbstractContextManager[Path]:
    """Pin whatever a located path names. A symlink is pinned itself, and `link_target` reads it."""
    return holding(os.open(path, os.O_PATH | os.O_NOFOLLOW))


def link_target(path: Path) -> str:
    """Return the target of a pinned symlink."""
    return os.readlink("", dir_fd=int(path.name))


def open_regular(path: Path, flags: int = 0) -> BufferedReader:
    """Open a pinned path for reading. Raises EINVAL, without opening it, unless it is a regular file."""
    return open(_reopen(path, os.O_RDONLY | flags), "rb")


def overwrite_regular(path: Path) -> BinaryIO:
    """Like `open_regular`, but empty the file and open it for writing."""
    return open(_reopen(path, os.O_WRONLY | os.O_TRUNC), "wb")


def _reopen(path: Path, flags: int) -> int:
    assert path.parent == _descriptors, "only a pinned path cannot change between the check and the open"
    if not path.is_file() or filesystem_type(path) in _KERNEL_FILESYSTEMS:
        raise OSError(errno.EINVAL, "Not a regular file")
    return os.open(path, flags)


@contextmanager
def create_file(path: Path) -> Generator[tuple[BinaryIO, Path]]:
    """Create a private file at a located path, and yield it with its pinned path. Raises FileExistsError if the name
    is taken, even by a symlink."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with holding(descriptor) as created, open(descriptor, "wb", closefd=False) as file:
        yield file, created


def make_directories(root: Path, name: str) -> None:
    """Create the directory `name` and its missing parents. Symlinks resolve within `root`."""
    path = PurePosixPath("/", name)
    for directory in (*path.parents[-2::-1], path):
        with path_in_root(root, str(directory.parent), directory=True) as parent, suppress(FileExistsError):
            (parent / directory.name).mkdir()


def set_owner_and_mode(path: Path, uid: int, gid: int, mode: int) -> None:
    """Set a pinned path's owner and then its mode, since chown clears the set-user-ID bit. A symlink has no mode."""
    os.chown(path, uid, gid)
    if not stat.S_ISLNK(path.stat().st_mode):
        path.chmod(stat.S_IMODE(mode))


def sync(root: Path, name: str) -> None:
    """Write `name` to the disk if it is a directory or a regular file. Other kinds are synced with their directory."""
    with pinned(root, name) as path:
        if path is not None and (path.is_file() or path.is_dir()):
            durable.sync(path)


def walk(root: Path) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the name and lstat result of everything below `root`, parents first. Names that vanish are left out."""
    pending = [""]
    while pending:
        with pinned(root, f"{(parent := pending.pop())}.") as directory:
            if directory is None:
                continue
            with os.scandir(directory) as children:
                for child in children:  # one by one: there may be millions
                    try:
                        status = child.stat(follow_symlinks=False)
                    except FileNotFoundError:
                        continue
                    if stat.S_ISDIR(status.st_mode):
                        pending.append(f"{parent}{child.name}/")
                    yield parent + child.name, status


def remove(path: Path) -> None:
    """Remove a located path and everything below it, if it exists. `shutil.rmtree` would open the names."""
    with suppress(FileNotFoundError), entry(path) as top:
        for name in reversed([name for name, _ in walk(top)] if top.is_dir() else []):
            with located(top, name) as child:
                if child is not None:
                    _remove_name(child)
    _remove_name(path)


def _remove_name(path: Path) -> None:
    with suppress(FileNotFoundError):
        (path.rmdir if stat.S_ISDIR(path.lstat().st_mode) else path.unlink)()
