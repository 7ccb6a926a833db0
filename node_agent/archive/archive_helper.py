"""A helper process that chroots into a container's root, and then accesses the container's files.

Arguments: `PLACE stat PATH | read PATH [STAGE RESERVE] | write PATH [keep] [owner=UID:GID] [any-kind] [handed-over]`.

PLACE is a JSON object with the container's `root` and the `mounts` (source, target, read-only) to set up in it. For
STAGE and RESERVE, see `read_staged`. For
`keep`, `owner` and `any-kind`, see the function `write`. With `handed-over`, standard input is a socket from the Engine
API server (see `streams.receive_archive`). An error is written to standard error as one line of JSON.

The container may be hostile, and its image may be empty. Therefore:

- The chroot makes the kernel resolve every path inside the container's root.
- Files are accessed through `storage.confined`, so no device or pipe is opened, and no link of /proc is followed.
- No program from the image is run.
- No code is loaded from the image, which was the cause of CVE-2019-14271 in `docker cp`. All modules are imported
  before the chroot, and nearly all are from the standard library.
"""

import array
import bz2
import ctypes
import encodings.idna
import errno
import gzip
import inspect
import json
import lzma
import os
import posixpath
import socket
import stat
import sys
import tarfile
import time
import zlib
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any, BinaryIO

from node_agent.archive import tar_files
from node_agent.archive.staging import Stage
from node_agent.archive.streams import CHUNK_SIZE, ForwardOnlyReader, receive_archive
from node_agent.archive.tar_files import HelperError
from node_agent.storage import confined

PRELOADED = (array, bz2, encodings.idna, gzip, inspect, lzma, zlib)
"""Modules that contextlib, socket and tarfile would import lazily. They are imported up front, because nothing may be
imported after the chroot.
"""

# The file type bits of Go's os.FileMode, which Docker clients expect.
_KINDS = (
    (stat.S_IFDIR, 1 << 31),
    (stat.S_IFLNK, 1 << 27),
    (stat.S_IFIFO, 1 << 25),
    (stat.S_IFSOCK, 1 << 24),
    (stat.S_IFCHR, 1 << 26 | 1 << 21),
    (stat.S_IFBLK, 1 << 26),
)
_FLAGS = ((stat.S_ISUID, 1 << 23), (stat.S_ISGID, 1 << 22), (stat.S_ISVTX, 1 << 20))


_WIDE: Mapping[str, Any] = {"bufsize": CHUNK_SIZE, "copybufsize": CHUNK_SIZE}


def to_client_error(error: Exception, path: str) -> HelperError:
    """Convert an exception from accessing `path` in the container into the error that the client gets."""
    if isinstance(error, HelperError):
        return error
    if isinstance(error, FileNotFoundError):
        return HelperError("NoSuchFile", f"Could not find the file {path} in the container")
    if isinstance(error, OSError) and error.errno == errno.EROFS:
        # Only writes cause EROFS, so this runs after the chroot.
        on_rootfs = Path(error.filename or path).parent.stat().st_dev == Path("/").stat().st_dev
        return HelperError(
            "Invalid", f"{'container rootfs' if on_rootfs else 'mounted volume'} is marked read-only"
        )
    return HelperError("Invalid", f"{path}: {error}")


# mount(2), open_tree(2), move_mount(2): the system calls' numbers are the same on every architecture.
_OPEN_TREE, _MOVE_MOUNT = 428, 429
_CLONE_NEWNS = 0x20000
_PRIVATE = 1 << 18 | 1 << 14
_READ_ONLY = 1 << 5 | 1 << 12 | 1
_AT_FDCWD = -100
_COPY = 1 | 0x8000 | os.O_CLOEXEC
_BETWEEN_DESCRIPTORS = 0x4 | 0x40


def enter(view: Mapping[str, Any]) -> None:
    """Chroot into the container's root file system, and set up its mounts. This also clears `sys.path`, so that no
    Python module can be imported from the container."""
    mounts: Sequence[tuple[str, str, bool]] = view.get("mounts") or ()
    libc = ctypes.CDLL(None, use_errno=True)
    if mounts:
        _checked(libc.unshare(_CLONE_NEWNS), "/")
        _checked(libc.mount(None, b"/", None, ctypes.c_ulong(_PRIVATE), None), "/")
    trees = [
        _checked(libc.syscall(_OPEN_TREE, _AT_FDCWD, os.fsencode(mount[0]), _COPY), mount[0])
        for mount in mounts
    ]
    confined.chroot(view["root"])
    for tree, (_, target, read_only) in zip(trees, mounts, strict=True):
        with confined.holding(tree) as mounted:
            _create_mount_point(target, directory=mounted.is_dir())
            point = confined.open_in_root("/", target)
            _checked(libc.syscall(_MOVE_MOUNT, tree, b"", point, b"", _BETWEEN_DESCRIPTORS), target)
            os.close(point)
            if read_only:
                _checked(libc.mount(None, bytes(mounted), None, ctypes.c_ulong(_READ_ONLY), None), target)
    sys.path.clear()
    # Disable user and group name lookups, which would load libraries from the container's root.
    tarfile.__dict__.update(pwd=None, grp=None)


def _checked(result: int, path: str) -> int:
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code), path)
    return result


def _create_mount_point(target: str, *, directory: bool) -> None:
    """Create a missing mount point, as the runtime would."""
    parent, base = posixpath.split(target)
    confined.make_directories(Path("/"), target if directory else parent)
    if not directory:
        with confined.path_in_root("/", parent, directory=True) as path, suppress(FileExistsError):
            os.mknod(path / base, stat.S_IFREG | 0o644)


def go_mode(mode: int) -> int:
    """Convert a stat(2) mode to Go's os.FileMode."""
    kind = next((bits for name, bits in _KINDS if stat.S_IFMT(mode) == name), 0)
    return kind | mode & 0o777 | sum(bits for flag, bits in _FLAGS if mode & flag)


def describe(path: str, root: Path | str = "/") -> dict[str, Any]:
    """Return Docker's ContainerPathStat for a path in `root`."""
    with confined.holding(confined.open_in_root(root, path, os.O_NOFOLLOW)) as entry:
        found = entry.stat()
        link = confined.link_target(entry) if stat.S_ISLNK(found.st_mode) else ""
    if link:
        link = posixpath.normpath(posixpath.join(posixpath.dirname(path), link))
    return {
        "name": base_name(path),
        "size": found.st_size,
        "mode": go_mode(found.st_mode),
        "mtime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(found.st_mtime)),
        "linkTarget": link,
    }


def absolute(path: str) -> str:
    """Return a client's path as an absolute path from the container's root."""
    return "/" + path.lstrip("/")


def base_name(path: str) -> str:
    """Return the path's name in an archive. It is `.` for the contents of a directory (`/etc/.`)."""
    return posixpath.basename(path.rstrip("/")) or "/"


def read(path: str, target: BinaryIO, *, rooted: bool = False) -> None:
    """Write a tar archive of a file or directory to `target`.

    With `rooted`, an archive of `/` has an entry for `/` and absolute names, like the archives of dockerd.
    """
    os.lstat(path)
    name = base_name(path)
    with tarfile.open(fileobj=target, mode="w|", **_WIDE) as tar:
        if name == "/":
            tar_files.pack_root(tar, rooted=rooted)
        else:
            tar_files.pack(tar, path, name)


def read_staged(path: str, target: BinaryIO, stage: Stage) -> None:
    """Like `read`, as of one moment. Standard input is a socket to the agent: a first byte there asks it to freeze the
    container, which it confirms with one, and a second byte lets the container resume."""
    os.lstat(path)
    stage.copy_idle(path)
    os.write(0, b"?")
    os.read(0, 1)
    stage.copy_rest(path, base_name(path))
    os.write(0, b".")
    with tarfile.open(fileobj=target, mode="w|", **_WIDE) as tar:
        stage.write_to(tar)


def write(path: str, source: BinaryIO, *, keep: bool, any_kind: bool = False, owner: str = "") -> None:
    """Extract a tar archive into the directory `path`.

    By default, the files belong to root. With `keep`, they keep the owners recorded in the archive. `owner` (`UID:GID`)
    overrides both. With `any_kind`, a directory may replace a non-directory, and vice versa.
    """
    if not stat.S_ISDIR(Path(path).stat().st_mode):
        raise HelperError("Invalid", "extraction point is not a directory")
    destination = Path(path).resolve()
    stream = ForwardOnlyReader(source)
    if not stream.peek(1):
        return
    # Without the empty name, tarfile would take the stream's and make it absolute, which needs `os.getcwd`.
    with tarfile.open("", "r:" if stream.is_uncompressed() else "r|*", stream, **_WIDE) as tar:
        for member in tar:
            if owner or not keep:
                member.uid, member.gid = map(int, (owner or "0:0").split(":"))
            tar_files.extract(tar, member, destination, any_kind=any_kind)


def main(arguments: Sequence[str]) -> int:
    view, verb, path = json.loads(arguments[0]), arguments[1], absolute("".join(arguments[2:3]))
    try:
        is_staged = verb == "read" and len(arguments) > 3
        stage = Stage(os.open(arguments[3], os.O_RDONLY), int(arguments[4])) if is_staged else None
        enter(view)
        if stage is not None:
            read_staged(path, sys.stdout.buffer, stage)
        elif verb == "stat":
            sys.stdout.write(json.dumps(describe(path)))
        elif verb == "read":
            read(path, sys.stdout.buffer, rooted="mounts" in view)  # an export has no mounts
        elif verb == "write":
            options = arguments[3:]
            stdin_is_socket = "handed-over" in options
            owner = next(
                (option.removeprefix("owner=") for option in options if option.startswith("owner=")), ""
            )
            with (
                receive_archive(socket.socket(fileno=0))
                if stdin_is_socket
                else nullcontext(sys.stdin.buffer) as source
            ):
                write(path, source, keep="keep" in options, any_kind="any-kind" in options, owner=owner)
        return 0
    except (HelperError, tarfile.TarError, OSError) as error:
        refused = to_client_error(error, path)
        sys.stderr.write(json.dumps({"name": refused.name, "text": str(refused)}))
        return 1
