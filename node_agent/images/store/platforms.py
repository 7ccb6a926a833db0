"""Normalizes image platforms such as `linux/amd64` or `linux/arm/v7`, and determines which node platforms can run a
single-platform or multi-arch image."""

import platform
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pyswarm.rules.tasks.constraints import WIDER_ARCHITECTURES, normal_architecture

_WITHOUT_DEFAULT_VARIANT = {"linux/amd64/v1": "linux/amd64", "linux/arm64/v8": "linux/arm64"}
"""BuildKit omits these variants, so Dockerfiles do not expect them in TARGETPLATFORM."""


def node_architecture() -> str:
    return normal_architecture(platform.machine())


def node_platform() -> str:
    return f"linux/{node_architecture()}"


def normal_platform(text: str) -> str:
    """Return a platform as `os/architecture[/variant]`, accepting short forms such as `aarch64` or `linux`."""
    parts = text.lower().split("/")
    if len(parts) == 1:
        parts = ["linux", node_architecture() if parts == ["linux"] else parts[0]]
    full = "/".join((parts[0], normal_architecture(parts[1]), *parts[2:]))
    return _WITHOUT_DEFAULT_VARIANT.get(full, full)


def known_platforms(described: Iterable[Mapping[str, Any]]) -> Sequence[Mapping[str, str]]:
    """Extract the platform (`os`, `architecture` and `variant`) from each image configuration or image index entry.
    Entries whose OS is unknown, such as build attestations, are skipped."""
    names = ("architecture", "os", "variant")
    found = [{name: str(each[name]) for name in names if each.get(name)} for each in described]
    return [each for each in found if each.get("os", "unknown") != "unknown"]


def node_platforms(platforms: Iterable[Mapping[str, str]], *, index: bool) -> Sequence[str]:
    """Return the node platforms (`os/architecture`) that can run an image built for `platforms`. An empty result means
    that any node can.

    A 64-bit node can run a 32-bit image of the same processor family, so its platform is included. This does not apply
    if the image is a multi-platform index (`index`), because a 64-bit node never selects a 32-bit image from an index.
    """
    found: set[str] = set()
    for each in platforms:
        architecture = normal_architecture(each.get("architecture", ""))
        if architecture in ("", "unknown"):
            return ()
        wider = architecture if index else WIDER_ARCHITECTURES.get(architecture, architecture)
        found |= {f"{each['os']}/{architecture}", f"{each['os']}/{wider}"}
    return sorted(found)
