"""Ports as docker's filters ask for them; pure."""

from __future__ import annotations

from collections.abc import Collection

from pyswarm.errors import Invalid


def among(ports: Collection[tuple[int, str]], wanted: str) -> bool:
    """Whether one of these (number, protocol) is meant by `80`, `80/udp` or `8000-8010/tcp`. Raises Invalid."""
    span, _, protocol = wanted.partition("/")
    first, _, last = span.partition("-")
    if not first.isdecimal() or (last and not last.isdecimal()):
        raise Invalid(f"invalid port {wanted!r}: write PORT[-PORT][/PROTOCOL]")
    within = range(int(first), int(last or first) + 1)
    return any(port in within and kind == (protocol or "tcp") for port, kind in ports)
