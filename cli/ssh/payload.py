"""Packs the files that install this machine's version of pyswarm on a server.

pyswarm itself is pure Python, so its wheel works on every server. Each dependency installed on this machine is packed
as a wheel too, if it is compatible with the server. The server's pip downloads the other dependencies, in the same
versions as on this machine where those are available.
"""

import io
import platform
import re
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from importlib import metadata
from pathlib import Path

from packaging.specifiers import SpecifierSet

from cli.machine import scripts, setup
from cli.ssh.checks import Facts, version_for
from cli.ssh.firewall import Rule
from pyswarm import __version__
from pyswarm.errors import Invalid
from pyswarm.self_update import packing

_OLD_ON_INTEL_MACS = ("cryptography", "pyopenssl")
"""Servers must not inherit these versions. pyproject.toml holds the first back, and the second limits the first."""


class Wheels:
    """Packs the locally installed pyswarm and its dependencies as wheels. Each is packed only once, into the directory
    `scratch`."""

    def __init__(self, scratch: Path) -> None:
        self._scratch = scratch
        self._packed: dict[str, Path] = {}

    def files_for(self, facts: Facts) -> dict[str, bytes]:
        """Return the files that pip needs to install pyswarm on the server that `facts` describes, keyed by file name.

        The result has the wheels, and a `constraints.txt` that pins the dependencies' versions. A node of another
        version gets `packing.py` instead of pyswarm's wheel, and packs its own. Raises Invalid if pyswarm cannot be
        packed.
        """
        try:
            if "pyswarm" not in self._packed:
                self._packed["pyswarm"] = packing.own_wheel(self._scratch)
        except packing.Unpackable as error:
            raise Invalid(f"cannot send this machine's pyswarm to the server: {error}") from None
        needed = _dependencies(packing.requirements())
        needed.pop("pip", None)  # the server's environment starts with its distribution's
        if (platform.system(), platform.machine()) == ("Darwin", "x86_64"):
            needed = {name: needed[name] for name in needed if name not in _OLD_ON_INTEL_MACS}
        is_same_version = version_for(facts, __version__) == __version__
        files = [self._packed["pyswarm"] if is_same_version else Path(packing.__file__)]
        for name, found in needed.items():
            may_fit = any(packing.fits(tag, facts.machine, facts.python) for tag in packing.tags(found))
            if may_fit and (wheel := self._pack(name, found)):
                files.append(wheel)
        pins = "".join(
            f"{name}=={found.version}\n" for name, found in needed.items() if _supports(found, facts)
        )
        return {"constraints.txt": pins.encode(), **{file.name: file.read_bytes() for file in files}}

    def _pack(self, name: str, found: metadata.Distribution) -> Path | None:
        try:
            if name not in self._packed:
                self._packed[name] = packing.repack(found, self._scratch)
        except packing.Unpackable, FileNotFoundError:
            return None  # not installed by pip, or some files are missing: the server downloads it
        return self._packed[name]


def _supports(found: metadata.Distribution, facts: Facts) -> bool:
    """Return whether this version runs on every patch release of the server's Python. One pin that does not would make
    the server drop them all."""
    supported = SpecifierSet(",".join(found.metadata.get_all("Requires-Python", [])))
    return facts.python is None or "{}.{}".format(*facts.python) in supported


def _dependencies(requirements: Iterable[str]) -> dict[str, metadata.Distribution]:
    """Return the installed distributions that the requirements need, directly or not, without their extras."""
    found: dict[str, metadata.Distribution] = {}
    waiting = [*requirements]
    while waiting:
        requirement = waiting.pop()
        name = re.sub(r"[-_.]+", "-", re.split(r"[^\w.-]", requirement)[0]).lower()
        if name in found or re.search(r";.*\bextra\b", requirement):
            continue
        for installed in list(metadata.distributions(name=name))[:1]:
            found[name] = installed
            waiting += installed.requires or ()
    return found


def archive(wheels: Mapping[str, bytes], rules: Sequence[Rule]) -> bytes:
    """Return the tar archive for installing pyswarm on a server: the wheels, helper scripts and firewall rules.

    On the server, the shell function `provision` in `server.sh` reads it.
    """
    files = {
        **wheels,
        "install-deps.sh": scripts.read(setup.PROGRAM),
        "docker": scripts.read(Path(__file__).with_name("docker.sh")),
        "firewall": "".join(f"{rule.check}\t{rule.add}\t{rule.delete}\n" for rule in rules).encode(),
        "complete": b"",  # tar accepts an archive that is cut off between two files
    }
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
    return packed.getvalue()
