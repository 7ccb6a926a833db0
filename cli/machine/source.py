"""Suggests how to install pyswarm on another machine: the same way that it was installed on this one."""

import sys
from collections.abc import Mapping
from importlib import metadata
from pathlib import Path
from typing import Any

from pyswarm.self_update import packing

_PACKAGE = "apt install ./pyswarm_{version}*.deb"
_PIP = "python3 -m venv /opt/pyswarm && /opt/pyswarm/bin/pip install {what} && /opt/pyswarm/bin/pyswarm setup"


def install_command() -> str:
    """Return instructions for installing this version of pyswarm on another machine.

    They give the command to run there. If files must be copied there first, the instructions start with that step.
    """
    found = metadata.distribution("pyswarm")
    checkout = Path(__file__).parents[2]
    if (checkout / "packaging/deb.sh").is_file():  # site-packages has a `packaging` too: the library
        return install_hint(found.version, sys.prefix, {"url": checkout.as_uri()})
    return install_hint(found.version, sys.prefix, packing.origin())


def install_hint(version: str, prefix: str, origin: Mapping[str, Any]) -> str:
    """Return instructions for installing pyswarm on another machine in the same way as it was installed on this one.

    `prefix` is this installation's `sys.prefix`. `origin` is pip's record of where pyswarm came from (PyPA's
    direct_url.json), or {} if it came from a package index or `--find-links`.
    """
    url = str(origin.get("url", ""))
    if prefix == packing.PACKAGED:
        return _PACKAGE.format(version=version)
    upgraded_since = url.endswith(".whl") and f"/pyswarm-{version}-" not in url
    if not url or upgraded_since:
        # A requirement by name would install the unrelated pyswarm from PyPI.
        return f"copy pyswarm's wheel there, and run: {_PIP.format(what=f'./pyswarm-{version}-*.whl')}"
    if not url.startswith("file:"):
        git = origin.get("vcs_info")
        return _PIP.format(what=f"git+{url}" if git else url)
    if url.endswith(".whl"):
        return (
            f"copy {url.removeprefix('file://')} there, and run: {_PIP.format(what=url.rpartition('/')[2])}"
        )
    return (
        f"run `make deb` in {url.removeprefix('file://')}, copy the package from build/deb to that machine, and run: "
        f"{_PACKAGE.format(version=version)}"
    )
