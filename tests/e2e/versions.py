"""Gives each lab machine its own pyswarm installation, from wheels of any version."""

import hashlib
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import zipfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from cli.machine.lab import Machine
from pyswarm import __version__
from pyswarm.bootstrap.pins import Pin
from pyswarm.protocol import PROTOCOL, release_of

ROOT = Path(__file__).parents[2]
PREVIOUS_RELEASE = release_of(PROTOCOL - 1)
PREVIOUS_CODE = ROOT / f"tests/fixtures/code-{PREVIOUS_RELEASE}.tar.xz"
"""See tests/fixtures/record_code.sh."""
PACKAGES = (
    "cli",
    "deployer",
    "engine_api",
    "pyswarm",
    "manager",
    "node_admin",
    "node_agent",
    "compose",
    "web",
)


def previous_wheel(directory: Path, version: str = PREVIOUS_RELEASE) -> Path:
    """Build a wheel of the previous release's code. With `version`, that code passes for another release."""
    with tarfile.open(PREVIOUS_CODE) as archive:
        files = {
            member.name: archive.extractfile(member).read()  # type: ignore[union-attr]
            for member in archive.getmembers()
            if member.isfile() and member.name.partition("/")[0] in PACKAGES
        }
    first = files["pyswarm/__init__.py"].replace(f'"{PREVIOUS_RELEASE}"'.encode(), f'"{version}"'.encode())
    return build_wheel(directory, version, files | {"pyswarm/__init__.py": first})


def current_wheel(directory: Path, version: str = "", **changed: str) -> Path:
    """Build a wheel of this checkout. `changed` replaces the text of files, which are named with `__` for `/` and
    without `.py`."""
    version = version or f"{__version__}.1"
    paths = (path for package in PACKAGES for path in (ROOT / package).rglob("*"))
    kept = (path for path in paths if path.is_file() and "__pycache__" not in path.parts)
    files = {str(path.relative_to(ROOT)): path.read_bytes() for path in kept}
    first = files["pyswarm/__init__.py"].replace(f'"{__version__}"'.encode(), f'"{version}"'.encode())
    files["pyswarm/__init__.py"] = first
    files |= {f"{name.replace('__', '/')}.py": text.encode() for name, text in changed.items()}
    return build_wheel(directory, version, files)


def library_wheel(directory: Path, name: str) -> Path:
    """A package with one empty module."""
    return build_wheel(directory, "1.0", {f"{name}.py": b""}, project=name)


def pin_of(file: Path) -> Pin:
    return Pin(hashlib.sha256(file.read_bytes()).hexdigest(), file.name)


def build_wheel(
    directory: Path, version: str, files: Mapping[str, bytes], project: str = "pyswarm", needs: str = ""
) -> Path:
    """Build the wheel that setuptools would build from the files, in a tenth of the time."""
    directory.mkdir(exist_ok=True)
    target, info = directory / f"{project}-{version}-py3-none-any.whl", f"{project}-{version}.dist-info"
    requires = f"Requires-Dist: {needs}\n" if needs else ""
    described = {
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {project}\nVersion: {version}\n{requires}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nGenerator: tests\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    with zipfile.ZipFile(target, "w") as archive:
        for name, data in {**files, **{name: text.encode() for name, text in described.items()}}.items():
            archive.writestr(name, data)
        archive.writestr(f"{info}/RECORD", "".join(f"{name},,\n" for name in archive.namelist()))
    return target


def install(machines: Iterable[Machine], wheel: Path, python: str = sys.executable) -> None:
    """Give each machine an environment with the wheel. Its dependencies are those of the tests."""
    first, *others = (machine.directory / "env" for machine in machines)
    create_environment(first, wheel, python)
    for environment in others:  # much quicker than compiling the modules again
        shutil.copytree(first, environment, symlinks=True)


def create_environment(environment: Path, wheel: Path, python: str = sys.executable) -> None:
    subprocess.run([python, "-m", "venv", "--without-pip", environment], check=True)
    (site,) = (environment / "lib").glob("python*/site-packages")
    (site / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    pip = [environment / "bin/python", "-m", "pip", "install", "-q", "--no-index", "--no-deps"]
    subprocess.run([*pip, "--disable-pip-version-check", wheel], check=True)
