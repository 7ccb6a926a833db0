"""Handles `docker run -p 18000-18010:80` by picking the first port of the range that is free on this machine, where the
container runs."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from typing import Any

from engine_api.structs.fields import Json, as_list, as_object, as_text
from pyswarm.errors import Conflict, Invalid

_KINDS = {"udp": socket.SOCK_DGRAM}


def with_free_ports(host: Json) -> Json:
    """Return the HostConfig with each host port range replaced by one free port. Raises Invalid, or Conflict if all are
    in use."""
    bindings = as_object(host.get("PortBindings"), "HostConfig.PortBindings")
    if not any("-" in str(items) for items in bindings.values()):
        return host
    taken: set[tuple[str, int]] = set()
    found = {name: _pick_ports(name, items, taken) for name, items in bindings.items()}
    return {**host, "PortBindings": found}


def _pick_ports(name: str, items: object, taken: set[tuple[str, int]]) -> list[Mapping[str, Any]]:
    where = f"HostConfig.PortBindings.{name}"
    protocol = name.partition("/")[2] or "tcp"
    found: list[Mapping[str, Any]] = []
    for item in as_list(items, where):
        body = as_object(item, where)
        first, dash, last = as_text(body.get("HostPort"), f"{where}.HostPort").partition("-")
        if dash:
            if not first.isdecimal() or not last.isdecimal() or not 0 < int(first) <= int(last) < 65536:
                raise Invalid(f"{where}.HostPort: {first}-{last} is not a valid port range")
            address = as_text(body.get("HostIp"), f"{where}.HostIp")
            port = _free(range(int(first), int(last) + 1), protocol, address, taken)
            taken.add((protocol, port))
            body = {**body, "HostPort": str(port)}
        found.append(body)
    return found


def _free(ports: range, protocol: str, address: str, taken: set[tuple[str, int]]) -> int:
    for port in ports:
        if (protocol, port) in taken:
            continue
        with socket.socket(socket.AF_INET, _KINDS.get(protocol, socket.SOCK_STREAM)) as trial:
            try:
                trial.bind((address if address.count(".") == 3 else "", port))
            except OSError:
                continue
            return port
    raise Conflict(f"all ports from {ports[0]} to {ports[-1]} are in use on this node: choose another range")
