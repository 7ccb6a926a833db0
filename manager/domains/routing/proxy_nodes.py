"""Decides which nodes run a proxy for the cluster's domains. Does no I/O."""

from __future__ import annotations

from manager.core.state import View
from manager.networks.members import serves_ingress
from pyswarm.objects import Node


def proxy_nodes(view: View) -> list[Node]:
    """Return the Ready nodes that are to run a proxy."""
    return [node for node in view.nodes() if view.is_ready(node.id) and serves_ingress(view, node)]
