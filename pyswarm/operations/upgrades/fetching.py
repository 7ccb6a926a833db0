"""Gets another version of pyswarm from the source of the installed one, and the dependencies that a node lacks."""

import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from importlib import metadata
from pathlib import Path
from typing import Any

from packaging.requirements import InvalidRequirement, Requirement

from pyswarm.errors import Invalid, NotFound
from pyswarm.self_update import packing

_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "-q", "--retries=2")
_PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
_WHEEL_ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
_GLIBC_MINORS = range(36, 16, -1)
"""The glibc versions in manylinux tags: from that of Debian 12, the oldest supported release, to manylinux2014."""
_NAME_A_SOURCE = (
    "If this server was installed over SSH, run the command on the machine that installed it. Otherwise pass the "
    "release's wheel, or set PIP_FIND_LINKS to the directory or page that lists your pyswarm wheels. Package indexes "
    "are not searched, because pyswarm on PyPI is an unrelated project"
)


def fetch(version: str, scratch: Path) -> Sequence[Path]:
    """Download a version's packages into `scratch`. Raises NotFound with the package manager's error."""
    installed, origin = packing.installed(), packing.origin()
    if installed.kind == "deb":
        return _debian(version, scratch)
    if installed.kind == "checkout" or "dir_info" in origin:
        raise Invalid(
            f"pyswarm was installed from a checkout on this machine, so version {version} cannot be downloaded: "
            f"in the checkout, run `git checkout v{version} && make wheel`, and then "
            f"`pyswarm upgrade build/wheel/pyswarm-{version}-*.whl`"
        )
    return _wheel(version, origin, scratch)


def _debian(version: str, scratch: Path) -> Sequence[Path]:
    wanted = f"pyswarm={version}" if "+" in version else f"pyswarm={version}+*"
    download = ("apt-get", "download", "-q", wanted)
    if _run(*download, cwd=scratch):  # apt's lists may be older than the version
        update_error = _run("apt-get", "update", "-q", cwd=scratch)
        if error := _run(*download, cwd=scratch):
            raise NotFound(
                f"apt cannot download pyswarm {version}:\n{_quote(*update_error, *error)}\n"
                "If no apt repository has it, pass the release's .deb file to `pyswarm upgrade`"
            )
    return [*scratch.glob("*.deb")]


def _wheel(version: str, origin: Mapping[str, Any], scratch: Path) -> Sequence[Path]:
    errors: list[str] = []
    for arguments in pip_candidates(version, origin):
        error = _run(*_PIP, "wheel", "--no-deps", f"--wheel-dir={scratch}", *arguments)
        if not error:
            return [*scratch.glob("*.whl")]
        errors += error
    if "vcs_info" in origin:
        advice = (
            f"Check that git can read the tag v{version}, or pass the release's wheel to `pyswarm upgrade`"
        )
    else:
        advice = _NAME_A_SOURCE
    raise NotFound(f"pip cannot download pyswarm {version}:\n{_quote(*errors)}\n{advice}")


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
        return [[f"{origin['vcs_info']['vcs']}+{url}@{tag}"] for tag in (f"v{version}", version)]
    return [["--no-index", "--find-links", url.rpartition("/")[0] + "/", f"pyswarm=={version}"]]


def dependency(requirement: str, architecture: str, scratch: Path) -> Iterator[Path]:
    """Yield wheels of `requirement` for a node's CPU architecture. Raises NotFound, with pip's errors, after the last.

    The first is this machine's own copy, if it may fit, because that needs no package index. Then one is downloaded per
    supported Python version, each only when the caller asks for it. Source packages are not used, because pip would
    build them for this machine instead of for the node.
    """
    machine = _WHEEL_ARCHITECTURES.get(architecture, architecture)
    if own_copy := _pack_installed(requirement, machine, scratch):
        yield own_copy
    tags = [*(f"manylinux_2_{minor}" for minor in _GLIBC_MINORS), "manylinux2014"]
    download = [
        "download",
        "--no-deps",
        "--only-binary=:all:",
        *(f"--platform={tag}_{machine}" for tag in tags),
    ]
    first_error: Sequence[str] = ()
    for python in dict.fromkeys((f"3.{sys.version_info.minor}", *_PYTHONS)):
        directory = Path(tempfile.mkdtemp(dir=scratch))
        error = _run(*_PIP, *download, f"--python-version={python}", f"--dest={directory}", requirement)
        first_error = first_error or error
        yield from directory.glob("*.whl")
    cause = first_error or ["The node accepts none of the downloaded wheels"]
    raise NotFound(
        f"the node needs {requirement}, which could not be downloaded here:\n{_quote(*cause)}\n"
        f"Set PIP_INDEX_URL to an index that has it. Or run `pip wheel -w wheels {shlex.quote(requirement)}` on a "
        "Linux machine with the node's architecture and Python version, and pass `wheels/*` to `pyswarm upgrade` too"
    )


def _pack_installed(requirement: str, machine: str, scratch: Path) -> Path | None:
    """Pack this machine's copy of a dependency. Returns None unless it meets the requirement and may fit the node."""
    try:
        wanted = Requirement(requirement)
        installed = metadata.distribution(wanted.name)
    except InvalidRequirement, metadata.PackageNotFoundError:
        return None
    may_fit = any(packing.fits(tag, machine) for tag in packing.tags(installed))
    if not may_fit or installed.version not in wanted.specifier:
        return None
    try:
        # Nodes are prepared in parallel, so each copy gets its own directory.
        return packing.repack(installed, Path(tempfile.mkdtemp(dir=scratch)))
    except packing.Unpackable, FileNotFoundError:
        return None


def _run(*command: str, cwd: Path | None = None) -> Sequence[str]:
    """Run a command. Return the lines of its error output, or none if it succeeded."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=cwd)
    if not done.returncode:
        return []
    lines = [line.strip() for line in done.stderr.splitlines() if line.strip()]
    return lines or [f"{command[0]} exited with code {done.returncode}"]


def _quote(*lines: str) -> str:
    """Indent a program's errors, without repeats. All are kept, because pip's last line rarely names the cause."""
    return "\n".join(f"  {line}" for line in dict.fromkeys(lines))
