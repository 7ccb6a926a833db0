"""Looks up users and groups in a container's own /etc/passwd and /etc/group."""

import os
from contextlib import suppress
from dataclasses import dataclass

from node_agent.storage import confined
from pyswarm.errors import Invalid

_MAX_FILE = 4 << 20


@dataclass(frozen=True, slots=True)
class User:
    uid: int
    gid: int
    groups: tuple[int, ...] = ()


def resolve(text: str, passwd: str, group: str) -> User:
    """Resolve `user`, `uid`, `user:group` or `uid:gid` from the text of a container's passwd and group files,
    as Docker does. An unknown number is used as it is, and an unknown name raises Invalid. Without a group,
    the user's primary and supplementary groups apply.
    """
    name, separator, group_name = text.partition(":")
    name = name or "0"  # as in `user: "${UID}:${GID}"` with neither variable set
    entry = _passwd_entry(name, passwd)
    if entry is None and not name.isdecimal():
        raise Invalid(f"unable to find user {name}: no matching entries in passwd file")
    login, uid, gid = entry or ("", int(name), 0)
    if separator and group_name:
        return User(uid, _gid(group_name, group))
    others = [number for names, number in _groups(group) if login in names and login]
    return User(uid, gid, tuple(dict.fromkeys(others)))


def _passwd_entry(name: str, passwd: str) -> tuple[str, int, int] | None:
    """Find a user's (login, uid, gid). A login name takes precedence over a number, as in Docker."""
    by_number: tuple[str, int, int] | None = None
    for line in passwd.splitlines():
        fields = line.split(":")
        if len(fields) < 4 or not fields[2].isdecimal() or not fields[3].isdecimal():
            continue
        found = (fields[0], int(fields[2]), int(fields[3]))
        if fields[0] == name:
            return found
        if fields[2] == name and by_number is None:
            by_number = found
    return by_number


def _gid(name: str, group: str) -> int:
    for line in group.splitlines():
        fields = line.split(":")
        if len(fields) >= 3 and fields[0] == name and fields[2].isdecimal():
            return int(fields[2])
    if name.isdecimal():
        return int(name)
    raise Invalid(f"unable to find group {name}: no matching entries in group file")


def _groups(group: str) -> list[tuple[list[str], int]]:
    """Return (members, gid) for each line of a group file."""
    result: list[tuple[list[str], int]] = []
    for line in group.splitlines():
        fields = line.split(":")
        if len(fields) >= 4 and fields[2].isdecimal():
            result.append((fields[3].split(","), int(fields[2])))
    return result


def of_process(pid: int, text: str) -> User:
    """Resolve a user with the passwd and group files of the container in which `pid` runs."""
    return in_root(f"/proc/{pid}/root", text)


def in_root(root: str, text: str) -> User:
    """Resolve a user with the passwd and group files of the container whose root directory is `root`."""
    return resolve(text, read_inside(root, "etc/passwd"), read_inside(root, "etc/group"))


def read_inside(root: str, path: str) -> str:
    """Read a file inside `root` without letting symlinks escape it. Returns "" unless it is a regular file."""
    with (
        suppress(OSError),
        confined.path_in_root(root, path) as pinned,
        confined.open_regular(pinned, os.O_NONBLOCK) as file,  # do not wait for a lease
    ):
        return file.read(_MAX_FILE).decode(errors="replace")
    return ""
