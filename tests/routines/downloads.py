"""Prepares all that the lab would download: the apps' images, and the wheels of pyswarm's dependencies.

They come from the package registries once, and stay under build/routines until their sources change."""

import hashlib
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

from tests.databases import images as databases
from tests.e2e.example_stacks import ROOT, STACKS, base_context

CACHE = ROOT / "build" / "routines"
_IMAGES = Path(__file__).with_name("images")
_REQUIREMENTS = STACKS / "django/app/requirements.txt"
_CONTEXTS = {
    "chat:1": _IMAGES / "chat",
    "debian-base:latest": _IMAGES / "python",
    "mariadb:debian": _IMAGES / "mariadb",
    "postgres:debian": STACKS / "django/postgres",
    "python:3.14": _IMAGES / "python",
    "python:3.14-slim": _IMAGES / "python",
    "redis:debian": STACKS / "hits/redis",
    "wordpress:1": _IMAGES / "wordpress",
}
"""A database's tag is no number, because pyswarm would take that for the server's version."""
# A mount namespace keeps buildah's mounts off this machine.
_BUILDAH = (
    *("unshare", "--mount", "buildah", "--storage-driver=overlay"),
    *(f"--root={CACHE}/buildah", f"--runroot={CACHE}/buildah-run"),
)
_IMAGES_PYTHON = "/usr/bin/python3"
"""The images have this machine's distribution, and thus this Python."""


def wheels() -> Path:
    """Return a directory with the wheels that build and run pyswarm."""
    pyproject, constraints = ROOT / "pyproject.toml", ROOT / "constraints.txt"
    project = tomllib.loads(pyproject.read_text())
    requirements = [*project["build-system"]["requires"], *project["project"]["dependencies"]]

    def download(directory: Path) -> None:
        _download_wheels(sys.executable, directory, "--constraint", constraints, *requirements)

    return cached("wheels", [pyproject, constraints], download)


def image(reference: str) -> Path:
    """Return a directory with the image's `manifest.json`, and its blobs under their SHA-256 digests."""
    if reference in databases.IMAGES:
        archive = databases.archive(reference)  # its name has the digest of its sources
        return cached(archive.stem, [], partial(_unpack, archive))
    context = _CONTEXTS[reference]
    sources = [*context.iterdir(), _REQUIREMENTS, ROOT / "examples/base/rootfs.sh"]
    return cached(context.name, sources, partial(_build, context))


def first_release(name: str) -> Path:
    """Return the `image` that the apps start with, of a repository such as `redis`."""
    return image(next(reference for reference in _CONTEXTS if reference.startswith(f"{name}:")))


def cached(name: str, sources: Iterable[Path], create: Callable[[Path], None]) -> Path:
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(sources)))
    target = CACHE / f"{name}-{digest.hexdigest()[:12]}"
    if not target.exists():
        print(f"preparing {target.relative_to(ROOT)}", flush=True)
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            unfinished = Path(scratch, name)
            create(unfinished)
            unfinished.rename(target)
    return target


def _build(sources: Path, target: Path) -> None:
    context = Path(shutil.copytree(sources, target.with_name("context")))
    if (context / "package.json").exists():
        _call("npm", "install", "--prefix", context, "--ignore-scripts", "--no-audit", "--no-fund")
    if sources == _IMAGES / "python":
        _download_wheels(_IMAGES_PYTHON, context / "wheels", "--requirement", _REQUIREMENTS, "flask")

    build = (*_BUILDAH, "build", "--isolation=chroot", "--pull-never", "--format=docker")
    if "localhost/debian-base" not in _call(*_BUILDAH, "images"):
        _call(*build, "--tag", "debian-base", base_context())
    _call(*build, "--tag", sources.name, context)
    _move_out(sources.name, target)


def _unpack(archive: Path, target: Path) -> None:
    _move_out(_call(*_BUILDAH, "pull", "--quiet", f"docker-archive:{archive}").strip(), target)


def _move_out(name: str, target: Path) -> None:
    """Move an image from buildah's store to a directory."""
    _call(*_BUILDAH, "push", "--disable-compression=false", "--compression-level=1", name, f"dir:{target}")
    _call(*_BUILDAH, "rmi", name)


def _download_wheels(python: str, directory: Path, *requirements: str | Path) -> None:
    _call(sys.executable, "-m", "pip", "--python", python, "wheel", "--wheel-dir", directory, *requirements)


def _call(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout
