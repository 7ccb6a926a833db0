"""Lists the versions of external programs that pyswarm's tests have run with. The manual's table is made from it."""

import re
from collections.abc import Iterator, Mapping

from pyswarm.objects import Finding

SYSTEMS = ("CI", "Debian 12", "Debian 13", "`make test-newest`")
TESTED: Mapping[str, tuple[str, str, str, str]] = {
    "python": ("3.15.1", "3.15.1", "3.15.1", "3.15.1"),
    "etcd": ("3.4.23", "3.4.23", "3.5.16", "3.5.30"),
    "crun": ("1.8.1", "1.8.1", "1.21", "1.28"),
    "runc": ("1.1.5", "1.1.5", "1.1.15", "1.4.1"),
    "conmon": ("2.1.6", "2.1.6", "2.1.12", "2.1.13"),
    "buildah": ("1.28.2", "1.28.2", "1.39.3", "1.43.2"),
    "nft": ("1.0.6", "1.0.6", "1.1.3", "1.1.7"),
    "haproxy": ("2.6.12", "2.6.12", "3.0.11", "3.2.26"),
    "restic": ("0.14.0", "0.14.0", "0.18.0", "0.19.1"),
}
"""Each program's version on each of the SYSTEMS."""
UNTESTED = "untested"
"""The `check` of a finding that is only a warning."""


def untested(versions: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each program that is newer than any tested version. Patch releases do not count."""
    for program, tested in TESTED.items():
        version, newest = versions.get(program, ""), max(tested, key=_series)
        if _series(version) > _series(newest):
            text = f"{program} {version} is newer than {newest}, the newest that pyswarm was tested with"
            yield Finding(check=UNTESTED, text=text)


def _series(version: str) -> tuple[int, ...]:
    """Return the major and minor version, or () if the version is unknown."""
    numbers = re.match(r"(\d+)\.(\d+)", version)
    return tuple(map(int, numbers.groups())) if numbers else ()
