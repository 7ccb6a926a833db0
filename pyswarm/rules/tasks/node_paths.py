"""The node paths that a service depends on, and the label with which a deploy records the nodes that have them."""

import json
from collections.abc import Mapping

from pyswarm.specs import Driver, ServiceSpec

NODES_LABEL = "pyswarm.bind.nodes"
"""A JSON object with the ids of the nodes for each path. Placement constraints enforce it."""
PINNED_LABEL = "pyswarm.bind.pinned"
"""On a service that ran in a Compose project: even its read-only paths keep it on the node where it used them."""
SHARED_LABEL = "pyswarm.bind.shared"
"""On a service: it has `shared_binds: true`, so any node's directories will do."""


def recorded_nodes(labels: Mapping[str, str]) -> dict[str, frozenset[str]]:
    """Return the ids of the nodes for each path. A malformed label counts as absent."""
    try:
        return {path: frozenset(map(str, ids)) for path, ids in json.loads(labels[NODES_LABEL]).items()}
    except KeyError, ValueError, TypeError, AttributeError:
        return {}


def only_node(node_id: str) -> str:
    """Return the constraint that pins a service to a node."""
    return f"node.id=={node_id}"


def pinned_node(spec: ServiceSpec) -> str:
    """Return the id of the node to which an `only_node` constraint pins the service, or ""."""
    prefix = only_node("")
    return next((c.removeprefix(prefix) for c in spec.task.placement.constraints if c.startswith(prefix)), "")


def bound_device(driver: Driver | None) -> str:
    """Return the node's directory that a volume with `o: bind` stands for, or "" for any other volume."""
    if driver is None or {"bind", "rbind"}.isdisjoint(driver.options.get("o", "").split(",")):
        return ""
    device = driver.options.get("device", "")
    return device if device.startswith("/") else ""
