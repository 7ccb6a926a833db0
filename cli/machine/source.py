"""Suggests how to install pyswarm on another machine: the same way that it was installed on this one."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pyswarm import __version__
from pyswarm.self_update import home
from pyswarm.self_update.origin import pip_origin

_PACKAGE = "apt install ./pyswarm_{version}*.deb"
_PIP = (
    "python3.15 -m venv /opt/pyswarm && /opt/pyswarm/bin/pip install {what} && /opt/pyswarm/bin/pyswarm setup"
)


def install_command() -> str:
    """Return instructions for installing this version of pyswarm on another machine.

    They give the command to run there. If files must be copied there first, the instructions start with that step.
    """
    if home.own_version() is not None:
        return _PACKAGE.format(version=__version__)
    checkout = Path(__file__).parents[2]
    if (checkout / "packaging/deb.sh").is_file():  # site-packages has a `packaging` too: the library
        return install_hint(__version__, {"url": checkout.as_uri()})
    return install_hint(__version__, pip_origin())


def install_hint(version: str, origin: Mapping[str, Any]) -> str:
    """Return instructions for installing pyswarm on another machine in the same way as it was installed on this one.

    `origin` is pip's record of where pyswarm came from (PyPA's
    direct_url.json), or {} if it came from a package index or `--find-links`.
    """
    url = str(origin.get("url", ""))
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
