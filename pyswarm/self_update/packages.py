"""The two forms of a release, a wheel and a Debian package, and how a node installs each."""

import platform
import re
import shutil
import sys
import zipfile
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from pyswarm.bootstrap import programs
from pyswarm.bootstrap.pins import BootstrapError
from pyswarm.errors import Invalid
from pyswarm.self_update import home

NEEDED_SPACE = 600 << 20
"""The bytes that a version takes while it is built, with its downloads."""
APT_LOCK_TIMEOUT = 120
"""Seconds that apt waits for another apt process to release the package lock."""
_DEB = re.compile(r"pyswarm_(?P<version>\d[^+_]*)\+[^_]+_[^_]+\.deb")
_WHEEL = re.compile(r"pyswarm-(?P<version>[^-]+)-.*\.whl")
_APT = ("apt-get", "install", "-y", "--no-remove", "--allow-downgrades", "--reinstall")
_UNATTENDED = {"DEBIAN_FRONTEND": "noninteractive", "PYSWARM_NO_RESTART": "1"}
"""PYSWARM_NO_RESTART keeps the Debian package from restarting the daemons itself."""


def version_of(name: str) -> str:
    """Return the pyswarm version in a package's file name; "" for other packages. Does no I/O."""
    found = _DEB.fullmatch(name) or _WHEEL.fullmatch(name)
    return found["version"] if found else ""


def own_system() -> str:
    """Return the system that a Debian package must be built for, such as `debian12_amd64`; "" without dpkg."""
    if not Path("/usr/bin/dpkg").exists():
        return ""
    release = platform.freedesktop_os_release()
    architecture = programs.run("dpkg", "--print-architecture").strip()
    return f"{release['ID']}{release.get('VERSION_ID', '')}_{architecture}"


def choose(files: Iterable[Path], system: str) -> Path:
    """Return the Debian package for a system, or else the wheel. Raises Invalid without either. Does no I/O."""
    packages = [file for file in files if version_of(file.name)]
    for ending in (f"+{system}.deb", ".whl"):
        if package := next((file for file in packages if file.name.endswith(ending)), None):
            return package
    raise Invalid(
        f"none of the packages matches the node's system ({system}): pass the release's package for it too, or build "
        "one with `make deb` on a machine with that system"
    )


def prepare(package: Path) -> Sequence[str]:
    """Download what this machine needs for a package, and return the pins of the files that it could not get.

    Raises BootstrapError if the package cannot be installed. The installed versions stay as they are."""
    home.HOME.mkdir(parents=True, exist_ok=True)
    if (free := shutil.disk_usage(home.HOME).free) < NEEDED_SPACE:
        raise BootstrapError(f"{home.HOME} has {free >> 20} MiB free, and needs {NEEDED_SPACE >> 20} MiB")
    if package.suffix == ".deb":
        programs.run(*_APT, "--simulate", package)
        return ()
    try:
        brings_python = zipfile.Path(package, "pyswarm/bootstrap/__main__.py").exists()
    except zipfile.BadZipFile as error:
        raise BootstrapError(str(error)) from None
    if not brings_python:
        name = f"pyswarm_{version_of(package.name)}+{own_system()}.deb"
        raise BootstrapError(f"that wheel brings no Python: run `pyswarm upgrade ./{name}`")
    return _bootstrap(package, "download", home.DOWNLOADS).splitlines()


def install(package: Path) -> None:
    """Add a prepared package's version, and make it the current one. Raises BootstrapError."""
    home.remove_unused_versions()
    if package.suffix == ".deb":
        # After a power cut, apt refuses to run until dpkg has tried this. Its own error says if that was not enough.
        with suppress(BootstrapError):
            programs.run("dpkg", "--configure", "--pending", **_UNATTENDED)
        programs.run(*_APT, "-o", f"DPkg::Lock::Timeout={APT_LOCK_TIMEOUT}", package, **_UNATTENDED)
        return
    built = home.HOME / "unfinished"
    programs.run("rm", "-rf", built)  # left by a power cut
    try:
        _bootstrap(package, "build", home.DOWNLOADS, home.HOME, built)
        programs.run(built / "bin/python", "-m", "pyswarm.self_update", "activate")
    finally:
        programs.run("rm", "-rf", built)


def _bootstrap(wheel: Path, *arguments: str | Path) -> str:
    return programs.run(sys.executable, "-m", "pyswarm.bootstrap", *arguments, PYTHONPATH=str(wheel))
