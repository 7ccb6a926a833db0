"""The directory with the versions that pyswarm has brought to this machine, each with its own Python and libraries.

bin/python             the link to the current version's Python, through which units and commands run
bin/pyswarm, docker    the commands
versions/NAME/         one version, which never changes
downloads/             the pinned files, so that the next version needs only those that differ
package/               the Debian package's files, which never run a daemon, because dpkg replaces them one by one
ssl/, share/           links to the system's CA certificates and time zones
origin.json            where pip installed pyswarm from, on a machine that began with a virtual environment
"""

import os
import platform
import shutil
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from pyswarm import __version__
from pyswarm.bootstrap import programs
from pyswarm.bootstrap.pins import pins_for
from pyswarm.host import durable

HOME = Path(os.environ.get("PYSWARM_LAB_HOME", "/usr/lib/pyswarm"))
PYTHON = HOME / "bin/python"
VERSIONS = HOME / "versions"
DOWNLOADS = HOME / "downloads"
ORIGIN = HOME / "origin.json"

_SYSTEM_FILES = {
    "ssl/cert.pem": "/etc/ssl/certs/ca-certificates.crt",
    "ssl/certs": "/etc/ssl/certs",
    "share/zoneinfo": "/usr/share/zoneinfo",
}
_COMMAND = f"""\
#!{PYTHON}
import sys

try:
    from cli.main import main

    sys.exit(main())
except ImportError as error:
    sys.exit(
        f"Error: the installation in {HOME} is damaged ({{error}}). To repair it and keep all data, install this "
        "version's Debian package, or run `pyswarm init ssh://HOST` (for a manager) or `pyswarm node add ssh://HOST`"
    )
"""


def own_version() -> Path | None:
    """Return the directory of the version that runs this process, or None if it runs on the user's own Python."""
    prefix = Path(sys.prefix)
    return prefix if prefix.parent == VERSIONS else None


def add_version(source: Path) -> Path:
    """Make a whole copy of a built directory in `versions/`, with hard links, and return it."""
    durable.make_directory(VERSIONS, 0o755)
    version = Path(tempfile.mkdtemp(prefix=f"{__version__}-", dir=VERSIONS))
    programs.run("cp", "--archive", "--link", f"{source}/.", version)
    programs.run("sync", "--file-system", version)
    return version


def switch_to(version: Path) -> None:
    """Make a version the current one. Processes that already run keep theirs."""
    for name, target in _SYSTEM_FILES.items():
        link(HOME / name, Path(target))
    durable.remove(HOME / "pyvenv.cfg")  # 0.10.0's package makes this directory a virtual environment
    link(PYTHON, version / "bin/python")
    durable.write(HOME / "bin/pyswarm", _COMMAND.encode(), 0o755)
    durable.write(HOME / "bin/docker", Path(__file__).with_name("docker.sh").read_bytes(), 0o755)


def link(path: Path, target: Path) -> None:
    """Make `path` a symbolic link in one step, which survives a power cut."""
    durable.make_directory(path.parent, 0o755)
    new = path.with_name(f".{path.name}.new")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    durable.rename(new, path)


def remove_unused_versions() -> None:
    """Delete each version that is not the current one and runs no process."""
    used = {PYTHON.resolve().parents[1]}
    for executable in Path("/proc").glob("[0-9]*/exe", case_sensitive=True):
        with suppress(OSError):  # a process that has ended, or a thread of the kernel
            used.add(executable.readlink().parent.parent)
    for version in VERSIONS.glob("*"):
        if version.resolve() not in used:
            shutil.rmtree(version)


def remove_unused_downloads() -> None:
    """Delete the downloads that this version is not built from."""
    pinned = {pin.name for pin in pins_for(platform.machine())}
    for file in DOWNLOADS.glob("*"):
        if file.name not in pinned and file.is_file():
            file.unlink()
