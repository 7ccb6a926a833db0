"""Warns about services that do not run on some nodes although their constraints allow it: the nodes lack Docker's
socket, or are of another platform than the image.

The warnings are shown by a deploy and by `pyswarm why`.
"""

from collections.abc import Collection, Iterable

from pyswarm.docker import human
from pyswarm.objects import Node, Service
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.tasks.constraints import (
    has_platform,
    meets_placement,
    node_matches,
    platform_name,
    required_platforms,
)
from pyswarm.rules.tasks.states import is_global
from pyswarm.specs import ServiceSpec

MAX_NAMED = 5


def notes_on_sockets(nodes: Collection[Node], services: Iterable[Service]) -> list[str]:
    """Return a warning for each global service that mounts Docker's socket, and so cannot run on the workers that lack
    that socket."""
    return [
        f"service {service.spec.name} mounts Docker's socket, which only managers have, so it does not run "
        f"on {names}. `pyswarm node update --label-add {docker_socket.NODE_LABEL}=true NODE` gives a "
        "worker's containers access to the socket, and with it control of the cluster"
        for service in services
        if (names := _skipped_note(nodes, service))
    ]


def _skipped_note(nodes: Iterable[Node], service: Service) -> str:
    if not is_global(service) or not docker_socket.mounted(service.spec.task.container):
        return ""
    placement = service.spec.task.placement
    return _names(
        node for node in nodes if meets_placement(placement, node) and not docker_socket.found_on(node)
    )


def notes_on_platforms(nodes: Collection[Node], specs: Iterable[ServiceSpec]) -> list[str]:
    """Return a warning for each service that its image keeps off some nodes, or whose own `platform` leaves none."""
    return [note for spec in specs if (note := _platform_note(nodes, spec))]


def _platform_note(nodes: Iterable[Node], spec: ServiceSpec) -> str:
    placement = spec.task.placement
    if not (platforms := required_platforms(placement)):
        return ""
    allowed = [
        n for n in nodes if n.description.platform.architecture and node_matches(placement.constraints, n)
    ]
    skipped = [node for node in allowed if not has_platform(platforms, node)]
    if not skipped:
        return ""
    needed = " or ".join(map(platform_name, platforms))
    others = ", ".join(sorted({platform_name(node.description.platform) for node in skipped}))
    if len(skipped) == len(allowed):
        return f"service {spec.name} needs a {needed} node, but the nodes that it may use are {others}"
    if placement.platforms:
        return ""
    return (
        f"service {spec.name} does not run on {_names(skipped)} ({others}), because its image is only for {needed}. "
        "Set its `platform` if this is intended, or use a multi-platform image from a registry"
    )


def _names(nodes: Iterable[Node]) -> str:
    names = sorted(node.hostname_or_id for node in nodes)
    return human.list_first(names, MAX_NAMED)
