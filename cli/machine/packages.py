"""The packages of an upgrade: which files they are, which version they bring, and which node can take which."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cli.machine import fetching
from node_agent.self_update import packing
from pyswarm.errors import Invalid, NotFound

_VERSION = re.compile(r"\d+(\.\d+)*([a-z.+-][\w.+-]*)?")
_DEB = re.compile(r"pyswarm_(?P<version>\d[^+_]*)\+[^_]+_[^_]+\.deb")
_WHEEL = re.compile(r"pyswarm-(?P<version>[^-]+)-.*\.whl")


@dataclass(frozen=True, slots=True)
class Packages:
    """What one upgrade installs: Debian packages for one or more distributions, or a wheel and, beside it, those that
    it newly needs."""

    version: str
    files: tuple[Path, ...]


def chosen(what: Sequence[str], scratch: Path) -> Packages:
    """The packages that the words on the command line stand for: files, one version that an index has, or, without
    any, what this machine has itself."""
    if not what:
        here = packing.installed()
        try:
            return Packages(here.version, (packing.pack(here.kind, scratch),))
        except packing.Unpackable as error:
            raise Invalid(str(error)) from None
    if len(what) == 1 and not Path(what[0]).exists() and _VERSION.fullmatch(what[0]):
        files = tuple(fetching.fetch(what[0], scratch))
        return Packages(version_of(files[0].name), files)
    files = tuple(map(Path, what))
    for file in files:
        if not file.is_file():
            raise NotFound(f"no such file: {file}: name a package (.deb, .whl), or a version such as 1.2.0")
    versions = {version for file in files if (version := version_of(file.name))}
    if len(versions) != 1:
        told = (
            f"have the versions {', '.join(sorted(versions))}"
            if versions
            else "are none of pyswarm's packages"
        )
        raise Invalid(
            f"{', '.join(what)} {told}: name packages of one version, as `make deb` has called them"
        )
    return Packages(versions.pop(), files)


def version_of(name: str) -> str:
    """The version of pyswarm that a package's name tells; "" for others. Pure."""
    found = _DEB.fullmatch(name) or _WHEEL.fullmatch(name)
    return found["version"] if found else ""
