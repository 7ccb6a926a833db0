"""Finds damage in etcd's write-ahead log that etcd would take for a torn write.

Newer releases of etcd 3.5 truncate the log at a record that reaches past the end of the file, which drops committed
entries if the record's length is garbage. A torn write leaves either the true length or zeros, because lengths are
aligned within a sector."""

from pathlib import Path

_MAX_RECORD = 64 << 20
"""Far above the largest request that etcd accepts."""
_LENGTH_BYTES = 8


def impossible_record(file: Path) -> int | None:
    """Return the offset of the first record whose length etcd cannot have written. Blocking."""
    with file.open("rb") as log:
        while len(header := log.read(_LENGTH_BYTES)) == _LENGTH_BYTES and any(header):
            length = int.from_bytes(header[:7], "little")
            if length > _MAX_RECORD:
                return log.tell() - _LENGTH_BYTES
            padding = header[7] & 0b111
            log.seek(length + padding, 1)
    return None
