"""Checks etcd versions: which are supported, which can form a group, and which can read each other's data.
Does no I/O."""

import re
from collections.abc import Mapping

from pyswarm.errors import Conflict, Fatal
from pyswarm.host.known_faults import faults

Version = tuple[int, int, int]

FIRST_WITHOUT_PEM: Version = (3, 6, 0)
"""The first etcd version that reads certificate revocation lists only in DER format, not PEM."""
_LEARNERS_KEPT: Version = (3, 5, 26)
"""The first etcd version that records a learner's promotion to voter in a form that etcd 3.6 can read. This matters for
every manager except the first, because they all joined as learners."""


def parse_version(text: str) -> Version:
    """Parse the output of `etcd --version`. Raises Fatal if it is not recognized."""
    found = re.search(r"etcd Version: (\d+)\.(\d+)\.(\d+)", text)
    if found is None:
        raise Fatal(
            f"`etcd --version` printed {text.strip()[:80]!r}, which is not an etcd version: check that "
            "`etcd` on the PATH is really etcd"
        )
    return int(found[1]), int(found[2]), int(found[3])


def _read(text: str) -> Version | None:
    """Parse a version such as `3.5.16`, or return None."""
    found = re.fullmatch(r"(\d+)\.(\d+)\.(\d+)\S*", text.strip())
    return (int(found[1]), int(found[2]), int(found[3])) if found is not None else None


def version_text(version: Version) -> str:
    return ".".join(map(str, version))


def check_version(version: Version) -> None:
    """Raise Fatal for a version that is unsupported or can lose data."""
    fix = "install etcd 3.4.21 or a later 3.4, or 3.5.6 or a later 3.x (`apt-get install etcd-server`)"
    for _, why in faults("etcd", version):
        raise Fatal(f"etcd {version_text(version)} is not safe to use with pyswarm: {why}: {fix}")
    if version >= (4, 0, 0):
        raise Fatal(f"etcd {version_text(version)} is too new for this version of pyswarm: {fix}")


def check_data(previous: str, version: Version) -> None:
    """Raise Fatal if etcd `version` cannot use data written by the `previous` version. An empty `previous` means that
    no version was recorded, which implies an etcd before 3.6."""
    unknown: Version = (3, 5, 0) if version >= FIRST_WITHOUT_PEM else version
    last = _read(previous) or unknown
    if last[:2] > version[:2]:
        raise Fatal(
            f"this manager's data is from etcd {version_text(last)}, which etcd {version_text(version)} cannot read: "
            f"install etcd {last[0]}.{last[1]} again"
        )
    if version >= FIRST_WITHOUT_PEM > last and last < _LEARNERS_KEPT:
        raise Fatal(
            f"etcd {version_text(version)} cannot use data from an etcd before {version_text(_LEARNERS_KEPT)}: install "
            f"{version_text(_LEARNERS_KEPT)} or a later 3.5 first, start the manager with it, and then upgrade"
        )
    if version[1] > last[1] + 1:
        raise Fatal(
            f"this manager's data is from etcd {version_text(last)}, and etcd must be upgraded one minor version at "
            f"a time: install {last[0]}.{last[1] + 1} before {version_text(version)}, and start the manager with "
            "each version in turn"
        )


def check_group(name: str, version: str, managers: Mapping[str, str]) -> None:
    """Raise Conflict if a machine with this etcd version cannot join the `managers` (name -> version). Unknown versions
    ("") are ignored."""
    own_version = _read(version)
    known = {each: found for each, text in managers.items() if (found := _read(text)) is not None}
    if own_version is None or not known:
        return
    oldest = min(known.values())
    if oldest[:2] <= own_version[:2] <= (oldest[0], oldest[1] + 1):
        return
    with_versions = ", ".join(f"{each}: {version_text(known[each])}" for each in sorted(known))
    wanted = f"{oldest[0]}.{oldest[1]}"
    raise Conflict(
        f"{name} has etcd {version_text(own_version)}, which is incompatible with the managers' etcd versions "
        f"({with_versions}): install etcd {wanted} on {name}, or join it as a worker"
    )
