"""Unpacks the archives of ADD. As in BuildKit, an archive's names and links resolve as if the destination were /."""

import os
import posixpath
import stat
import tarfile
from collections.abc import Iterator
from pathlib import Path

from node_agent.images.builds.copy.paths import file_type, locate
from node_agent.images.builds.copy.writer import Metadata, Owner, Writer, is_kept_attribute, set_time
from node_agent.images.builds.tar_reading import MALFORMED, read_archive, starts_like_archive
from node_agent.storage import confined
from pyswarm.errors import Invalid

_CHUNK = 1 << 18
_ATTRIBUTE_HEADER = "SCHILY.xattr."
_NODES = {tarfile.CHRTYPE: stat.S_IFCHR, tarfile.BLKTYPE: stat.S_IFBLK, tarfile.FIFOTYPE: stat.S_IFIFO}


def is_archive(path: str) -> bool:
    """Return whether a file starts like a tar archive, which may be compressed. Its name does not count."""
    return file_type(path) == stat.S_IFREG and starts_like_archive(path)


def unpack(path: str, destination: str, writer: Writer) -> None:
    """Unpack an archive into a resolved path. Its entries replace existing files, but directories are merged."""
    writer.make_directories(destination)
    directory_times: dict[str, int] = {}
    try:
        with read_archive(path, keep_members=False) as archive:
            while (member := archive.next()) is not None:
                writer.check_stop()
                _extract(archive, member, destination, writer)
                if member.isdir():
                    directory_times[member.name] = _metadata(member).mtime_ns
        for name, mtime_ns in directory_times.items():
            directory = locate(destination, name)  # again, since a later entry may have made a parent a link
            if file_type(directory) == stat.S_IFDIR:
                set_time(directory, mtime_ns)
    except (*MALFORMED, OSError) as error:
        if isinstance(error, OSError) and error.errno is not None:  # about the destination, not the archive
            raise
        raise Invalid(f"cannot unpack {posixpath.basename(path)}: {error}") from error


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, destination: str, writer: Writer) -> None:
    path = locate(destination, member.name)
    if path == destination:
        if not member.isdir():
            raise tarfile.ExtractError(f"the entry {member.name!r} would replace the destination")
        return  # the destination keeps its owner and mode
    metadata = _metadata(member)
    existing = file_type(path)
    if existing == stat.S_IFDIR and member.isdir():
        writer.set_metadata(path, metadata)
        return
    if existing is None:
        # In Docker, a directory that the archive does not list ignores --chown, and always has the mode 755.
        Writer().make_directories(posixpath.dirname(path), inherit_setgid=False)
    else:
        confined.remove(Path(path))

    if member.isdir():
        os.mkdir(path)
        writer.set_metadata(path, metadata)
    elif member.issym():
        writer.make_symlink(path, member.linkname, metadata)
    elif member.islnk():
        os.link(locate(destination, member.linkname), path, follow_symlinks=False)
    elif member.type in _NODES:
        writer.make_node(path, os.makedev(member.devmajor, member.devminor), metadata)
    else:
        writer.write_file(path, _chunks(archive, member), metadata)


def _chunks(archive: tarfile.TarFile, member: tarfile.TarInfo) -> Iterator[bytes]:
    content = archive.extractfile(member)
    assert content is not None
    with content:
        while chunk := content.read(_CHUNK):
            yield chunk


def _metadata(member: tarfile.TarInfo) -> Metadata:
    attributes: dict[str, bytes] = {}
    for header, value in member.pax_headers.items():
        name = header.removeprefix(_ATTRIBUTE_HEADER)
        if header.startswith(_ATTRIBUTE_HEADER) and is_kept_attribute(name):
            attributes[name] = value.encode(errors="surrogateescape")
    mode = _NODES.get(member.type, 0) | stat.S_IMODE(member.mode)
    return Metadata(mode, Owner(member.uid, member.gid), int(member.mtime * 10**9), attributes)
