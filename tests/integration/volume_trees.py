"""Fills, changes and describes a volume's files, to compare it with its copy."""

# File names here are arbitrary bytes, which pathlib does not accept.
# ruff: noqa: PTH101, PTH102, PTH103, PTH104, PTH108, PTH115, PTH118, PTH120, PTH211

import os
import shutil
import stat
import struct
from pathlib import Path

CAPABILITY = struct.pack("<IIIII", 0x02000001, 1 << 10, 0, 0, 0)


def _write(path: bytes, data: bytes = b"x", mode: int = 0o644) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "wb") as file:
        file.write(data)
    os.chmod(path, mode)


def fill_tree(root: bytes) -> None:
    for name in (b"a", b"new\nline", b"\xff\xfe raw", b"-dash", b" space ", b"back\\slash\\n", b"x" * 255):
        _write(root + b"/" + name)
    _write(root + b"/d1/d2/f", mode=0o4755)
    _write(root + b"/own", mode=0o6751)
    os.chown(root + b"/own", 1234, 4321)
    os.setxattr(root + b"/own", "security.capability", CAPABILITY)
    os.utime(root + b"/own", ns=(10**18 + 123456789, 10**18 + 987654321))
    os.link(root + b"/a", root + b"/hard")
    os.symlink(b"/nowhere\xff", root + b"/sym")
    os.lchown(root + b"/sym", 77, 88)
    os.mkfifo(root + b"/fifo")
    os.mknod(root + b"/null", 0o020666, os.makedev(1, 3))
    _write(root + b"/hole", b"")
    os.truncate(root + b"/hole", 1 << 30)
    os.mkdir(root + b"/empty", 0o1777)
    os.setxattr(root + b"/a", "user.k\u00e9", b"v\0\n=")
    _write(root + b"/".join([b"", *([b"n" * 100] * 12), b"leaf"]))
    os.chown(root, 999, 999)
    os.chmod(root, 0o750)


def change_tree(root: bytes) -> None:
    """Make the changes that a service might make between two passes, such as files that become directories, and
    symlinks that point outside."""
    for name in (b"own", b"a", b"new\nline"):
        os.unlink(root + b"/" + name)
    shutil.rmtree(root + b"/d1")
    os.symlink(b"/etc", root + b"/d1")
    os.mkdir(root + b"/new\nline")
    os.rename(root + b"/empty", root + b"/renamed")
    os.rename(root + b"/" + b"n" * 100, root + b"/short")
    os.link(root + b"/hard", root + b"/again")
    os.setxattr(root + b"/-dash", "user.z", b"1")
    _write(root + b"/ late/ x/\ty")


def describe_tree(root: Path) -> dict[bytes, object]:
    """Return all content and metadata of a directory and the files below it."""
    found: dict[bytes, object] = {}
    top = os.fsencode(root)
    for directory, directories, files in os.walk(top):
        for name in [b"", *directories, *files] if directory == top else [*directories, *files]:
            path = os.path.join(directory, name)
            status = os.lstat(path)
            plain = stat.S_ISREG(status.st_mode)
            found[os.path.relpath(path, top)] = (
                (status.st_mode, status.st_uid, status.st_gid, status.st_nlink, status.st_rdev),
                (status.st_mtime_ns, status.st_size, status.st_blocks) if plain else status.st_mtime_ns,
                os.readlink(path) if stat.S_ISLNK(status.st_mode) else b"",
                Path(os.fsdecode(path)).read_bytes() if plain and status.st_size < 1 << 20 else b"",
                {
                    k: os.getxattr(path, k, follow_symlinks=False)
                    for k in os.listxattr(path, follow_symlinks=False)
                },
            )
    return found
