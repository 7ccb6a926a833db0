"""One file with all that `installing` needs, for any Python 3.11 or later: `python -I program.pyz DIRECTORY`."""

from __future__ import annotations

import zipfile
from pathlib import Path

_FILES = (
    "node_agent/__init__.py",
    "node_agent/self_update/__init__.py",
    "node_agent/self_update/entering.py",
    "node_agent/self_update/installing.py",
    "node_agent/self_update/packing.py",
    "pyswarm/errors.py",
    "pyswarm/host/__init__.py",
    "pyswarm/host/deadline.py",
    "pyswarm/host/startup.py",
    "pyswarm/host/supervisor.py",
    "pyswarm/host/tmpfs.py",
)


def bundle(target: Path, module: str = "installing") -> None:
    """`module` is the one that the program begins with."""
    root = Path(__file__).parents[2]
    with zipfile.ZipFile(target, "w") as archive:
        archive.writestr("__main__.py", f"from node_agent.self_update.{module} import main\nmain()\n")
        archive.writestr("pyswarm/__init__.py", "")
        for name in _FILES:
            archive.write(root / name, name)
