"""Reads etcd's log to find out why etcd exited."""

import contextlib
import json
import os
import re
from pathlib import Path

from pyswarm.errors import Fatal, PyswarmError, Unavailable
from pyswarm.host import full_disk

_MIN_FREE_SPACE = 64 * 1024
"""The free disk space, in bytes, below which the disk counts as full for etcd."""


class MemberRemoved(Fatal):
    """Raised when the cluster has permanently removed this etcd member, so that its data directory can no longer be
    used."""


class DataDamaged(Fatal):
    """Raised when etcd's log, database or snapshot is corrupt or missing. See `manager.startup.repair`."""


class PeersUnreachable(Unavailable):
    """Raised when a joining etcd member could not reach the other members in time. The manager then restarts etcd."""


_CORRUPT = re.compile(
    r"wal: |walpb|proto: |crc mismatch|max entry size limit|freepages|invalid database|checksum error|"
    r"version mismatch|failed to recover|snap: |snapshot file|file size too small|page \d+|"
    r"openBackend|bbolt|wrong wireType|illegal wireType|invalid page type|unexpected EOF|corrupt|WAL|"
    r"mvcc\.\(\*store\)|membership\.|datadir contains|"
    r"is out of range \[|failed to find database snapshot|failed to unmarshal|"
    r"cannot use none as id"  # etcd 3.5, when the damage hides the member id at the start of its log
)


_FATAL_LINE = re.compile(r'"level":"(fatal|panic)"|^panic: |^fatal error: |^unexpected fault')


_REASONS = (
    (r"listen tcp [^ ]+: bind: address already in use", "another program uses the port that etcd needs"),
    (
        r"bind: cannot assign requested address",
        "this machine does not have the IP address that etcd should listen on",
    ),
    (r"no space left on device|disk quota exceeded", f"the disk is full: {full_disk.REMEDY}"),
    (r"file already locked|resource temporarily unavailable", "a file or resource that it needs is in use"),
    (r"permission denied|operation not permitted", "etcd's files cannot be opened: check their permissions"),
    (r"input/output error", "the disk reports errors: check the kernel log (dmesg)"),
    (r"read-only file system", "the file system is read-only"),
    (r"too many open files", "too many files are open: raise the limit (ulimit -n)"),
    (r"cannot allocate memory|out of memory", "the machine has no memory left"),
)


def diagnose(text: str, directory: Path) -> PyswarmError:
    """Return the error that the end of etcd's log indicates. It is Fatal if a restart cannot help."""
    if "permanently removed" in text or "member has been removed" in text or "was removed from" in text:
        return MemberRemoved(
            f"the other managers have removed this manager from Raft, so its etcd data in {directory} can no "
            "longer be used: the manager rejoins if its node is still a manager; if the node was removed "
            "from the cluster, run `pyswarm leave --force`"
        )
    if "could not retrieve cluster information" in text:
        return PeersUnreachable("etcd cannot join: the other managers do not answer on their etcd peer port")
    lines = text.splitlines()
    first = next((i for i, line in enumerate(lines) if _FATAL_LINE.search(line)), None)
    fatal_lines = "\n".join(lines[first:]) if first is not None else ""
    summary = _log_message(lines[first]) if first is not None else "no error was logged"
    for pattern, reason in _REASONS:
        if found := re.search(pattern, fatal_lines):
            return Unavailable(f"etcd cannot run: {reason} ({found[0]})")
    # A full disk can cut the log off anywhere, even so that its end reads like a report of damaged data.
    if why := disk_error(directory):
        return Unavailable(f"etcd cannot run: {why}")
    if _CORRUPT.search(fatal_lines):
        return damaged(directory, summary)
    return Unavailable(f"etcd stopped ({summary})")


def disk_error(directory: Path) -> str:
    """Return why nothing can be written to the directory, not even etcd's log, or "" if it is writable."""
    try:
        disk = os.statvfs(directory)
    except FileNotFoundError:
        return ""
    except OSError as error:
        return f"{directory}: {error.strerror}"
    if disk.f_flag & os.ST_RDONLY:
        return f"the file system of {directory} is read-only: check the kernel log (dmesg)"
    if disk.f_bavail * disk.f_frsize < _MIN_FREE_SPACE:
        return f"the disk of {directory} is full: {full_disk.REMEDY}"
    return full_disk.problem(directory)


def damaged(directory: Path, why: str) -> DataDamaged:
    return DataDamaged(f"etcd's data in {directory} is damaged ({why})")


def _log_message(line: str) -> str:
    """Return the message and error from one of etcd's JSON log lines, or else the line itself."""
    with contextlib.suppress(ValueError):
        entry = json.loads(line)
        if isinstance(entry, dict):
            return ": ".join(str(entry[key]) for key in ("msg", "error") if entry.get(key))
    return line[:200]
