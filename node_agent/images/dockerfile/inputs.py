"""The external inputs needed to translate a Dockerfile for buildah: base images, digests of mounted files, and the
options that buildah supports. The builder fetches each input when the translator reports it as missing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, TypeVar


@dataclass(frozen=True, slots=True)
class Image:
    """An image that the Dockerfile names."""

    name: str
    platform: str = ""
    """The platform to use the image for; "" means this node's platform."""
    use: Literal["files", "base", "run"] = "files"
    """How the Dockerfile uses the image: "files" as the source of a COPY or a mount, "base" in FROM, or "run" in FROM
    if the Dockerfile also has RUN instructions.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseImage:
    """The configuration that a stage inherits from an image."""

    id: str = "scratch"
    """The id of the image that buildah builds on: the base image with its VOLUME and ONBUILD settings removed.

    The removed settings are listed in the fields `volumes` and `triggers`. The Dockerfile translator adds them back as
    instructions, at the right place in the Dockerfile that it generates for buildah.
    """
    working_dir: str = ""
    user: str = ""
    env: Sequence[str] = ()
    shell: Sequence[str] = ()
    volumes: Sequence[str] = ()
    triggers: Sequence[str] = ()
    """ONBUILD instructions."""


@dataclass(frozen=True, slots=True)
class Contents:
    """Identifies the files that a Dockerfile step mounts with `RUN --mount`."""

    origin: str
    """The name of the build stage or additional build context that has the files; "" for the main build context."""
    path: str = ""
    stage: bool = False


@dataclass(frozen=True, slots=True)
class Option:
    """Names an option of `buildah config` that old buildah releases do not support."""

    name: str


class MissingInput(Exception):
    """Raised to interrupt the translation of a Dockerfile when it needs an input, such as a base image, that has not
    been fetched yet.
    """

    def __init__(self, key: Image | Contents | Option) -> None:
        super().__init__(key)
        self.key = key


_K = TypeVar("_K", Image, Contents, Option)
_V = TypeVar("_V")


@dataclass(slots=True)
class Inputs:
    """The facts fetched so far for translating a Dockerfile for buildah: base images, digests of mounted files, and
    supported buildah options."""

    images: dict[Image, BaseImage] = field(default_factory=dict[Image, BaseImage])
    digests: dict[Contents, str] = field(default_factory=dict[Contents, str])
    """For each mount, a digest of its files."""
    options: dict[Option, bool] = field(default_factory=dict[Option, bool])


def require(known: Mapping[_K, _V], key: _K) -> _V:
    """Return `known[key]`. If it has not been fetched yet, raise MissingInput so that the builder fetches it."""
    if key not in known:
        raise MissingInput(key)
    return known[key]
