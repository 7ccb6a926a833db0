"""The versions of the Engine API that are spoken. A client agrees on one with GET or HEAD /_ping."""

from __future__ import annotations

import re

Version = tuple[int, int]
NEWEST: Version = (1, 51)
OLDEST: Version = (1, 24)


def text(version: Version) -> str:
    """`1.51`"""
    return f"{version[0]}.{version[1]}"


def asked(path: str) -> Version:
    """The version at the beginning of a path, the newest where there is none."""
    found = re.match(r"/v(\d{1,9})\.(\d{1,9})/", path)
    return (int(found[1]), int(found[2])) if found is not None else NEWEST


def refused(path: str) -> str:
    """Why the version at the beginning of a path is not answered, in docker's words; "" if it is, or there is none."""
    version = asked(path)
    if version > NEWEST:
        return f"client version {text(version)} is too new. Maximum supported API version is {text(NEWEST)}"
    if version < OLDEST:
        return (
            f"client version {text(version)} is too old. Minimum supported API version is {text(OLDEST)}, "
            "please upgrade your client to a newer version"
        )
    return ""
