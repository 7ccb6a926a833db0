"""Downloads another version of pyswarm from the source of the installed one (apt or pip), and missing dependencies."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from pyswarm.errors import Invalid, NotFound
from pyswarm.self_update import packing

_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "-q")
_PYTHONS = ("3.11", "3.12", "3.13", "3.14")
_WHEEL_ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
_GLIBC_MINORS = range(36, 16, -1)
"""The glibc versions in manylinux tags: from that of Debian 12, the oldest supported release, to manylinux2014."""
_NAME_A_SOURCE = (
    ", or set PIP_FIND_LINKS to the directory or page that lists your pyswarm wheels. Package indexes are not "
    "searched, because pyswarm on PyPI is an unrelated project"
)


def fetch(version: str, scratch: Path) -> Sequence[Path]:
    """Download a version's packages into `scratch`. Raises NotFound with the package manager's error."""
    installed, origin = packing.installed(), packing.origin()
    if installed.kind == "deb":
        return _debian(version, scratch)
    if installed.kind == "checkout" or "dir_info" in origin:
        raise Invalid(
            f"pyswarm was installed from a checkout on this machine, so version {version} cannot be downloaded: "
            "check that version out with git, run `make deb`, and pass the .deb file to `pyswarm upgrade`"
        )
    return _wheel(version, origin, scratch)


def _debian(version: str, scratch: Path) -> Sequence[Path]:
    wanted = f"pyswarm={version}" if "+" in version else f"pyswarm={version}+*"
    download = ("apt-get", "download", "-q", wanted)
    if _run(*download, cwd=scratch):  # apt's lists may be older than the version
        _run("apt-get", "update", "-q", cwd=scratch)
        if error := _run(*download, cwd=scratch):
            raise _download_error("apt", version, error)
    return [*scratch.glob("*.deb")]


def _wheel(version: str, origin: Mapping[str, Any], scratch: Path) -> Sequence[Path]:
    error = ""
    for arguments in pip_candidates(version, origin):
        if not (error := _run(*_PIP, "wheel", "--no-deps", "-w", ".", *arguments, cwd=scratch)):
            return [*scratch.glob("*.whl")]
    raise _download_error("pip", version, error, "" if origin.get("url") else _NAME_A_SOURCE)


def pip_candidates(version: str, origin: Mapping[str, Any]) -> Sequence[Sequence[str]]:
    """Return alternative lists of pip arguments that download `version` of pyswarm, in the order in which to try them.

    The download uses the same source as the installed pyswarm; `origin` is pip's record of that source. Without a
    record, only the user's `find-links` setting applies. No index is ever searched, not even a configured one, which
    may mirror PyPI: there, pyswarm is an unrelated project. Does no I/O.
    """
    url = str(origin.get("url", ""))
    if not url:
        return [["--no-index", f"pyswarm=={version}"]]
    if "vcs_info" in origin:
        return [[f"pyswarm @ {origin['vcs_info']['vcs']}+{url}@{tag}"] for tag in (f"v{version}", version)]
    return [["--no-index", "--find-links", url.rpartition("/")[0] + "/", f"pyswarm=={version}"]]


def dependency(requirement: str, architecture: str, scratch: Path) -> Iterator[Path]:
    """Download and yield wheels of `requirement` for a node's CPU architecture: one per supported Python version,
    starting with the Python version of this machine.

    Each wheel is downloaded only when the caller asks for it. Source packages are not used, because pip would build
    them for this machine instead of for the node.
    """
    machine = _WHEEL_ARCHITECTURES.get(architecture, architecture)
    tags = [*(f"manylinux_2_{minor}" for minor in _GLIBC_MINORS), "manylinux2014"]
    download = [
        "download",
        "--no-deps",
        "--only-binary=:all:",
        *(f"--platform={tag}_{machine}" for tag in tags),
    ]
    for python in dict.fromkeys((f"3.{sys.version_info.minor}", *_PYTHONS)):
        directory = Path(tempfile.mkdtemp(dir=scratch))
        _run(*_PIP, *download, f"--python-version={python}", requirement, cwd=directory)
        yield from directory.glob("*.whl")


def _run(*command: str, cwd: Path) -> str:
    """Run a command. Return its last error line, or "" if it succeeded."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=cwd)
    if not done.returncode:
        return ""
    lines = done.stderr.strip().splitlines()
    errors = [line for line in lines if line.startswith(("E: ", "ERROR: "))]
    return [f"{command[0]} failed", *lines, *errors][-1]


def _download_error(program: str, version: str, error: str, advice: str = "") -> NotFound:
    return NotFound(
        f"{program} cannot download pyswarm {version} ({error}): pass a package file, for example from `make deb`"
        + advice
    )
