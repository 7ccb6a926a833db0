"""Docker's notation for ports: ranges, mappings and filters."""

import re
from collections.abc import Collection
from typing import NamedTuple

from pyswarm.errors import Invalid

_RANGE = re.compile(r"(\d{1,9})(?:-(\d{1,9}))?")


class PortMapping(NamedTuple):
    """The unchecked parts of `[[address:]published:]target[/protocol]`."""

    address: str
    published: str
    target: str
    protocol: str | None
    """None if the text has no slash."""


def split_port_mapping(text: str) -> PortMapping:
    """Split the short syntax of `--publish` and of Compose's `ports`. An IPv6 address keeps its brackets."""
    rest, slash, protocol = text.partition("/")
    front, _, target = rest.rpartition(":")
    address, _, published = front.rpartition(":")
    return PortMapping(address, published, target, protocol if slash else None)


def parse_port_range(text: str) -> tuple[int, int] | None:
    """Return the first and last number of `80` or `80-89`, or None for other text. The caller checks the bounds."""
    match = _RANGE.fullmatch(text)
    return None if match is None else (int(match[1]), int(match[2] or match[1]))


def among(ports: Collection[tuple[int, str]], wanted: str) -> bool:
    """Return whether `80`, `80/udp` or `8000-8010/tcp` matches one of these (number, protocol) pairs. Raises
    Invalid."""
    span, _, protocol = wanted.partition("/")
    found = parse_port_range(span)
    if found is None:
        raise Invalid(f"invalid port {wanted!r}: write PORT[-PORT][/PROTOCOL]")
    within = range(found[0], found[1] + 1)
    return any(port in within and kind == (protocol or "tcp") for port, kind in ports)
