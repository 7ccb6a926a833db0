"""What etcd's log says about why it went away."""

from __future__ import annotations

import contextlib
import json
import os
import re
from pathlib import Path

from pyswarm.errors import Fatal, PyswarmError, Unavailable

_LEAST_SPACE = 64 * 1024
"""Bytes free on its disk, below which etcd can hardly work."""


class MemberRemoved(Fatal):
    """The cluster has removed this member for good; its data directory is of no more use."""


class PeersSilent(Unavailable):
    """A joining member could not reach the others in time: it is started again."""


_CORRUPT = re.compile(
    r"wal: |walpb|proto: |crc mismatch|max entry size limit|freepages|invalid database|checksum error|"
    r"version mismatch|failed to recover|snap: |snapshot file|file size too small|page \d+|"
    r"openBackend|bbolt|wrong wireType|illegal wireType|invalid page type|unexpected EOF|corrupt|WAL|"
    r"mvcc\.\(\*store\)|membership\.|datadir contains|"
    r"cannot use none as id"  # etcd 3.5, when the damage hides the member id at the start of its log
)


_TROUBLE = re.compile(r'"level":"(fatal|panic)"|^panic: |^fatal error: |^unexpected fault')


_REASONS = (
    (r"listen tcp [^ ]+: bind: address already in use", "another program uses the port"),
    (r"bind: cannot assign requested address", "the machine does not have the address"),
    (r"no space left on device", "the disk is full: free some space"),
    (r"permission denied", "its files cannot be opened"),
    (r"input/output error", "the disk reports errors: look at the kernel's log (dmesg)"),
    (r"read-only file system", "the file system is read-only"),
    (r"too many open files", "too many files are open: raise the limit (ulimit -n)"),
    (r"cannot allocate memory|out of memory", "the machine has no memory left"),
)


def diagnose(text: str, directory: Path) -> PyswarmError:
    """What the end of etcd's log says about why it stopped: Fatal where a new start cannot help."""
    if "permanently removed" in text or "member has been removed" in text or "was removed from" in text:
        return MemberRemoved(
            f"the other managers have taken this one out of their group, so its data in {directory} are of no more "
            "use: it joins anew if its node is to be a manager; where no manager knows the node any more, run "
            "`pyswarm leave --force`"
        )
    if "could not retrieve cluster information" in text:
        return PeersSilent("etcd cannot join: the other managers do not answer on their etcd peer port")
    lines = text.splitlines()
    if not lines and (why := disk_trouble(directory)):
        return Unavailable(f"etcd cannot run: {why}")
    first = next((i for i, line in enumerate(lines) if _TROUBLE.search(line)), None)
    trouble = "\n".join(lines[first:]) if first is not None else ""
    said = _gist(lines[first]) if first is not None else "it said nothing"
    for pattern, reason in _REASONS:
        if found := re.search(pattern, trouble):
            return Unavailable(f"etcd cannot run: {reason} ({found[0]})")
    if _CORRUPT.search(trouble):
        return damaged(directory, said)
    return Unavailable(f"etcd stopped ({said})")


def disk_trouble(directory: Path) -> str:
    """Why nothing can be written there, not even etcd's log; "" if it can."""
    try:
        disk = os.statvfs(directory)
    except OSError as error:
        return f"{directory}: {error.strerror}"
    if disk.f_flag & os.ST_RDONLY:
        return f"the file system of {directory} is read-only: look at the kernel's log (dmesg)"
    if disk.f_bavail * disk.f_frsize < _LEAST_SPACE:
        return f"the disk of {directory} is full: free some space"
    return ""


def damaged(directory: Path, why: str) -> Fatal:
    """The error for data that no restart will mend."""
    return Fatal(
        f"etcd's data in {directory} is damaged ({why}). With other managers up: `pyswarm leave --force` "
        "here and join again. Otherwise copy the directory to a safe place, run `pyswarm leave --force` and start "
        "from a backup with `pyswarm restore FILE`"
    )


def _gist(line: str) -> str:
    """The message and error of one of etcd's JSON lines, or the line."""
    with contextlib.suppress(ValueError):
        entry = json.loads(line)
        if isinstance(entry, dict):
            return ": ".join(str(entry[key]) for key in ("msg", "error") if entry.get(key))
    return line[:200]
