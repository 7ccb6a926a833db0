"""Decides which nodes run a proxy for the cluster's domains. Does no I/O."""

from __future__ import annotations

from manager.core.state import View
from pyswarm.objects import Node
from pyswarm.rules.tasks.constraints import node_matches


def runs_proxy(view: View, node: Node | None) -> bool:
    """Return whether the node should run the reverse proxy, provided that some service has a domain."""
    selector = view.settings.ingress_node_selector
    return node is not None and node_matches(selector, node)


def proxy_nodes(view: View) -> list[Node]:
    """Return the Ready nodes that are to run a proxy."""
    return [node for node in view.nodes() if view.is_ready(node.id) and runs_proxy(view, node)]
