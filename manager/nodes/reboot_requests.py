"""Stages the request to reboot nodes, which `manager.nodes.reboots` then carries out."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.nodes.reboots import enter
from pyswarm.api import RebootNodesRequest
from pyswarm.diagnosis import health
from pyswarm.errors import Conflict, NoSuchObject
from pyswarm.objects import Node, NodeReboot
from pyswarm.rules.nodes.reboots import find_obstacle
from pyswarm.rules.tasks.up_to_date import Known


def stage_reboots(tx: Transaction, request: RebootNodesRequest) -> list[Node]:
    """Stage the request, and return the nodes that it has queued. Raises Conflict if one of them must not reboot."""
    nodes = [_get_node(tx.view, node_id) for node_id in dict.fromkeys(request.node_ids)]
    if request.cancel:
        _cancel(tx, nodes)
        return []
    if any(node.has_reboot_pending for node in tx.view.nodes()):
        # The same command, repeated, continues the series.
        nodes = [node for node in nodes if node.reboot is None or node.reboot.phase == "cancelled"]
    else:
        _forget_last_series(tx)
    queued = NodeReboot(since=tx.now, excused=_list_broken_services(tx.view, tx.now))
    for node in nodes:
        if obstacle := find_obstacle(node, list(tx.view.nodes()), tx.view.settings):
            raise refusal(node, str(obstacle))
        tx.put(replace(node, reboot=queued))
    return nodes


def refusal(node: Node, cause: str) -> Conflict:
    return Conflict(f"cannot reboot {node.hostname_or_id}: {cause}")


def _get_node(view: View, node_id: str) -> Node:
    if (node := view.node(node_id)) is None:
        raise NoSuchObject("node", node_id)
    return node


def _cancel(tx: Transaction, nodes: Sequence[Node]) -> None:
    for node in nodes:
        if node.reboot and node.reboot.phase in ("queued", "leaving"):
            tx.put(replace(node, reboot=enter(node.reboot, "cancelled", tx.now)))


def _forget_last_series(tx: Transaction) -> None:
    for node in list(tx.view.nodes()):
        if node.reboot:
            tx.put(replace(node, reboot=None))


def _list_broken_services(view: View, now: float) -> tuple[str, ...]:
    known = Known(
        {node.id: node for node in view.nodes()}, {service.id: service for service in view.services()}
    )
    broken: list[str] = []
    for service in view.services():
        tasks = view.tasks_of_service(service.id)
        progress = health.progress_of(service, tasks, now, known)
        if health.of_service(service, tasks, progress, known).level == "unhealthy":
            broken.append(service.id)
    return tuple(sorted(broken))
