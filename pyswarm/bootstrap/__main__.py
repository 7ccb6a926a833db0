"""Builds the version of the wheel that it runs from, on any Python that has pip:

    PYTHONPATH=WHEEL python -m pyswarm.bootstrap download DOWNLOADS
    PYTHONPATH=WHEEL python -m pyswarm.bootstrap build DOWNLOADS HOME TARGET

`download` gets the files that this machine needs and can reach, and prints the pins of the others. The caller must
supply those before `build`. All paths are absolute.

The caller belongs to the previous or the next release, so this module's name, arguments and output must not change."""

import os
import platform
import sys
import tempfile
import zipfile
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path

from pyswarm.bootstrap import building, downloading
from pyswarm.bootstrap.pins import BootstrapError, Pin, missing, pins_for

_WHEEL = Path(__file__).parents[2]


@contextmanager
def _pinned_rattler(pins: Sequence[Pin], downloads: Path) -> Generator[None]:
    """Make py-rattler importable during the block. A compiled module cannot be imported from its wheel."""
    (pin,) = (pin for pin in pins if pin.name.startswith("py_rattler-"))
    if not pin.is_in(downloads):
        raise BootstrapError(f"{downloads} lacks {pin.name}")
    with tempfile.TemporaryDirectory(dir=downloads) as directory:  # /tmp may forbid programs
        with zipfile.ZipFile(downloads / pin.name) as wheel:
            wheel.extractall(directory)
        sys.path.insert(0, directory)
        yield


def download(downloads: Path) -> None:
    pins = pins_for(platform.machine())
    downloads.mkdir(parents=True, exist_ok=True)
    try:
        downloading.download_wheels(pins, downloads)
        with _pinned_rattler(pins, downloads):
            downloading.download_python(pins, downloads)
    except BootstrapError as error:
        sys.stderr.write(f"{error}\n")
    sys.stdout.writelines(f"{pin}\n" for pin in missing(pins, downloads))


def build(downloads: Path, home: Path, target: Path) -> None:
    pins = pins_for(platform.machine())
    with _pinned_rattler(pins, downloads):
        building.build(_WHEEL, pins, downloads, home, target)


def main() -> None:
    os.environ.pop("PYTHONPATH", None)  # pip would take the wheel for an installed pyswarm
    os.umask(0o022)
    match sys.argv[1:]:
        case ["download", downloads]:
            download(Path(downloads))
        case ["build", downloads, home, target]:
            build(Path(downloads), Path(home), Path(target))
        case _:
            raise SystemExit(__doc__)


if __name__ == "__main__":
    try:
        main()
    except (BootstrapError, OSError) as error:
        raise SystemExit(str(error)) from None
