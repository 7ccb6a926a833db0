"""The external inputs needed to translate a Dockerfile for buildah: base images, digests of mounted files, and the
options that buildah supports. The builder fetches each input when the translator reports it as missing.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, TypeVar

URL = re.compile(r"https?://")
WILDCARD = re.compile(r"[*?\[]")
SELECTED = "selected"
"""The path of the files in an image or context that pyswarm prepared for one step."""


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


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyOptions:
    """The flags of COPY and ADD that pyswarm applies itself."""

    parents: bool = False
    exclude: tuple[str, ...] = ()
    mode: str = ""
    """A symbolic mode. buildah applies octal ones."""
    checksum: str = ""


@dataclass(frozen=True, slots=True)
class Selection:
    """The sources of a COPY or ADD that pyswarm must look at before buildah can copy them."""

    instruction: str
    origin: str
    """An image id, or the name of an additional build context; "" for the main one."""
    sources: tuple[str, ...]
    options: CopyOptions
    unpack: bool
    into_directory: bool = False


@dataclass(frozen=True, slots=True)
class Selected:
    """The files of a `Selection`. Both fields are empty if nothing matches."""

    image: str = ""
    """The image that has the prepared files, as the only entry of its directory SELECTED."""
    direct: Sequence[str] = ()
    """The sources that buildah takes straight from the origin."""


class MissingInput(Exception):
    """Raised to interrupt the translation of a Dockerfile when it needs an input, such as a base image, that has not
    been fetched yet.
    """

    def __init__(self, key: Image | Contents | Option | Selection) -> None:
        super().__init__(key)
        self.key = key


_K = TypeVar("_K", Image, Contents, Option, Selection)
_V = TypeVar("_V")


@dataclass(slots=True)
class Inputs:
    """The facts fetched so far for translating a Dockerfile for buildah: base images, digests of mounted files, and
    supported buildah options."""

    images: dict[Image, BaseImage] = field(default_factory=dict[Image, BaseImage])
    digests: dict[Contents, str] = field(default_factory=dict[Contents, str])
    """For each mount, a digest of its files."""
    options: dict[Option, bool] = field(default_factory=dict[Option, bool])
    selections: dict[Selection, Selected] = field(default_factory=dict[Selection, Selected])


def require(known: Mapping[_K, _V], key: _K) -> _V:
    """Return `known[key]`. If it has not been fetched yet, raise MissingInput so that the builder fetches it."""
    if key not in known:
        raise MissingInput(key)
    return known[key]
