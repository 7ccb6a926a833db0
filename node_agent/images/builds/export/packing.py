"""Packs an overlay's upper directory as the tar archive of an image layer.

The archive depends only on the directory's contents, so packing it again gives the same digest. overlayfs's markers of
deleted files become those of the OCI image specification. Nothing may write to the directory meanwhile."""

import hashlib
import os
import posixpath
import stat
import tarfile
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path

from node_agent.images.builds.copy.writer import is_kept_attribute
from node_agent.images.builds.export.tar_headers import encode_header
from node_agent.images.builds.layers.overlay import attribute_prefix
from node_agent.images.store.image_files import file_contents
from node_agent.images.store.manifests import Blob

_WHITEOUT, _OPAQUE = ".wh.", ".wh..wh..opq"
_TYPES = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFCHR: tarfile.CHRTYPE,
    stat.S_IFBLK: tarfile.BLKTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
}
_CHUNK = 1 << 20
_END = bytes(2 * tarfile.BLOCKSIZE)
EMPTY = Blob(f"sha256:{hashlib.sha256(_END).hexdigest()}", len(_END))
"""The archive of a step that changed nothing."""


def pack(layer: Path, directory: Path, cancelled: threading.Event) -> Blob:
    """Write a layer's archive into `directory`, named after its digest. Blocks, and raises OSError."""
    digest, unnamed = hashlib.sha256(), directory / "packing"
    with unnamed.open("wb") as file:
        for chunk in _in_chunks(_archive(str(layer))):
            if cancelled.is_set():
                raise InterruptedError
            digest.update(chunk)
            file.write(chunk)
        size = file.tell()
    unnamed.rename(directory / digest.hexdigest())
    return Blob(f"sha256:{digest.hexdigest()}", size)


def _in_chunks(parts: Iterator[bytes]) -> Iterator[bytearray]:
    chunk = bytearray()
    for part in parts:
        chunk += part
        if len(chunk) >= _CHUNK:
            yield chunk
            chunk = bytearray()
    yield chunk


def _archive(root: str) -> Iterator[bytes]:
    for member in _members(root):
        yield encode_header(member)
        if member.size:
            yield from file_contents(f"{root}/{member.name}", member.size)
            yield bytes(-member.size % tarfile.BLOCKSIZE)
    yield _END


def _members(root: str) -> Iterator[tarfile.TarInfo]:
    first_names: dict[int, str] = {}  # of the files with several hard links, by inode
    for name, status in _walk(root):
        if stat.S_ISSOCK(status.st_mode):
            continue
        if stat.S_ISCHR(status.st_mode) and status.st_rdev == 0:
            parent, deleted = posixpath.split(name)
            yield tarfile.TarInfo(posixpath.join(parent, _WHITEOUT + deleted))
            continue
        path = f"{root}/{name}"
        attributes = _read_attributes(path)
        member = _describe(name, path, status, attributes)
        if status.st_nlink > 1 and member.isreg():
            first_name = first_names.setdefault(status.st_ino, name)
            if first_name != name:
                member.type, member.linkname, member.size = tarfile.LNKTYPE, first_name, 0
        yield member
        if member.isdir() and attributes.get(f"{attribute_prefix()}opaque") == b"y":
            yield tarfile.TarInfo(f"{name}/{_OPAQUE}")


def _walk(root: str) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the paths below `root` in sorted order, each directory before its contents."""
    pending = _names_descending(root)
    while pending:
        name = pending.pop()
        status = os.lstat(f"{root}/{name}")
        yield name, status
        if stat.S_ISDIR(status.st_mode):
            pending += (f"{name}/{child}" for child in _names_descending(f"{root}/{name}"))


def _names_descending(directory: str) -> list[str]:
    with os.scandir(directory) as entries:
        return sorted((entry.name for entry in entries), reverse=True)


def _describe(
    name: str, path: str, status: os.stat_result, attributes: Mapping[str, bytes]
) -> tarfile.TarInfo:
    member = tarfile.TarInfo(name)
    member.type, member.mode = _TYPES[stat.S_IFMT(status.st_mode)], stat.S_IMODE(status.st_mode)
    member.uid, member.gid = status.st_uid, status.st_gid
    member.mtime = status.st_mtime_ns // 1_000_000_000
    member.pax_headers = {
        f"SCHILY.xattr.{key}": value.decode(errors="surrogateescape")
        for key, value in attributes.items()
        if is_kept_attribute(key)
    }
    if member.isreg():
        member.size = status.st_size
    elif member.issym():
        member.linkname = os.readlink(path)  # noqa: PTH115 - Path would normalize the target
    elif member.isdev():
        member.devmajor, member.devminor = os.major(status.st_rdev), os.minor(status.st_rdev)
    return member


def _read_attributes(path: str) -> Mapping[str, bytes]:
    names = sorted(os.listxattr(path, follow_symlinks=False))
    return {name: os.getxattr(path, name, follow_symlinks=False) for name in names}
