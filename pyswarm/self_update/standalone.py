"""Bundles the program that installs pyswarm upgrades into a single zip file.

The file runs on Python 3.11 or later, as `python -I program.pyz DIRECTORY`.
"""

import zipfile
from pathlib import Path

_FILES = (
    "pyswarm/self_update/__init__.py",
    "pyswarm/self_update/installing.py",
    "pyswarm/self_update/packing.py",
    "pyswarm/self_update/staging.py",
    "pyswarm/self_update/dpkg_recovery.py",
    "pyswarm/errors.py",
    "pyswarm/host/__init__.py",
    "pyswarm/host/deadline.py",
    "pyswarm/host/durable.py",
    "pyswarm/host/json_records.py",
    "pyswarm/host/startup.py",
    "pyswarm/host/supervisor.py",
    "pyswarm/host/syscalls.py",
    "pyswarm/host/tmpfs.py",
    "pyswarm/host/unit_files.py",
)


def bundle(target: Path) -> None:
    """Write the installer as a single zip application to `target`."""
    root = Path(__file__).parents[2]
    with zipfile.ZipFile(target, "w") as archive:
        archive.writestr("__main__.py", "from pyswarm.self_update.installing import main\nmain()\n")
        archive.writestr("pyswarm/__init__.py", "")
        for name in _FILES:
            archive.write(root / name, name)
