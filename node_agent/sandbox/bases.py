"""Copies base images from the node's image store into the sandbox in which an untrusted build runs. This is needed for
images that exist only on the node, because the sandbox cannot pull them from a registry."""

import json
import posixpath
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.images.store.image_store import ImageStore
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Conflict, Invalid
from pyswarm.host import durable, json_records
from pyswarm.images.dockerfiles import bases, decode
from pyswarm.images.dockerignore import DOCKERFILES
from pyswarm.images.references import parse
from pyswarm.images.visibility import is_shared_with, is_visible

_MAX_DOCKERFILE_SIZE = 1024 * 1024


def referenced_images(request: BuildImage, context: Path) -> list[str]:
    """Return the names of the images that a build reads. `context` is the tar archive of the build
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
                    return decode(file.read(_MAX_DOCKERFILE_SIZE), candidate)
    return ""


def local(store: ImageStore, names: Iterable[str]) -> dict[str, str]:
    """Find the images that must be copied from the node's image store into a build's sandbox. Returns a mapping from
    full name to image id, for each of `names` that the store has.

    Images that were pulled from Docker Hub are left out, so that the sandbox pulls them itself. The sandbox would treat
    a copied image as locally built, and would ignore `pull: true` for it.
    """
    found: dict[str, str] = {}
    for name in names:
        with suppress(Invalid, Conflict):
            full = parse(name).made_name
            if (image := store.find(name)) is not None and full in image.names:
                found[full] = image.id
    return found


def refuse_hidden(store: ImageStore, names: Iterable[str], stacks: Sequence[str]) -> None:
    """Raise Invalid if one of the images was committed from a container that none of the stacks may see."""
    for name in sorted(names):
        if (image := store.find(name)) is not None and not is_visible(store.config(image).labels, stacks):
            raise Invalid(
                f"stack {', '.join(stacks)} cannot build on {name}, which was committed outside the stack"
            )


def is_lent(store: ImageStore, name: str, stack: str) -> bool:
    image = store.find(name)
    return image is not None and is_shared_with(store.config(image).labels, stack)


def copied(record: Path) -> Mapping[str, str]:
    """Return the ids, by full name, of the images that were already copied into a sandbox, as listed in the file
    `record`.
    """
    return json_records.read(record, dict[str, str]) or {}


def note_copied(record: Path, images: Mapping[str, str]) -> None:
    durable.write(record, json.dumps({**copied(record), **images}).encode())
