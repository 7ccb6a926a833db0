"""Downloads the pinned files that a server could not get by itself, so that this machine can send them."""

import os
import threading
from collections.abc import Iterable, Sequence
from pathlib import Path

from pyswarm.bootstrap import downloading
from pyswarm.bootstrap.pins import BootstrapError, Pin
from pyswarm.errors import NotFound

_LOCK = threading.Lock()
"""Several servers usually lack the same files at the same time."""


def cache_directory() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "pyswarm/downloads").absolute()


def fetch_pinned(lines: Iterable[str], given: Iterable[Path] = ()) -> Sequence[Path]:
    """Return the files for the pins that a server has reported. Raises NotFound if one cannot be downloaded.

    Files among `given`, or in the cache, are not downloaded."""
    try:
        pins = [Pin.parse(line) for line in lines]
        files = {
            pin: file for file in given for pin in pins if pin.name == file.name and pin.is_in(file.parent)
        }
        others = [pin for pin in pins if pin not in files]
        return [*files.values(), *_download(others)] if others else [*files.values()]
    except BootstrapError as error:
        raise NotFound(
            f"neither the server nor this machine can download pyswarm's Python and libraries:\n{error}\n"
            "Let one of them reach PyPI and conda-forge, or use the Debian package, which contains everything"
        ) from None


def _download(pins: Sequence[Pin]) -> Sequence[Path]:
    directory = cache_directory()
    directory.mkdir(parents=True, exist_ok=True)
    with _LOCK:
        downloading.download_wheels(pins, directory)
        downloading.download_python(pins, directory)
    return [directory / pin.name for pin in pins]
