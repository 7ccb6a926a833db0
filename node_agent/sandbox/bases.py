"""Copies the base images that exist only on the node into a sandbox, which could not pull them from any registry."""

from __future__ import annotations

import json
import posixpath
import tarfile
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from node_agent.images.buildah import Images
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Conflict, Invalid
from pyswarm.images.dockerfiles import bases
from pyswarm.images.dockerignore import DOCKERFILES
from pyswarm.images.references import parse

_MAX_DOCKERFILE_SIZE = 1024 * 1024


def referenced_images(request: BuildImage, context: Path) -> list[str]:
    """Return the names of the images and stages that a build reads. `context` is the tar archive of the build
    context. Blocking.
    """
    named = [location.removeprefix("docker-image://") for location in request.additional_contexts.values()]
    with suppress(Invalid, OSError, tarfile.TarError, RecursionError):  # the build itself reports these
        named += bases(request.dockerfile_inline or _dockerfile(context, request.dockerfile), request.args)
    return named


def _dockerfile(context: Path, name: str) -> str:
    with tarfile.open(context) as archive:
        for candidate in (name,) if name else DOCKERFILES:
            with suppress(KeyError):
                if file := archive.extractfile(posixpath.normpath(candidate)):
                    return file.read(_MAX_DOCKERFILE_SIZE).decode(errors="replace")
    return ""


def local(images: Images, names: Iterable[str]) -> dict[str, str]:
    """Look up these image names in the node's image store, and return the ids of the images found, by full name. The
    caller copies these images into a build sandbox.

    Images that were pulled from Docker Hub are left out, so that the sandbox pulls them itself. If they were copied
    in, the sandbox would treat them as locally built and ignore `pull: true`.
    """
    found: dict[str, str] = {}
    for name in names:
        with suppress(Invalid, Conflict):
            full = parse(name).made_name
            if (image := images.find(name)) is not None and full in image.names:
                found[full] = image.id
    return found


def copied(record: Path) -> Mapping[str, str]:
    """Return the ids, by full name, of the images that were already copied into a sandbox, as listed in the file
    `record`.
    """
    try:
        return json.loads(record.read_text())
    except (OSError, ValueError):
        return {}


def note_copied(record: Path, images: Mapping[str, str]) -> None:
    record.write_text(json.dumps({**copied(record), **images}))
