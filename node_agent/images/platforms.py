"""Platforms as images name them: `linux/amd64`, `linux/arm/v7`."""

from __future__ import annotations

import platform

from pyswarm.validation.constraints import normal_architecture


def node_architecture() -> str:
    return normal_architecture(platform.machine())


def node_platform() -> str:
    return f"linux/{node_architecture()}"


def normal_platform(text: str) -> str:
    """Return a platform as `os/architecture[/variant]`, also if it is written `aarch64` or `linux`."""
    parts = text.lower().split("/")
    if len(parts) == 1:
        parts = ["linux", node_architecture() if parts == ["linux"] else parts[0]]
    return "/".join((parts[0], normal_architecture(parts[1]), *parts[2:]))
