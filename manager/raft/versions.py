"""Versions of etcd: which can do the work, which get on with each other, and which can read whose data. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

from pyswarm.errors import Conflict, Fatal
from pyswarm.host.known_faults import faults

Version = tuple[int, int, int]

FIRST_WITHOUT_PEM: Version = (3, 6, 0)
"""From here on etcd reads revocation lists in DER alone."""
_LEARNERS_KEPT: Version = (3, 5, 26)
"""The first that writes down for 3.6 that a learner has become a voter, as all managers but the first have."""


def parse_version(text: str) -> Version:
    """From the output of `etcd --version`. Raises Fatal when it is not that."""
    found = re.search(r"etcd Version: (\d+)\.(\d+)\.(\d+)", text)
    if found is None:
        raise Fatal(f"`etcd --version` answered {text.strip()[:80]!r}: is that etcd?")
    return int(found[1]), int(found[2]), int(found[3])


def _read(text: str) -> Version | None:
    """From plain `3.5.16`; None where nothing is known."""
    found = re.fullmatch(r"(\d+)\.(\d+)\.(\d+)\S*", text.strip())
    return (int(found[1]), int(found[2]), int(found[3])) if found is not None else None


def shown(version: Version) -> str:
    return ".".join(map(str, version))


def check_version(version: Version) -> None:
    """Raises Fatal for versions that cannot do the work or can lose data."""
    way_out = "install etcd 3.4.21 and later, or 3.5.6 and later (`apt-get install etcd-server`)"
    for _, why in faults("etcd", version):
        raise Fatal(f"etcd {shown(version)} is not safe here: {why}: {way_out}")
    if version >= (4, 0, 0):
        raise Fatal(f"etcd {shown(version)} is newer than this pyswarm knows: {way_out}")


def check_data(former: str, version: Version) -> None:
    """Raises Fatal when this etcd cannot go on with the data of the `former` one; "" where nobody has written down
    which that was (it was before 3.6)."""
    unknown: Version = (3, 5, 0) if version >= FIRST_WITHOUT_PEM else version
    last = _read(former) or unknown
    if last[:2] > version[:2]:
        raise Fatal(
            f"the data here are of etcd {shown(last)}, and etcd {shown(version)} cannot read them: install "
            f"{last[0]}.{last[1]} again"
        )
    if version >= FIRST_WITHOUT_PEM > last and last < _LEARNERS_KEPT:
        raise Fatal(
            f"etcd {shown(version)} cannot go on with the data of an etcd before {shown(_LEARNERS_KEPT)}: install "
            f"{shown(_LEARNERS_KEPT)} or a later 3.5 first, start the manager with it, and then this one"
        )
    if version[1] > last[1] + 1:
        raise Fatal(
            f"the data here are of etcd {shown(last)}, and etcd takes one step at a time: install "
            f"{last[0]}.{last[1] + 1} before {shown(version)}"
        )


def check_group(name: str, version: str, managers: Mapping[str, str]) -> None:
    """Raises Conflict when a machine with this etcd cannot join the managers with theirs, by name; what is "" is not
    known."""
    own = _read(version)
    theirs = {each: found for each, text in managers.items() if (found := _read(text)) is not None}
    if own is None or not theirs:
        return
    oldest = min(theirs.values())
    if oldest[:2] <= own[:2] <= (oldest[0], oldest[1] + 1):
        return
    with_versions = ", ".join(f"{each}: {shown(theirs[each])}" for each in sorted(theirs))
    wanted = f"{oldest[0]}.{oldest[1]}"
    raise Conflict(
        f"{name} has etcd {shown(own)}, which cannot join the managers' ({with_versions}): install etcd {wanted} on "
        f"{name}, or join it as a worker"
    )
