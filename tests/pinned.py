"""The pinned files and the Python that nodes get, for tests whose machines reach no package index.

They are downloaded once, and stay under build/."""

import asyncio
import fcntl
import hashlib
import platform
import shutil
from contextlib import contextmanager
from pathlib import Path

from pyswarm.bootstrap import building, downloading
from pyswarm.bootstrap.pins import pins_for

BUILD = Path(__file__).parents[1] / "build"
MACHINE = platform.machine()


@contextmanager
def _alone():
    BUILD.mkdir(exist_ok=True)
    with (BUILD / "pinned.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def files(machine=MACHINE):
    """Return the pinned files for a CPU."""
    directory, pins = BUILD / "downloads", pins_for(machine)
    with _alone():
        directory.mkdir(exist_ok=True)
        downloading.download_wheels(pins, directory)
        downloading.download_python(pins, directory)
    return [directory / pin.name for pin in pins]


def version_of(package):
    return next(pin.name.split("-")[1] for pin in pins_for(MACHINE) if pin.name.startswith(f"{package}-"))


def copy_files(directory, machine=MACHINE):
    directory.mkdir(parents=True, exist_ok=True)
    for file in files(machine):
        shutil.copy(file, directory)


def fill_cache(home, machine=MACHINE):
    """Give the client with this home directory the files, as if it had downloaded them before."""
    copy_files(home / ".cache/pyswarm/downloads", machine)


def python():
    """Return a directory with the nodes' Python and no libraries. It runs at any path, and for any user."""
    packages = [file for file in files() if file.suffix == ".conda"]
    target = BUILD / f"python-{hashlib.sha256(str(packages).encode()).hexdigest()[:12]}"
    with _alone():
        if not target.exists():
            unfinished = target.with_name("python-unfinished")
            shutil.rmtree(unfinished, ignore_errors=True)
            asyncio.run(building.install_python(packages, target, unfinished))
            unfinished.rename(target)
    return target
