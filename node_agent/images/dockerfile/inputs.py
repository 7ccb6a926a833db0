"""Facts from outside the Dockerfile that its translation depends on. The builder fetches each when it is missing."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, TypeVar


@dataclass(frozen=True, slots=True)
class Image:
    """An image that the Dockerfile names."""

    name: str
    platform: str = ""
    """Empty for the node's own."""
    use: Literal["files", "base", "run"] = "files"
    """`files` for the source of a COPY or a mount, `base` for FROM, and `run` for FROM in a Dockerfile with RUN."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BaseImage:
    """The configuration that a stage inherits from an image."""

    id: str = "scratch"
    """The image to build on. It lacks `volumes` and `triggers`, which the translation adds where they belong."""
    working_dir: str = ""
    user: str = ""
    env: Sequence[str] = ()
    shell: Sequence[str] = ()
    volumes: Sequence[str] = ()
    triggers: Sequence[str] = ()
    """ONBUILD instructions."""


@dataclass(frozen=True, slots=True)
class Contents:
    """The files that a step mounts."""

    origin: str
    """A stage or an additional context; "" is the build context."""
    path: str = ""
    stage: bool = False


@dataclass(frozen=True, slots=True)
class Option:
    """An option of `buildah config` that old releases lack."""

    name: str


class MissingInput(Exception):
    """Interrupts a translation that needs another input."""

    def __init__(self, key: Image | Contents | Option) -> None:
        super().__init__(key)
        self.key = key


_K = TypeVar("_K", Image, Contents, Option)
_V = TypeVar("_V")


@dataclass(slots=True)
class Inputs:
    """The inputs that are known so far."""

    images: dict[Image, BaseImage] = field(default_factory=dict[Image, BaseImage])
    digests: dict[Contents, str] = field(default_factory=dict[Contents, str])
    """For each mount, a digest of its files."""
    options: dict[Option, bool] = field(default_factory=dict[Option, bool])


def require(known: Mapping[_K, _V], key: _K) -> _V:
    """Return an input, or raise MissingInput."""
    if key not in known:
        raise MissingInput(key)
    return known[key]
