"""Another version of pyswarm, from where this machine has its own: apt's repositories, or what pip was told."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from node_agent.self_update import packing
from pyswarm.errors import Invalid, NotFound

_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "-q")


def fetch(version: str, scratch: Path) -> Sequence[Path]:
    """Its packages, in `scratch`. Raises NotFound with what the package manager said."""
    here, origin = packing.installed(), packing.origin()
    if here.kind == "deb":
        return _debian(version, scratch)
    if here.kind == "checkout" or "dir_info" in origin:
        raise Invalid(
            f"pyswarm comes from a checkout here, not from an index: get {version} there with git, then `make deb`, "
            "and name the package"
        )
    return _wheels(version, origin, scratch)


def _debian(version: str, scratch: Path) -> Sequence[Path]:
    wanted = f"pyswarm={version}" if "+" in version else f"pyswarm={version}+*"
    download = ("apt-get", "download", "-q", wanted)
    if _run(*download, cwd=scratch):  # the lists may be older than the version
        _run("apt-get", "update", "-q", cwd=scratch)
        if trouble := _run(*download, cwd=scratch):
            raise _missing("apt", version, trouble)
    return [*scratch.glob("*.deb")]


def _wheels(version: str, origin: Mapping[str, Any], scratch: Path) -> Sequence[Path]:
    """The wheel, and those of packages that it needs and this machine lacks."""
    trouble = ""
    for words in wanted(version, origin):
        trouble = _run(*_PIP, "wheel", "--no-deps", "-w", ".", *words, cwd=scratch)
        if not trouble:
            break
    else:
        raise _missing("pip", version, trouble)
    (wheel,) = scratch.glob("*.whl")
    report = scratch / "report.json"
    trouble = _run(*_PIP, "install", "--dry-run", "--report", report.name, f"./{wheel.name}", cwd=scratch)
    found = [] if trouble else [each["metadata"] for each in json.loads(report.read_text())["install"]]
    needed = [f"{each['name']}=={each['version']}" for each in found if each["name"] != "pyswarm"]
    if needed and not trouble:
        trouble = _run(*_PIP, "wheel", "--no-deps", "-w", ".", *needed, cwd=scratch)
    if trouble:
        raise _missing("pip", f"{version} with what it needs", trouble)
    return [wheel, *(file for file in scratch.glob("*.whl") if file != wheel)]


def wanted(version: str, origin: Mapping[str, Any]) -> Sequence[Sequence[str]]:
    """What pip is to be asked for, one after the other until it has it. An index may have a stranger's package of this
    name: it is asked where the present version came from it alone. Pure."""
    url = str(origin.get("url", ""))
    if not url:
        return [[f"pyswarm=={version}"]]
    if "vcs_info" in origin:
        return [[f"pyswarm @ {origin['vcs_info']['vcs']}+{url}@{tag}"] for tag in (f"v{version}", version)]
    return [["--no-index", "--find-links", url.rpartition("/")[0] + "/", f"pyswarm=={version}"]]


def _run(*command: str, cwd: Path) -> str:
    """What it says last of its failure."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=cwd)
    if not done.returncode:
        return ""
    lines = done.stderr.strip().splitlines()
    errors = [line for line in lines if line.startswith(("E: ", "ERROR: "))]
    return [f"{command[0]} has failed", *lines, *errors][-1]


def _missing(program: str, version: str, said: str) -> NotFound:
    return NotFound(
        f"{program} does not get pyswarm {version} ({said}): name a package's file, such as one of `make deb`"
    )
