"""Reads the file systems that a machine is meant to mount from fstab(5)."""

import os
import re
from dataclasses import dataclass
from pathlib import Path

_OCTAL_ESCAPE = re.compile(rb"\\([0-3][0-7]{2})")


@dataclass(frozen=True, slots=True)
class FstabEntry:
    mount_point: Path
    bind_source: Path | None = None


def read_fstab(path: Path) -> list[FstabEntry]:
    """Return the entries that have a mount point. Those with `noauto` count: an encrypted disk is mounted by hand."""
    try:
        lines = path.read_bytes().splitlines()
    except FileNotFoundError:
        return []
    return [entry for line in lines if (entry := _parse_line(line))]


def _parse_line(line: bytes) -> FstabEntry | None:
    fields = [_unescape(field) for field in line.split()]
    if len(fields) < 3 or line.lstrip().startswith(b"#") or any("\0" in field for field in fields):
        return None
    source, mount_point, kind = fields[:3]
    if kind in ("swap", "ignore") or not mount_point.startswith("/"):
        return None
    options = fields[3].split(",") if len(fields) > 3 else []
    is_bind = source.startswith("/") and ("bind" in options or "rbind" in options)
    return FstabEntry(Path(mount_point), Path(source) if is_bind else None)


def _unescape(field: bytes) -> str:
    return os.fsdecode(_OCTAL_ESCAPE.sub(lambda escape: bytes([int(escape[1], 8)]), field))
