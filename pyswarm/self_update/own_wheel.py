"""Packs the pyswarm that runs this code as a wheel, so that it can be sent to servers."""

import base64
import csv
import hashlib
import io
import tempfile
import tomllib
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pyswarm import __version__
from pyswarm.errors import Invalid

_ROOT = Path(__file__).resolve().parents[2]
_INFO = f"pyswarm-{__version__}.dist-info"
_INSTALLERS_FILES = ("INSTALLER", "REQUESTED", "RECORD", "direct_url.json", "origin.json")
"""The files of a `.dist-info` that describe one installation, and do not belong in a wheel."""


def pack(directory: Path) -> Path:
    """Write the wheel into a directory, and return its path. Raises Invalid if the installation lacks a file."""
    project = checkout_project()
    try:
        return _pack_installed(directory) if project is None else _pack_checkout(project, directory)
    except FileNotFoundError as error:
        raise Invalid(f"this machine's pyswarm lacks {error.filename}: install it again") from None


def checkout_project() -> Mapping[str, Any] | None:
    """Return pyproject.toml if this code runs from a checkout."""
    path = _ROOT / "pyproject.toml"
    project = tomllib.loads(path.read_text()) if path.is_file() else {}
    return project if project.get("project", {}).get("name") == "pyswarm" else None


def _pack_installed(directory: Path) -> Path:
    # `metadata.files` would leave out the files that are missing.
    with (_ROOT / _INFO / "RECORD").open(newline="") as record:
        names = [row[0] for row in csv.reader(record)]
    return _write_wheel(directory, {name: _ROOT / name for name in names if _is_from_wheel(Path(name))})


def _is_from_wheel(path: Path) -> bool:
    """Return whether a file came from the wheel, unlike scripts that pip generated and compiled bytecode."""
    return ".." not in path.parts and "__pycache__" not in path.parts and path.name not in _INSTALLERS_FILES


def _pack_checkout(project: Mapping[str, Any], directory: Path) -> Path:
    """Pack the files as they are now. pip's record of a checkout may be older, and a build needs a package index."""
    patterns = project["tool"]["setuptools"]["packages"]["find"]["include"]
    tops = (top for pattern in patterns for top in _ROOT.glob(pattern) if (top / "__init__.py").exists())
    paths = (path for top in tops for path in top.rglob("*") if path.is_file())
    files = {str(path.relative_to(_ROOT)): path for path in paths if "__pycache__" not in path.parts}
    fields = ["Metadata-Version: 2.1", "Name: pyswarm", f"Version: {__version__}"]
    fields += [f"Requires-Python: {project['project']['requires-python']}"]
    fields += [f"Requires-Dist: {requirement}" for requirement in project["project"]["dependencies"]]
    scripts = [f"{name} = {target}" for name, target in project["project"]["scripts"].items()]
    described = {
        "METADATA": fields,
        "WHEEL": ["Wheel-Version: 1.0", "Generator: pyswarm", "Root-Is-Purelib: true", "Tag: py3-none-any"],
        "entry_points.txt": ["[console_scripts]", *scripts],
    }
    with tempfile.TemporaryDirectory() as scratch:
        for name, lines in described.items():
            files[f"{_INFO}/{name}"] = Path(scratch, name)
            files[f"{_INFO}/{name}"].write_text("".join(f"{line}\n" for line in lines))
        return _write_wheel(directory, files)


def _write_wheel(directory: Path, files: Mapping[str, Path]) -> Path:
    """Write files in PyPA's binary distribution format."""
    target = directory / f"pyswarm-{__version__}-py3-none-any.whl"
    record = io.StringIO()
    rows = csv.writer(record, lineterminator="\n")
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, path in files.items():
            data = path.read_bytes()
            if name.endswith(".sh"):  # Git for Windows may have converted the checkout
                data = data.replace(b"\r\n", b"\n")
            entry = zipfile.ZipInfo.from_file(path, name, strict_timestamps=False)  # with the file's mode
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED)
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
            rows.writerow((name, f"sha256={digest}", len(data)))
        rows.writerow((f"{_INFO}/RECORD", "", ""))
        archive.writestr(f"{_INFO}/RECORD", record.getvalue())
    return target
