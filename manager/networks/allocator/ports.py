"""Detects conflicts between the ports that services publish, and matches allocated ports to the ports that a spec
requests."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace

from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.identity.mentions import mention
from pyswarm.objects import Endpoint, Service
from pyswarm.specs import EndpointSpec, PortConfig, ServiceSpec
from pyswarm.status.phrases import phrase

FIRST_AUTOMATIC_PORT = 30000
LAST_AUTOMATIC_PORT = 32767


def publishes(ports: Iterable[PortConfig]) -> bool:
    """Return whether any of the ports is published in ingress mode."""
    return any(port.publish_mode == "ingress" for port in ports)


def needs_ingress(spec: ServiceSpec) -> bool:
    """Return whether the service's tasks are reached over the ingress network."""
    return bool(spec.domains) or publishes(spec.endpoint.ports)


def conflicts(one: PortConfig, other: PortConfig) -> bool:
    """Return whether two services would conflict by publishing these two ports. Two host-mode ports do not conflict,
    because the scheduler keeps their tasks on different nodes. An ingress port is taken on every node, so it belongs to
    one service."""
    same = (one.published_port, one.protocol) == (other.published_port, other.protocol)
    ingress = "ingress" in (one.publish_mode, other.publish_mode)
    return same and bool(one.published_port) and ingress and not on_different_addresses(one, other)


def on_different_addresses(one: PortConfig, other: PortConfig) -> bool:
    """Return whether the ports are bound to different host addresses."""
    return bool(one.host_ip and other.host_ip) and one.host_ip != other.host_ip


def allocated_for(port: PortConfig, request: PortConfig) -> bool:
    """Return whether `port` was allocated automatically for `request`, which has no published port number."""
    return (
        not request.published_port
        and request.publish_mode == "ingress"
        and FIRST_AUTOMATIC_PORT <= port.published_port <= LAST_AUTOMATIC_PORT
        and replace(port, published_port=0) == request
    )


def still_wanted(spec: EndpointSpec, endpoint: Endpoint) -> tuple[PortConfig, ...]:
    """Return the allocated ports that the spec still requests."""
    if not endpoint.ports or endpoint.ports == spec.ports:
        return endpoint.ports
    requests = Counter(spec.ports)
    kept: list[PortConfig] = []
    for port in endpoint.ports:
        request = port if requests[port] > 0 else replace(port, published_port=0)
        if requests[request] > 0 and (request is port or allocated_for(port, request)):
            requests[request] -= 1
            kept.append(port)
    return tuple(kept)


def check_ports(view: View, service: Service, leftovers: Mapping[str, str] | None = None) -> None:
    """Raise Conflict if another service requests or has one of this service's published ports. Call it after all of a
    request's changes are staged, so that a port can move between services in one request.

    `leftovers` has the advice for each service, by id, that the deployed files no longer define."""
    requests: dict[tuple[int, str], list[tuple[int, PortConfig]]] = {}
    for number, wanted in enumerate(service.spec.endpoint.ports):
        if wanted.published_port:
            requests.setdefault((wanted.published_port, wanted.protocol), []).append((number, wanted))
    rivals = {other.id: other for port, _ in requests for other in view.services_with_port(port)}
    for _, other in sorted(rivals.items()):
        if other.id == service.id or other.pending_delete:
            continue
        chosen = still_wanted(other.spec.endpoint, other.endpoint) if other.endpoint is not None else ()
        clashes = {
            number: wanted
            for taken in (*other.spec.endpoint.ports, *chosen)
            for number, wanted in requests.get((taken.published_port, taken.protocol), ())
            if conflicts(wanted, taken)
        }
        if clashes:
            number = min(clashes)
            advice = "publish another port, or remove the port from that service first"
            port = f"{clashes[number].published_port}/{clashes[number].protocol}"
            raise Conflict(
                phrase(
                    "service {}: ports[{}]: port {} is already published by service {}: {}",
                    service.spec.name,
                    number,
                    port,
                    mention(other),
                    (leftovers or {}).get(other.id, advice),
                )
            )
