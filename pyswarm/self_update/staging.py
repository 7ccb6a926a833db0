"""A copy of this virtual environment for pip to change, whose packages then replace the real ones in one step.

pip deletes a package before it writes the new version, and syncs nothing. In the real environment, a power cut would
leave neither version.
"""

import errno
import os
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from pyswarm.host import durable

_AT_FDCWD = -100
_RENAME_EXCHANGE = 2


class Unsupported(Exception):
    """This installation's packages cannot be replaced in one step. Nothing was changed."""


@dataclass(frozen=True, slots=True)
class Environment:
    prefix: Path
    python: Path
    site_packages: Path


def current() -> Environment:
    return Environment(Path(sys.prefix), Path(sys.executable), Path(sysconfig.get_path("purelib")))


@contextmanager
def replacing(real: Environment) -> Generator[Environment]:
    """Yield a copy of an environment. Unless the block raises, its packages and scripts replace the real ones."""
    if not (real.prefix / "pyvenv.cfg").exists():
        raise Unsupported(f"{real.prefix} is not a virtual environment")
    prefix = real.prefix / ".pyswarm-upgrade"
    copy = Environment(prefix, prefix / "bin/python", prefix / real.site_packages.relative_to(real.prefix))
    shutil.rmtree(prefix, ignore_errors=True)  # left by an interrupted upgrade
    try:
        _create_copy(real, copy)
        yield copy
        subprocess.run(["sync", "--file-system", prefix], check=True)
        _exchange(copy.site_packages, real.site_packages)
        durable.sync_all((real.site_packages.parent, copy.site_packages.parent))
        _publish_scripts(copy, real)
    finally:
        shutil.rmtree(prefix, ignore_errors=True)


def _create_copy(real: Environment, copy: Environment) -> None:
    copy.python.parent.mkdir(parents=True)
    copy.python.symlink_to(real.python)
    for name in ("pyvenv.cfg", "pip.conf"):
        if (real.prefix / name).exists():
            shutil.copy(real.prefix / name, copy.prefix)
    (copy.prefix / "lib64").symlink_to("lib")  # as `venv` does
    copy.site_packages.parent.mkdir(parents=True)
    # Hard links are enough, because pip replaces a file instead of writing into it.
    subprocess.run(["cp", "--archive", "--link", f"{real.site_packages}/.", copy.site_packages], check=True)


def _exchange(first: Path, second: Path) -> None:
    """Swap two directories atomically."""
    import ctypes  # clients import this module too, and must not need it

    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(_AT_FDCWD, bytes(first), _AT_FDCWD, bytes(second), _RENAME_EXCHANGE) == 0:
        return
    code = ctypes.get_errno()
    if code in (errno.EINVAL, errno.EXDEV):  # as on NFS, or in a lower layer of overlayfs
        raise Unsupported(f"the file system of {second} cannot exchange directories")
    raise OSError(code, os.strerror(code), str(second))


def _publish_scripts(copy: Environment, real: Environment) -> None:
    """Install the commands that pip wrote. They can follow the packages, since each only calls an entry point."""
    for script in copy.python.parent.iterdir():
        if script.is_file() and script != copy.python:
            content = script.read_bytes().replace(bytes(copy.python), bytes(real.python))
            durable.write(real.prefix / "bin" / script.name, content, 0o755)
