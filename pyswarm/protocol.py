"""The protocol number, and the rule that peers are at most one release apart. Does no I/O.

Each minor release has the next number. Every gRPC call states its caller's, and the server checks it. Records of nodes
and package files carry a version instead, from which the number follows."""

import re

from pyswarm import __version__
from pyswarm.errors import NotAdmitted

METADATA_KEY = "pyswarm-protocol"
_PER_MAJOR = 100
"""The numbers that a major version reserves. The last release before 1.0 must therefore give 1.0 its number."""


def release_numbers(version: str) -> tuple[int, ...]:
    """Return the leading numbers of a version: (1, 2, 0) for `1.2.0rc1`."""
    found = re.match(r"[0-9]{1,9}(\.[0-9]{1,9})*", version)
    return tuple(map(int, found[0].split("."))) if found else ()


def number_of(version: str) -> int:
    """Return a version's protocol number: 10 for `0.10.2`."""
    major, minor, *_ = (*release_numbers(version), 0, 0)
    return major * _PER_MAJOR + minor


def release_of(number: int) -> str:
    """Return the first version with a protocol number."""
    major, minor = divmod(number, _PER_MAJOR)
    return f"{major}.{minor}.0"


PROTOCOL = number_of(__version__)


def mismatch(peer: str, version: str, whose: str = "the cluster's", other: str = __version__) -> str | None:
    """Return why `peer`, which runs `version`, cannot work with `whose` version `other`, or None if it can.

    A peer without a version, such as a node that has never registered, is not refused."""
    older, newer = sorted((number_of(version), number_of(other)))
    if newer - older <= 1 or not release_numbers(version):
        return None
    # Of the releases between the two, this is the nearest to the running one.
    step = min(max(older + 1, PROTOCOL - 1), newer - 1)
    return (
        f"{peer} runs pyswarm {version}, which is more than one release away from {whose} {other}: "
        f"go through {release_of(step)}"
    )


def check(peer: str, version: str, whose: str = "the cluster's") -> None:
    """Raise NotAdmitted if `peer`, which runs `version`, cannot work with this process."""
    if text := mismatch(peer, version, whose):
        raise NotAdmitted(text)
