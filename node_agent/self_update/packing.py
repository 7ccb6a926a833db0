"""What this machine has of pyswarm, and the package that it would be installed from again."""

from __future__ import annotations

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
import zipfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any, Literal

PACKAGED = "/usr/lib/pyswarm"
"""Where the Debian package keeps its environment."""
_SCRIPTS = ("preinst", "postinst", "prerm", "postrm")
_ORIGIN = "origin.json"
_PIPS = ("INSTALLER", "REQUESTED", "RECORD", "direct_url.json", _ORIGIN)
"""Files of a `.dist-info` that are pip's own, of the one installation."""


@dataclass(frozen=True, slots=True)
class Installed:
    kind: Literal["deb", "wheel", "checkout"]
    version: str
    place: str
    """The environment that it lies in; of a checkout its folder."""
    system: str
    """What a Debian package must have been made for: `debian12_amd64`; "" where there is no dpkg."""


class Unpackable(Exception):
    """A package does not go with what is installed; the text says why."""


def installed() -> Installed:
    """Of the interpreter that asks."""
    found = metadata.distribution("pyswarm")
    checkout = Path(__file__).resolve().parents[2]
    if (checkout / "pyproject.toml").exists() or origin().get("dir_info", {}).get("editable"):
        return Installed("checkout", found.version, str(checkout), _system())
    return Installed("deb" if sys.prefix == PACKAGED else "wheel", found.version, sys.prefix, _system())


def origin() -> Mapping[str, Any]:
    """Where pip was told to take pyswarm from (direct_url.json of PyPA's specification); {} for an index. Upgrades,
    which bring a file of their own, hand it on."""
    found = metadata.distribution("pyswarm")
    return json.loads(found.read_text(_ORIGIN) or found.read_text("direct_url.json") or "{}")


def keep_origin(origin: Mapping[str, Any]) -> None:
    """Write it beside what has just been installed, and into pip's list of what to remove with it."""
    importlib.invalidate_caches()
    found = metadata.distribution("pyswarm")
    (record,) = (Path(str(found.locate_file(file))) for file in found.files or () if file.name == "RECORD")
    record.with_name(_ORIGIN).write_text(json.dumps(origin))
    with record.open("a") as file:
        file.write(f"{record.parent.name}/{_ORIGIN},,\n")


def _system() -> str:
    if not Path("/usr/bin/dpkg").exists():
        return ""
    said = _fields(Path("/etc/os-release").read_text(), "=")
    architecture = _output("dpkg", "--print-architecture")
    return f"{said['ID']}{said.get('VERSION_ID', '')}_{architecture}".replace('"', "")


def _fields(text: str, between: str) -> dict[str, str]:
    found = (line.partition(between) for line in text.splitlines() if not line.startswith(" "))
    return {name: value for name, _, value in found}


def fitting(files: Sequence[str], here: Installed) -> Sequence[str]:
    """Those of the packages, by their names, that can replace what a machine has: the one of Debian's that was made for
    its system, or wheels. Raises Unpackable. Pure."""
    debs = [file for file in files if file.endswith(".deb")]
    if mine := [file for file in debs if file.endswith(f"+{here.system}.deb")]:
        return mine
    if here.kind == "wheel" and (wheels := [file for file in files if file.endswith(".whl")]):
        return wheels
    if debs:
        raise Unpackable(
            f"none of the packages is for its system ({here.system}): make one with `make deb` on a machine like it, "
            "and name both"
        )
    if here.kind == "deb":
        raise Unpackable(
            "it has pyswarm as a Debian package, and a wheel cannot replace that: make one with `make deb`"
        )
    raise Unpackable(
        f"it runs pyswarm from a checkout: name a Debian package, or update {here.place} with git"
    )


def pack(kind: str, directory: Path) -> Path:
    """Make a package of what is installed; returns the file. Raises Unpackable."""
    if kind == "deb":
        return _deb(directory)
    if kind == "wheel":
        return _wheel(metadata.distribution("pyswarm"), directory)
    raise Unpackable("this program runs from a checkout: make a package there with `make deb`, and name that")


# ------------------------------------------------------------------------------ Debian's


def _deb(directory: Path) -> Path:
    """The package as dpkg has it in its lists. Its files are linked, not copied, where they lie on the same disk."""
    fields = _output("dpkg-query", "-s", "pyswarm")
    kept = [line for line in fields.splitlines() if not line.startswith("Status:")]
    said = _fields("\n".join(kept), ": ")
    target = directory / f"pyswarm_{said['Version']}_{said['Architecture']}.deb"
    with tempfile.TemporaryDirectory(dir=directory) as name:
        tree = Path(name)
        tree.chmod(0o755)
        paths = [Path(line) for line in _output("dpkg-query", "-L", "pyswarm").splitlines()]
        folders = {parent for path in paths for parent in path.parents}
        for path in paths:
            if path in folders:  # also where it has become a link, as /bin on today's systems
                (tree / path.relative_to("/")).mkdir(exist_ok=True)
            else:
                _take(path, tree / path.relative_to("/"))
        control = tree / "DEBIAN"
        control.mkdir()
        (control / "control").write_text("\n".join(kept) + "\n")
        for script in _SCRIPTS:
            with contextlib.suppress(FileNotFoundError):
                shutil.copy(f"/var/lib/dpkg/info/pyswarm.{script}", control / script)
        _output("dpkg-deb", "--build", "--root-owner-group", "-Zgzip", "-z1", str(tree), str(target))
    return target


def _take(path: Path, to: Path) -> None:
    if path.is_symlink():
        to.symlink_to(path.readlink())
    elif path.is_dir():
        to.mkdir(exist_ok=True)
    else:
        try:
            os.link(path, to)
        except OSError:
            shutil.copy2(path, to)


# ------------------------------------------------------------------------------ Python's


def _wheel(found: metadata.Distribution, directory: Path) -> Path:
    """A wheel of the files that pip has noted, as PyPA's specification of the binary distribution format has it."""
    base = Path(str(found.locate_file("")))
    names = [str(path) for path in found.files or () if _own(path)]
    info = next((name.partition("/")[0] for name in names if ".dist-info/" in name), "")
    if not info or not (base / info / "WHEEL").exists():
        raise Unpackable(f"pip has not installed the pyswarm that lies in {base}")
    target = directory / f"{info.removesuffix('.dist-info')}-py3-none-any.whl"
    record = io.StringIO()
    rows = csv.writer(record, lineterminator="\n")
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for name in names:
            data = (base / name).read_bytes()
            archive.writestr(name, data)
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
            rows.writerow((name, f"sha256={digest}", len(data)))
        rows.writerow((f"{info}/RECORD", "", ""))
        archive.writestr(f"{info}/RECORD", record.getvalue())
    return target


def _own(path: metadata.PackagePath) -> bool:
    """Whether a file came with the package: not a program that pip has made, nor what Python has compiled."""
    return ".." not in path.parts and "__pycache__" not in path.parts and path.name not in _PIPS


def _output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Unpackable(f"{' '.join(command[:2])}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout.strip()
