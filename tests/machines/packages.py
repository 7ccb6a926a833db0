"""Builds what the guests install: the checkout's Debian package, and the previous release's wheels."""

import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from uv import find_uv_bin

from tests import pinned
from tests.e2e.versions import PACKAGES, PREVIOUS_CODE
from tests.machines.debian import CHECKOUT, Debian, base_system, cached, enter, run

OFFLINE_PIP = "export PIP_NO_INDEX=1 PIP_FIND_LINKS=/run/wheels PIP_DISABLE_PIP_VERSION_CHECK=1"
"""Shell command after which pip installs only from /run/wheels. The host's pip fetches those, so that a chroot needs
none of its settings."""

_PACKAGING = ("docs", "packaging", "scripts", "LICENSE", "pyproject.toml", "README.md")
_PIP = (sys.executable, "-m", "pip")
_GLIBC_MINOR = 36
"""Debian 12 has glibc 2.36, so wheels for up to that version run on every supported release."""


def _build_tools() -> Path:
    """Return a directory with the wheels that build pyswarm's own. They run on any Python."""
    requirements = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["build-system"]["requires"]

    def download(directory: Path) -> None:
        run(*_PIP, "download", "--dest", directory, *requirements)

    return cached("build-tools", requirements, download)


def _source_files() -> list[Path]:
    list_files = ("git", "-C", CHECKOUT, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    listed = run(*list_files, *PACKAGES, *_PACKAGING)
    return [Path(name) for name in sorted(listed.split("\0")) if (CHECKOUT / name).is_file()]


def debian_package(debian: Debian) -> Path:
    """Return the checkout's Debian package, built on that release as `make deb` builds it."""
    files = _source_files()
    script = f"{OFFLINE_PIP}; /src/packaging/deb.sh /out"

    def build(directory: Path) -> None:
        with tempfile.TemporaryDirectory() as sources:
            for file in files:
                (sources / file.parent).mkdir(parents=True, exist_ok=True)
                shutil.copy(CHECKOUT / file, sources / file)
            pinned.copy_files(Path(sources, "build/downloads"))
            mounts = {"/src": Path(sources), "/out": directory, "/run/wheels": _build_tools()}
            run(*enter(base_system(debian), script, mounts))

    inputs = (script, *map(str, files), *(CHECKOUT / file for file in files))
    (package,) = cached(f"{debian}-package", inputs, build).iterdir()
    return package


def previous_wheels(debian: Debian) -> Path:
    """Return a directory with the previous release and its libraries, for the distribution's Python that it runs on."""
    python = (base_system(debian) / "usr/bin/python3").readlink().name.removeprefix("python")
    options = ("--only-binary=:all:", f"--python-version={python}")
    platforms = ["manylinux2014", *(f"manylinux_2_{minor}" for minor in range(17, _GLIBC_MINOR + 1))]

    def download(directory: Path) -> None:
        with tempfile.TemporaryDirectory() as source:
            run("tar", "-xf", PREVIOUS_CODE, "-C", source)
            run(*_PIP, "wheel", "--no-deps", "--wheel-dir", directory, source)
            # pip would evaluate the requirements' markers for its own Python, whatever --python-version says.
            resolve = (find_uv_bin(), "pip", "compile", "--no-header", "--no-annotate", *options)
            project = (f"--python={sys.executable}", "--constraints=constraints.txt", "pyproject.toml")
            libraries = subprocess.check_output([*resolve, *project], cwd=source, text=True)
        run(
            *(*_PIP, "download", "--no-deps", *options),
            *(f"--platform={platform}_x86_64" for platform in platforms),
            *("--dest", directory, *libraries.split()),
        )

    return cached(f"{debian}-previous-wheels", (PREVIOUS_CODE,), download)
