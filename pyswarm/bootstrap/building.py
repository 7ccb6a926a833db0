"""Builds a version directory from downloaded files, without a network."""

import asyncio
import os
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from pyswarm.bootstrap import programs
from pyswarm.bootstrap.pins import PYTHON, BootstrapError, Pin, missing

_LIBRARY = f"lib/python{PYTHON}"
_UNUSED = (
    *("conda-meta", "etc", "include", "man", "share", "ssl", "lib/pkgconfig"),
    *(
        f"{_LIBRARY}/{name}"
        for name in ("config-*", "idlelib", "pydoc_data", "test", "tkinter", "turtledemo")
    ),
)
"""The directories that pyswarm does not need."""
_SITECUSTOMIZE = """\
# What a user has installed with `pip --user` must not replace pyswarm's pinned libraries.
import site
import sys

sys.path[:] = [path for path in sys.path if path != site.USER_SITE]
"""


def build(wheel: Path, pins: Sequence[Pin], downloads: Path, home: Path, target: Path) -> None:
    """Create the directory `target` with pyswarm's wheel and the pinned files in `downloads`.

    The result can be moved. Its Python looks for CA certificates and time zones in `home`."""
    if absent := missing(pins, downloads):
        raise BootstrapError(f"{downloads} lacks {', '.join(pin.name for pin in absent)}")
    try:
        asyncio.run(install_python([downloads / pin.name for pin in pins if not pin.is_wheel], home, target))
    except Exception as error:  # py-rattler's errors have no common class
        raise BootstrapError(f"cannot install Python in {target}: {error}") from None
    python = target / f"bin/python{PYTHON}"
    (target / _LIBRARY / "sitecustomize.py").write_text(_SITECUSTOMIZE)
    _install_wheels(python, [wheel, *(downloads / pin.name for pin in pins if pin.is_wheel)])
    _remove_unused(target, python)
    shutil.copy(wheel, target)  # a repair builds this version again
    # Otherwise the daemons' first start would compile, and the commands of users other than root on every run.
    programs.run(python, "-I", "-m", "compileall", "-q", "-j0", "-x", "/tests?/", target / "lib")
    programs.run("chmod", "-R", "u=rwX,go=rX", target)  # conda packages have files that their group may write


async def install_python(packages: Sequence[Path], home: Path, target: Path) -> None:
    import rattler

    records = [await rattler.RepoDataRecord.from_package_archive(package) for package in packages]
    with tempfile.TemporaryDirectory(dir=target.parent) as cache:
        await rattler.install(
            records, target, cache_dir=Path(cache), alternative_target_prefix=home, show_progress=False
        )


def _install_wheels(python: Path, wheels: Sequence[Path]) -> None:
    """Install exactly these wheels, whatever pip's settings say. Fails if they lack one of pyswarm's requirements."""
    (pip,) = (wheel / "pip" for wheel in wheels if wheel.name.startswith("pip-"))
    options = ("--isolated", "--quiet", "--no-index", "--no-compile", "--no-cache-dir", "--ignore-installed")
    programs.run(python, "-I", pip, "install", *options, *wheels, PIP_CONFIG_FILE=os.devnull)


def _remove_unused(target: Path, python: Path) -> None:
    for pattern in _UNUSED:
        for directory in target.glob(pattern):
            shutil.rmtree(directory)
    (target / "CACHEDIR.TAG").unlink()  # backups of the machine would leave the directory out
    # pip's scripts name the directory in which it was built, and so does its record of where each wheel came from.
    for path in (*target.glob("bin/*"), *target.glob(f"{_LIBRARY}/site-packages/*/direct_url.json")):
        if path != python:
            path.unlink()
    python.with_name("python").symlink_to(python.name)
