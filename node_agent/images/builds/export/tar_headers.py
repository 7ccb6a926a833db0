"""Encodes tar headers exactly as `tarfile` does, which would take half of the time to pack a layer of small files."""

import struct
import tarfile

_BEFORE_CHECKSUM = struct.Struct("100s48s")
"""The name, and then the mode, owner, group, size and time as octal text."""
_AFTER_CHECKSUM = struct.pack("c100x8s247x", tarfile.REGTYPE, tarfile.POSIX_MAGIC)
_FIXED_SUM = sum(b" " * 8 + _AFTER_CHECKSUM)
"""The checksum adds up all bytes, counting its own as spaces."""


def encode_header(member: tarfile.TarInfo) -> bytes:
    """Return a member's header in the pax format. The member has a whole-second time, and no names of owners."""
    if not _is_ordinary_file(member):
        return member.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")
    numbers = (
        f"{member.mode:07o}\0{member.uid:07o}\0{member.gid:07o}\0{member.size:011o}\0{member.mtime:011o}\0"
    )
    start = _BEFORE_CHECKSUM.pack(member.name.encode(), numbers.encode())
    return start + b"%06o\0 " % (sum(start) + _FIXED_SUM) + _AFTER_CHECKSUM


def _is_ordinary_file(member: tarfile.TarInfo) -> bool:
    """Return whether a member is a regular file that needs no extended header."""
    return (
        member.type == tarfile.REGTYPE
        and not member.pax_headers
        and member.name.isascii()
        and len(member.name) <= tarfile.LENGTH_NAME
        and max(member.uid, member.gid) < 8**7
        and member.size < 8**11
        and 0 <= member.mtime < 8**11
    )
