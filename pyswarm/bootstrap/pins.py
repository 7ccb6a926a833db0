"""The files that a version directory is built from, each pinned by its name and checksum. `make pins` moves them."""

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass
from importlib import resources
from pathlib import Path
from typing import Self

PYTHON = "3.15"
CHANNEL = "conda-forge"
MACHINES = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
"""The CPUs that have pins, as `uname -m` names them, with the channel's name for each."""
_LINE = re.compile(
    r"([0-9a-f]{64})  ([a-z0-9-]+/\w[\w.+-]*\.conda|\w[\w.]*(?:-\w[\w.+]*){4,5}\.whl)", re.ASCII
)


class BootstrapError(Exception):
    """A version directory cannot be built. The message says why."""


@dataclass(frozen=True, slots=True)
class Pin:
    sha256: str
    path: str
    """A wheel's file name, or a conda package's path in the channel: `linux-64/NAME-VERSION-BUILD.conda`."""

    @classmethod
    def parse(cls, line: str) -> Self:
        """Read a line in the format of `sha256sum`. It may come from another machine."""
        match = _LINE.fullmatch(line)
        if match is None:
            raise BootstrapError(f"{line!r} is not the checksum and name of a package")
        return cls(match[1], match[2])

    def __str__(self) -> str:
        return f"{self.sha256}  {self.path}"

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]

    @property
    def is_wheel(self) -> bool:
        return self.path.endswith(".whl")

    def is_in(self, directory: Path) -> bool:
        """Return whether the directory has the file, with the right content."""
        try:
            return sha256_of(directory / self.name) == self.sha256
        except FileNotFoundError:
            return False


def sha256_of(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def pins_for(machine: str) -> list[Pin]:
    """Return this release's pins for a CPU."""
    if machine not in MACHINES:
        raise BootstrapError(
            f"pyswarm brings its Python only for {' and '.join(MACHINES)}, not for {machine}"
        )
    lines = resources.files("pyswarm.bootstrap").joinpath(f"{machine}.txt").read_text().splitlines()
    return [Pin.parse(line) for line in lines if not line.startswith("#")]


def missing(pins: Iterable[Pin], directory: Path) -> list[Pin]:
    return [pin for pin in pins if not pin.is_in(directory)]
