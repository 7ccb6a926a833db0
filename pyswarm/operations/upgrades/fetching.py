"""Gets another version of pyswarm from the source of the installed one."""

import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pyswarm.errors import Invalid, NotFound
from pyswarm.self_update.origin import is_from_apt, pip_origin
from pyswarm.self_update.own_wheel import checkout_project

_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "-q", "--retries=2")
_NAME_A_SOURCE = (
    "If this server was installed over SSH, run the command on the machine that installed it. Otherwise pass the "
    "release's wheel, or set PIP_FIND_LINKS to the directory or page that lists your pyswarm wheels. Package indexes "
    "are not searched, because pyswarm on PyPI is an unrelated project"
)


def fetch(version: str, scratch: Path) -> Sequence[Path]:
    """Download a version's packages into `scratch`. Raises NotFound with the package manager's error."""
    if is_from_apt():
        return _debian(version, scratch)
    origin = pip_origin()
    if checkout_project() is not None or "dir_info" in origin:
        raise Invalid(
            t"pyswarm was installed from a checkout on this machine, so version {version} cannot be downloaded: "
            t"in the checkout, run `git checkout v{version} && make wheel`, and then "
            t"`pyswarm upgrade build/wheel/pyswarm-{version}-*.whl`"
        )
    return _wheel(version, origin, scratch)


def _debian(version: str, scratch: Path) -> Sequence[Path]:
    wanted = f"pyswarm={version}" if "+" in version else f"pyswarm={version}+*"
    download = ("apt-get", "download", "-q", wanted)
    if _run(*download, cwd=scratch):  # apt's lists may be older than the version
        update_error = _run("apt-get", "update", "-q", cwd=scratch)
        if error := _run(*download, cwd=scratch):
            raise NotFound(
                t"apt cannot download pyswarm {version}:\n{_quote(*update_error, *error)}\n"
                t"If no apt repository has it, pass the release's .deb file to `pyswarm upgrade`"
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
