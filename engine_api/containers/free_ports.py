"""Handles `docker run -p 18000-18010:80` by picking the first port of the range that is free on this machine, where the
container runs.

A stopped container holds no port, so the choice made at its creation is checked again at each start."""

import asyncio
import socket
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from aiohttp import web

from engine_api.containers import extra_fields, host_config
from engine_api.structs.fields import Json, as_list, as_object, as_text
from pyswarm.errors import Invalid
from pyswarm.specs import ServiceSpec

STARTING = web.AppKey("starting with a port range", asyncio.Lock)
"""Held while a container with a range starts, because its port looks free until the node has bound it."""
_KINDS = {"udp": socket.SOCK_DGRAM}


def has_range(spec: ServiceSpec) -> bool:
    return _any_range(extra_fields.port_bindings(spec.asked))


def _any_range(bindings: Json) -> bool:
    return any("-" in str(items) for items in bindings.values())


def avoid_taken_ports(spec: ServiceSpec) -> ServiceSpec:
    """Return a stopped container's spec, with new ports from its ranges if one of its ports is now in use."""
    ports = spec.endpoint.ports
    if not has_range(spec) or all(
        _is_free(port.published_port, port.protocol, port.host_ip) for port in ports
    ):
        return spec
    host = with_free_ports({"PortBindings": extra_fields.port_bindings(spec.asked)})
    bound = host_config.published_ports({}, host, ())
    targets = {(port.target_port, port.protocol) for port in bound}
    from_publish_all = [port for port in ports if (port.target_port, port.protocol) not in targets]
    return replace(spec, endpoint=replace(spec.endpoint, ports=(*bound, *from_publish_all)))


def with_free_ports(host: Json) -> Json:
    """Return the HostConfig with each host port range replaced by one free port. Raises Invalid."""
    bindings = as_object(host.get("PortBindings"), "HostConfig.PortBindings")
    if not _any_range(bindings):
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
        if (protocol, port) not in taken and _is_free(port, protocol, address):
            return port
    # Compose creates a replacement while the old container holds its port, so only the start may fail.
    return next((port for port in ports if (protocol, port) not in taken), ports[0])


def _is_free(port: int, protocol: str, address: str) -> bool:
    is_ipv6 = ":" in address and address != "::"
    family = socket.AF_INET6 if is_ipv6 else socket.AF_INET
    with socket.socket(family, _KINDS.get(protocol, socket.SOCK_STREAM)) as trial:
        try:
            trial.bind((address if is_ipv6 or address.count(".") == 3 else "", port))
        except OSError:
            return False
        return True
