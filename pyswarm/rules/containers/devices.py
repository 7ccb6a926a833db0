"""Parses Container Device Interface (CDI) names, such as `nvidia.com/gpu=0`, and matches device kinds against Compose's
device requests."""

import re
from collections.abc import Collection

_NAME = re.compile(r"[a-zA-Z0-9][\w.-]*/[a-zA-Z0-9][\w.-]*=[a-zA-Z0-9][\w.:-]*", re.ASCII)


def is_name(text: str) -> bool:
    """Return whether the text is a CDI name, `vendor.com/class=name`, rather than a path."""
    return _NAME.fullmatch(text) is not None


def kind_of(name: str) -> str:
    """Return a device name's kind: `vendor.com/class`."""
    return name.partition("=")[0]


def serves(kind: str, driver: str, capabilities: Collection[str]) -> bool:
    """Return whether devices of a kind satisfy a request: `driver: nvidia` with `capabilities: [gpu]` matches
    `nvidia.com/gpu`."""
    vendor, _, group = kind.partition("/")
    drivers = ("", kind, vendor, vendor.partition(".")[0])
    return driver in drivers and (not capabilities or group in capabilities)
