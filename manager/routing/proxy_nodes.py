"""Decides which nodes run a proxy for the cluster's domains. Does no I/O."""

from __future__ import annotations

from manager.state import View
from pyswarm.compatibility import Feature, supports
from pyswarm.objects import Node
from pyswarm.validation.constraints import node_matches


def understands_routes(view: View, node: Node) -> bool:
    """Return whether the node can match every route. An older proxy would give `/admin*`'s requests to an open `/`."""
    return supports(node, Feature.WILDCARD_PATHS if view.services_with_wildcard_paths() else Feature.DOMAINS)


def runs_proxy(view: View, node: Node | None) -> bool:
    """Return whether the node should run the reverse proxy, provided that some service has a domain."""
    selector = view.settings.ingress_node_selector
    return node is not None and understands_routes(view, node) and node_matches(selector, node)


def proxy_nodes(view: View) -> list[Node]:
    """Return the Ready nodes that are to run a proxy."""
    return [node for node in view.nodes() if view.is_ready(node.id) and runs_proxy(view, node)]
