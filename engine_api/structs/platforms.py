"""Parses the platforms that clients specify: `linux/arm/v7`, `arm64`, or the equivalent JSON object. Does no I/O."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from engine_api.structs.fields import Json, as_object, as_text
from pyswarm.errors import Invalid, NotFound
from pyswarm.rules.tasks.constraints import normal_architecture

_SYSTEMS = ("linux", "windows", "darwin", "freebsd")
_ARCHITECTURES = ("386", "amd64", "arm", "arm64", "loong64", "mips64le", "ppc64le", "riscv64", "s390x")


@dataclass(frozen=True, slots=True)
class Platform:
    os: str
    architecture: str = ""
    """Empty means any architecture."""
    variant: str = ""

    def __str__(self) -> str:
        return "/".join(filter(None, (self.os, self.architecture, self.variant)))


def read(texts: Iterable[str]) -> Sequence[Platform]:
    """Parse the values of a platform parameter. Raises Invalid."""
    return [_parse_json(text) if text.startswith("{") else _parse_text(text) for text in texts if text]


def _parse_text(text: str) -> Platform:
    first, _, rest = text.lower().partition("/")
    architecture, _, variant = rest.partition("/")
    if rest or first in _SYSTEMS:
        return Platform(first, normal_architecture(architecture), variant)
    if normal_architecture(first) not in _ARCHITECTURES:
        raise Invalid(
            f'invalid platform "{text}": unknown operating system or architecture: use OS/ARCH, such as linux/arm64'
        )
    return Platform("linux", normal_architecture(first))


def _parse_json(text: str) -> Platform:
    try:
        body = as_object(json.loads(text), "platform")
    except ValueError, RecursionError:
        raise Invalid(f"invalid platform {text!r}: it is not valid JSON") from None
    os, architecture, variant = (as_text(body.get(name), name) for name in ("os", "architecture", "variant"))
    return Platform(os or "linux", normal_architecture(architecture), variant)


def check(name: str, image: Json, wanted: Sequence[Platform]) -> None:
    """Raise NotFound if the image is for none of the `wanted` platforms. That error makes the Docker client pull the
    image for the right platform. Only one platform needs checking, because a node stores just one per image."""
    image_platform = Platform(
        image.get("Os") or "linux", normal_architecture(image.get("Architecture") or "")
    )
    if wanted and not any(
        each.os == image_platform.os and each.architecture in ("", image_platform.architecture)
        for each in wanted
    ):
        raise NotFound(
            f"image with reference {name} was found but its platform ({image_platform}) does not match the specified "
            f"platform ({', '.join(map(str, wanted))})"
        )
