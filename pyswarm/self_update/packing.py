"""Describes how pyswarm is installed on this machine, and packs that installation into a package again."""

import base64
import contextlib
import csv
import hashlib
import importlib
import io
import json
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any, Literal

PACKAGED = "/usr/lib/pyswarm"
"""The directory of the Debian package's Python environment."""
_ROOT = Path(__file__).resolve().parents[2]
_SCRIPTS = ("preinst", "postinst", "prerm", "postrm")
_ORIGIN = "origin.json"
_PIPS = ("INSTALLER", "REQUESTED", "RECORD", "direct_url.json", _ORIGIN)
"""The files of a `.dist-info` that pip writes for one installation, and that do not belong in a wheel."""


@dataclass(frozen=True, slots=True)
class Installed:
    kind: Literal["deb", "wheel", "checkout"]
    version: str
    place: str
    """The virtual environment in which pyswarm is installed, or the directory of the git checkout."""
    system: str
    """The system that a Debian package must be built for, such as `debian12_amd64`; "" without dpkg."""


class Unpackable(Exception):
    """Raised when no usable package for a pyswarm upgrade can be provided. The message says why.

    Either none of the given packages suits the node's installation, or the installed pyswarm cannot be packed into a
    package again.
    """


def installed() -> Installed:
    """Return the installation that this interpreter belongs to."""
    found = metadata.distribution("pyswarm")
    if (_ROOT / "pyproject.toml").exists() or origin().get("dir_info", {}).get("editable"):
        return Installed("checkout", found.version, str(_ROOT), _system())
    return Installed("deb" if sys.prefix == PACKAGED else "wheel", found.version, sys.prefix, _system())


def origin() -> Mapping[str, Any]:
    """Return the source from which pip originally installed pyswarm (PyPA's direct_url.json), or {} if it came from a
    package index.

    `pyswarm upgrade` installs from an uploaded file, so pip would record that file as the source. The installer
    therefore preserves the original source with `keep_origin`.
    """
    found = metadata.distribution("pyswarm")
    return json.loads(found.read_text(_ORIGIN) or found.read_text("direct_url.json") or "{}")


def keep_origin(origin: Mapping[str, Any], site_packages: Path) -> None:
    """After an upgrade, restore pip's note of where pyswarm was originally installed from.

    This writes `origin` to the new version's direct_url.json, and lists that file in the distribution's RECORD.
    """
    importlib.invalidate_caches()
    found, *_ = metadata.distributions(name="pyswarm", path=[str(site_packages)])
    (record,) = (Path(str(found.locate_file(file))) for file in found.files or () if file.name == "RECORD")
    record.with_name(_ORIGIN).write_text(json.dumps(origin))
    with record.open("a") as file:
        file.write(f"{record.parent.name}/{_ORIGIN},,\n")


def _system() -> str:
    if not Path("/usr/bin/dpkg").exists():
        return ""
    fields = _fields(Path("/etc/os-release").read_text(), "=")
    architecture = _output("dpkg", "--print-architecture")
    return f"{fields['ID']}{fields.get('VERSION_ID', '')}_{architecture}".replace('"', "")


def _fields(text: str, between: str) -> dict[str, str]:
    found = (line.partition(between) for line in text.splitlines() if not line.startswith(" "))
    return {name: value for name, _, value in found}


def matching_packages(files: Sequence[str], installation: Installed) -> Sequence[str]:
    """Select, by file name, the packages that can replace an installation: the Debian package for its system,
    or the wheels. Raises Unpackable if none can.
    """
    debs = [file for file in files if file.endswith(".deb")]
    if matching := [file for file in debs if file.endswith(f"+{installation.system}.deb")]:
        return matching
    if installation.kind == "wheel" and (wheels := [file for file in files if file.endswith(".whl")]):
        return wheels
    if debs:
        raise Unpackable(
            f"none of the packages matches the node's system ({installation.system}): build one with `make deb` on "
            "a machine with that system, and pass both packages to `pyswarm upgrade`"
        )
    if installation.kind == "deb":
        raise Unpackable(
            "pyswarm is installed on the node as a Debian package, and a wheel cannot replace it: "
            f"pass the release's package for {installation.system}, or build one with `make deb` on that system"
        )
    raise Unpackable(
        f"the node runs pyswarm from a checkout: pass a Debian package, or update {installation.place} with git"
    )


def pack(kind: str, directory: Path) -> Path:
    """Pack the current installation, and return the package file. Raises Unpackable."""
    return _deb(directory) if kind == "deb" else own_wheel(directory)


# ------------------------------------------------------------------------------ Debian packages


def _deb(directory: Path) -> Path:
    """Rebuild the Debian package from dpkg's lists. Files on the same disk are hard-linked instead of copied."""
    fields = _output("dpkg-query", "-s", "pyswarm")
    kept = [line for line in fields.splitlines() if not line.startswith("Status:")]
    package_fields = _fields("\n".join(kept), ": ")
    target = directory / f"pyswarm_{package_fields['Version']}_{package_fields['Architecture']}.deb"
    with tempfile.TemporaryDirectory(dir=directory) as name:
        tree = Path(name)
        tree.chmod(0o755)
        paths = [Path(line) for line in _output("dpkg-query", "-L", "pyswarm").splitlines()]
        folders = {parent for path in paths for parent in path.parents}
        for path in paths:
            if path in folders:  # even if it is a link now, like /bin with a merged /usr
                (tree / path.relative_to("/")).mkdir(exist_ok=True)
            else:
                _copy_entry(path, tree / path.relative_to("/"))
        control = tree / "DEBIAN"
        control.mkdir()
        (control / "control").write_text("\n".join(kept) + "\n")
        for script in _SCRIPTS:
            with contextlib.suppress(FileNotFoundError):
                shutil.copy(f"/var/lib/dpkg/info/pyswarm.{script}", control / script)
        _output("dpkg-deb", "--build", "--root-owner-group", "-Zgzip", "-z1", str(tree), str(target))
    return target


def _copy_entry(path: Path, to: Path) -> None:
    if path.is_symlink():
        to.symlink_to(path.readlink())
    elif path.is_dir():
        to.mkdir(exist_ok=True)
    else:
        try:
            os.link(path, to)
        except OSError:
            shutil.copy2(path, to)


# ------------------------------------------------------------------------------ wheels


def own_wheel(directory: Path) -> Path:
    """Pack this pyswarm as a wheel, however it is installed. Raises Unpackable."""
    project = _checkout_project()
    if project is None:
        return repack(metadata.distribution("pyswarm"), directory)
    from pyswarm import __version__

    patterns = project["tool"]["setuptools"]["packages"]["find"]["include"]
    tops = (top for each in patterns for top in _ROOT.glob(each) if (top / "__init__.py").exists())
    paths = (path for top in tops for path in top.rglob("*") if path.is_file())
    files = {str(path.relative_to(_ROOT)): path for path in paths if "__pycache__" not in path.parts}
    fields = ["Metadata-Version: 2.1", "Name: pyswarm", f"Version: {__version__}"]
    fields += [f"Requires-Python: {project['project']['requires-python']}"]
    fields += [f"Requires-Dist: {each}" for each in requirements()]
    scripts = [f"{name} = {target}" for name, target in project["project"]["scripts"].items()]
    described = {
        "METADATA": fields,
        "WHEEL": ["Wheel-Version: 1.0", "Generator: pyswarm", "Root-Is-Purelib: true", "Tag: py3-none-any"],
        "entry_points.txt": ["[console_scripts]", *scripts],
    }
    with tempfile.TemporaryDirectory() as scratch:
        info = f"pyswarm-{__version__}.dist-info"
        for name, lines in described.items():
            files[f"{info}/{name}"] = Path(scratch, name)
            files[f"{info}/{name}"].write_text("".join(f"{line}\n" for line in lines))
        return _write_wheel(directory, info, "py3-none-any", files)


def requirements() -> Sequence[str]:
    """Return the Python packages that this pyswarm requires.

    For a checkout they are read from pyproject.toml, which may have changed since pip installed it.
    """
    project = _checkout_project()
    return project["project"]["dependencies"] if project is not None else metadata.requires("pyswarm") or ()


def _checkout_project() -> Mapping[str, Any] | None:
    """Return pyproject.toml if this code runs from a checkout."""
    path = _ROOT / "pyproject.toml"
    project = tomllib.loads(path.read_text()) if path.is_file() else {}
    return project if project.get("project", {}).get("name") == "pyswarm" else None


def tags(found: metadata.Distribution) -> Sequence[str]:
    """Return the compatibility tags of the wheel that a distribution was installed from."""
    lines = (found.read_text("WHEEL") or "").splitlines()
    return [line.removeprefix("Tag:").strip() for line in lines if line.startswith("Tag:")]


def fits(tag: str, machine: str, python: tuple[int, ...] | None = None) -> bool:
    """Return whether a wheel with this tag may fit a server with this CPU and, if it is known, Python version.

    The server's pip makes the exact check. Does no I/O.
    """
    _, abi, system = tag.split("-")
    if system == "any":
        return True
    abis = ("none", "abi3", "cp{}{}".format(*python) if python else abi)
    return system.startswith("manylinux") and system.endswith(f"_{machine}") and abi in abis


def repack(found: metadata.Distribution, directory: Path) -> Path:
    """Build a wheel of the files that pip recorded for a distribution. Raises Unpackable."""
    base = Path(str(found.locate_file("")))
    names = [str(path) for path in found.files or () if _is_from_wheel(path)]
    info = next((top for name in names if (top := name.partition("/")[0]).endswith(".dist-info")), "")
    if not info or not tags(found):
        raise Unpackable(
            f"the package {found.name} in {base} was not installed by pip, so it cannot be packed as a wheel"
        )
    parts = zip(*(tag.split("-") for tag in tags(found)), strict=True)
    tag = "-".join(".".join(sorted({*part})) for part in parts)
    return _write_wheel(directory, info, tag, {name: base / name for name in names})


def _write_wheel(directory: Path, info: str, tag: str, files: Mapping[str, Path]) -> Path:
    """Write files in PyPA's binary distribution format. `info` is the name of their `.dist-info` directory."""
    target = directory / f"{info.removesuffix('.dist-info')}-{tag}.whl"
    record = io.StringIO()
    rows = csv.writer(record, lineterminator="\n")
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for name, path in files.items():
            data = path.read_bytes()
            if name.endswith(".sh"):  # Git for Windows may have converted the checkout
                data = data.replace(b"\r\n", b"\n")
            entry = zipfile.ZipInfo.from_file(path, name, strict_timestamps=False)  # with the file's mode
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED, compresslevel=1)
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
            rows.writerow((name, f"sha256={digest}", len(data)))
        rows.writerow((f"{info}/RECORD", "", ""))
        archive.writestr(f"{info}/RECORD", record.getvalue())
    return target


def _is_from_wheel(path: metadata.PackagePath) -> bool:
    """Return whether a file came from the wheel, unlike scripts that pip generated and compiled bytecode."""
    return ".." not in path.parts and "__pycache__" not in path.parts and path.name not in _PIPS


def _output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Unpackable(f"{' '.join(command[:2])}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout.strip()
