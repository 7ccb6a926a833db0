"""The supported Engine API versions. A client negotiates one with GET or HEAD /_ping."""

import re

Version = tuple[int, int]
NEWEST: Version = (1, 51)
OLDEST: Version = (1, 24)
ENGINE = "28.5.2"
"""The Docker release whose API is `NEWEST`. Clients compare it with their minimum, and some parse only digits."""


def text(version: Version) -> str:
    """Format a version, such as `1.51`."""
    return f"{version[0]}.{version[1]}"


def requested(path: str) -> Version:
    """Return the version in a path's prefix, or the newest if it has none."""
    found = re.match(r"/v(\d{1,9})\.(\d{1,9})/", path)
    return (int(found[1]), int(found[2])) if found is not None else NEWEST


def unsupported_error(path: str) -> str:
    """Return Docker's error for an unsupported version in a path's prefix, or "" if the version is supported or
    absent."""
    version = requested(path)
    if version > NEWEST:
        return f"client version {text(version)} is too new. Maximum supported API version is {text(NEWEST)}"
    if version < OLDEST:
        return (
            f"client version {text(version)} is too old. Minimum supported API version is {text(OLDEST)}, "
            "please upgrade your client to a newer version"
        )
    return ""
