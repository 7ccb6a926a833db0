"""Resolves the arguments of `pyswarm upgrade` to package files and their version."""

import asyncio
import re
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.operations.upgrades import fetching
from pyswarm.remote.node_client import CHUNK
from pyswarm.self_update import own_wheel
from pyswarm.self_update.packages import version_of

_VERSION = re.compile(r"\d+(\.\d+)*([a-z.+-][\w.+-]*)?")
_DEPENDENCY = re.compile(r"(?!pyswarm)\w[\w.]*-\d.*\.whl")


@dataclass(frozen=True, slots=True)
class Packages:
    """The files of one upgrade: Debian packages for one or more systems, or pyswarm's wheel.

    Wheels of its dependencies spare this machine their download, if a node needs them."""

    version: str
    files: tuple[Path, ...]


def resolve(sources: Sequence[str], scratch: Path) -> Packages:
    """Return the packages to install, given the arguments of `pyswarm upgrade` (`sources`).

    The arguments are package files, and at most one version number to download. If they name no pyswarm, but at most
    wheels of its dependencies, the version that is installed on this machine is packed.
    """
    numbers = [source for source in sources if _VERSION.fullmatch(source) and not Path(source).exists()]
    number = numbers[0] if numbers else None
    files = [Path(source) for source in sources if source != number]
    for file in files:
        if not file.is_file():
            raise NoSuchObject("file", str(file), ": pass a package (.deb, .whl), or a version such as 1.2.0")
    if number is not None:
        files += fetching.fetch(number, scratch)
    elif all(_DEPENDENCY.fullmatch(file.name) for file in files):
        files.append(own_wheel.pack(scratch))
    versions = {version for file in files if (version := version_of(file.name))}
    if len(versions) != 1:
        problem = (
            f"the packages have versions {', '.join(sorted(versions))}"
            if versions
            else "the files are not pyswarm packages"
        )
        raise Invalid(
            f"cannot install {', '.join(sources)}: {problem}; pass packages of one version, "
            "with their original file names"
        )
    return Packages(versions.pop(), tuple(files))


async def read_chunks(file: Path) -> AsyncIterator[bytes]:
    with file.open("rb") as data:
        while piece := await asyncio.to_thread(data.read, CHUNK):
            yield piece
