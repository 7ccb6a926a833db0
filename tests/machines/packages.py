"""Builds what the tests install: wheels of the dependencies, and pyswarm as a Debian package or a wheel."""

import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from pathlib import Path

from uv import find_uv_bin

from tests.e2e.versions import PREVIOUS_CODE, PREVIOUS_RELEASE
from tests.machines.debian import CHECKOUT, Debian, base_system, cached, enter, run

PROJECT = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())
DEPENDENCIES: list[str] = [line for line in PROJECT["project"]["dependencies"] if "darwin" not in line]
CONSTRAINTS = CHECKOUT / "constraints.txt"
OFFLINE_PIP = "export PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels PIP_DISABLE_PIP_VERSION_CHECK=1"
"""Shell command after which pip installs only from /wheels."""

_PACKAGES = ("cli", "compose", "deployer", "engine_api", "manager", "node_agent", "pyswarm", "web")
_PACKAGING = ("docs", "packaging", "scripts", "constraints.txt", "LICENSE", "pyproject.toml", "README.md")
_GLIBC_MINOR = 36
"""Debian 12 has glibc 2.36, so wheels for up to that version run on every supported release."""


def wheels(
    debian: Debian,
    purpose: str,
    requirements: Sequence[str],
    *,
    machine: str = "x86_64",
) -> Path:
    """Return a directory with wheels for the release's Python, in the versions of constraints.txt.

    The host's pip fetches them, so that chroots and guests need neither a network nor pip's configuration.
    """
    platforms = [
        f"manylinux2014_{machine}",
        *(f"manylinux_2_{minor}_{machine}" for minor in range(17, _GLIBC_MINOR + 1)),
    ]

    def download(directory: Path) -> None:
        # pip would evaluate the requirements' markers for its own Python, whatever --python-version says.
        resolved = subprocess.check_output(
            [
                *(
                    find_uv_bin(),
                    "pip",
                    "compile",
                    "--no-header",
                    "--no-annotate",
                    "--only-binary=:all:",
                    "-",
                ),
                f"--python-version={debian.python}",
                f"--python-platform={machine}-manylinux_2_{_GLIBC_MINOR}",
                *("--constraints", CONSTRAINTS),
            ],
            input="\n".join(requirements),
            text=True,
        )
        run(
            *(sys.executable, "-m", "pip", "download", "--no-deps"),
            *("--only-binary=:all:", f"--python-version={debian.python}"),
            *(f"--platform={platform}" for platform in platforms),
            *("--dest", directory, *resolved.split()),
        )

    return cached(f"{debian}-wheels-{purpose}", (CONSTRAINTS, *requirements), download)


def _source_files() -> list[Path]:
    list_files = ("git", "-C", CHECKOUT, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    listed = run(*list_files, *_PACKAGES, *_PACKAGING)
    return [Path(name) for name in sorted(listed.split("\0")) if (CHECKOUT / name).is_file()]


def _build_from_checkout(debian: Debian, name: str, script: str) -> Path:
    """Run a script on a copy of the checkout in the release's root, and return the one file it leaves in /out."""
    files = _source_files()
    requirements = wheels(debian, "build", [*DEPENDENCIES, *PROJECT["build-system"]["requires"]])

    def build(directory: Path) -> None:
        with tempfile.TemporaryDirectory() as sources:
            for file in files:
                (sources / file.parent).mkdir(parents=True, exist_ok=True)
                shutil.copy(CHECKOUT / file, sources / file)
            mounts = {"/src": Path(sources), "/out": directory, "/wheels": requirements}
            run(*enter(base_system(debian), f"{OFFLINE_PIP}; cd /src; {script}", mounts))

    inputs = (script, *map(str, files), *(CHECKOUT / file for file in files))
    (built,) = cached(f"{debian}-{name}", inputs, build).iterdir()
    return built


def debian_package(debian: Debian) -> Path:
    """Return the checkout's Debian package, built on that release as `make deb` builds it."""
    return _build_from_checkout(debian, "package", "packaging/deb.sh /out")


def current_wheel(debian: Debian) -> Path:
    script = "python3 -m venv /run/tools; /run/tools/bin/pip wheel --no-deps --wheel-dir /out ."
    return _build_from_checkout(debian, "wheel", script)


def unpack_previous_release(project: Path) -> None:
    """Write a project that pip installs as the previous release."""
    project.mkdir(parents=True)
    run("tar", "-xf", PREVIOUS_CODE, "-C", project)
    (project / "pyproject.toml").write_text(
        f"""
        [build-system]
        requires = ["setuptools"]
        build-backend = "setuptools.build_meta"
        [project]
        name = "pyswarm"
        version = "{PREVIOUS_RELEASE}"
        dependencies = {DEPENDENCIES}
        scripts.pyswarm = "cli.main:main"
        [tool.setuptools]
        packages.find = {{}}
        package-data."*" = ["**/*"]
        """
    )
