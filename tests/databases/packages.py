"""Unpacks the servers' packages into the test cache. Nothing is installed on this machine."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

_USER_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
CACHE = Path(os.environ.get("PYSWARM_TEST_CACHE") or _USER_CACHE / "pyswarm-tests").absolute() / "databases"


def cached(name: str, inputs: object, make: Callable[[Path], None]) -> Path:
    """Return the file or directory that `make` has made from these inputs. One process at a time makes it."""
    path = CACHE / f"{hashlib.sha256(repr(inputs).encode()).hexdigest()[:12]}-{name}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f".{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                make(Path(work, name))
                Path(work, name).rename(path)
    return path


def from_conda_forge(packages: list[str], prefix: str) -> Path:
    """Return a directory with these packages, whose programs expect to be installed at `prefix`."""

    def make(directory: Path) -> None:
        if not shutil.which("micromamba"):
            raise RuntimeError(f"{packages[0]} comes from conda-forge: put micromamba in PATH")
        place = ["--prefix", directory, "--relocate-prefix", prefix]
        channel = ["--override-channels", "--channel", "conda-forge"]
        _run("micromamba", "create", "--yes", "--quiet", *place, *channel, *packages)

    return cached(packages[0].replace("=", "-"), (packages, prefix), make)


def from_debian(package: str, release: str) -> Path:
    """Return a root directory with a Debian release's package and all that it depends on."""

    def make(root: Path) -> None:
        work = root.parent
        for directory in ("lists/partial", "archives/partial"):
            (work / directory).mkdir(parents=True)
        mirror = os.environ.get("PYSWARM_DEBIAN_MIRROR", "http://deb.debian.org")
        keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
        (work / "sources.list").write_text(f"deb [signed-by={keyring}] {mirror}/debian {release} main\n")
        # With an empty status file, apt downloads every dependency, including the C library.
        (work / "status").touch()
        settings = {
            "Dir::Etc::sourcelist": work / "sources.list",
            "Dir::Etc::sourceparts": "-",
            "Dir::State": work,
            "Dir::State::status": work / "status",
            "Dir::Cache": work,
            "APT::Sandbox::User": "root",
            "Acquire::Languages": "none",
        }
        apt = ["apt-get", "-qq", *(f"--option={name}={value}" for name, value in settings.items())]
        _run(*apt, "update")
        _run(*apt, "install", "--download-only", "--no-install-recommends", package)
        for file in work.glob("archives/*.deb"):
            _run("dpkg-deb", "--extract", file, root)

    return cached(f"{package}-{release}", (), make)


def from_npm(package: str) -> Path:
    """Return a `node_modules` directory with this package, without its optional native code."""

    def make(directory: Path) -> None:
        options = ["--ignore-scripts", "--omit=optional", "--no-audit", "--no-fund", "--prefer-offline"]
        _run("npm", "install", *options, "--prefix", directory, package)

    return cached(package, (), make) / "node_modules"


def _run(*command: str | Path) -> None:
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        raise RuntimeError(f"{command[0]} failed:\n{result.stdout}{result.stderr}")
