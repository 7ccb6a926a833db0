"""Names of devices, as the Container Device Interface (CDI) has them, and which kinds answer a request for some."""

from __future__ import annotations

import re
from collections.abc import Collection

_NAME = re.compile(r"[a-zA-Z0-9][\w.-]*/[a-zA-Z0-9][\w.-]*=[a-zA-Z0-9][\w.:-]*", re.ASCII)


def is_name(text: str) -> bool:
    """Whether this is `vendor.com/class=name`, rather than a path."""
    return _NAME.fullmatch(text) is not None


def kind_of(name: str) -> str:
    """`vendor.com/class`"""
    return name.partition("=")[0]


def serves(kind: str, driver: str, capabilities: Collection[str]) -> bool:
    """Whether devices of a kind are what is asked for: `driver: nvidia` and `capabilities: [gpu]` mean
    `nvidia.com/gpu`."""
    vendor, _, group = kind.partition("/")
    drivers = ("", kind, vendor, vendor.partition(".")[0])
    return driver in drivers and (not capabilities or group in capabilities)
