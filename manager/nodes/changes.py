"""Updates and removes nodes while protecting the managers' quorum."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address

from manager.core.planner import Transaction
from manager.core.state import View
from manager.keys import trust
from manager.raft.addresses import check_promotion, voters
from pyswarm import protocol
from pyswarm.api import HeldVolumesResponse
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.identity.mentions import display_name
from pyswarm.objects import Node, NodeState, RemovedNode, TaskState
from pyswarm.rules import validate
from pyswarm.rules.networks.node_addresses import MAX_EXTERNAL
from pyswarm.rules.volumes.held_volumes import check_removal, held_volumes
from pyswarm.specs import NodeSpec


def update_node(tx: Transaction, node: Node, spec: NodeSpec) -> Node:
    validate.node(spec)
    validate.new_node_labels(spec.labels.keys() - node.spec.labels.keys())
    if spec.name and any(n.id != node.id and n.spec.name == spec.name for n in tx.view.nodes()):
        raise Conflict(f"node {spec.name} already exists")
    if node.spec.role == "manager" and spec.role != "manager":
        check_quorum_without(tx.view, node)
    if node.spec.role != "manager" and spec.role == "manager":
        protocol.check(f"node {display_name(node)}", node.description.engine_version)
        check_promotion(display_name(node), node, tx.view.nodes())
    changed = replace(node, spec=spec)
    tx.put(changed)
    return changed


def with_external_addrs(view: View, node: Node, addrs: Sequence[str]) -> Node:
    """Return the node with these external addresses, and without learned ones."""
    hosts = tuple(dict.fromkeys(map(_external_addr, addrs)))
    if len(hosts) > MAX_EXTERNAL:
        raise Invalid(f"a node has at most {MAX_EXTERNAL} external addresses")
    in_use = node.manager_status.raft_addr if node.manager_status else ""
    if in_use not in ("", node.status.addr, *hosts) and len(voters(view.nodes())) > 1:
        # Its next certificate would lack the address, and the others' etcd would reject it.
        raise Conflict(
            f"the other managers reach node {display_name(node)} at {in_use}: "
            "keep that address, or demote the node first"
        )
    return replace(node, external_addrs=hosts, learned_addrs=())


def _external_addr(text: str) -> str:
    with suppress(ValueError):
        ip = ip_address(text)
        if not ("%" in text or ip.is_unspecified or ip.is_loopback or ip.is_multicast):
            return str(ip)
    raise Invalid(
        f"invalid external address {text!r}: use an IP address that other machines reach, without a port"
    )


def volumes_held_by(view: View, node_id: str) -> HeldVolumesResponse:
    if (node := view.node(node_id)) is None:
        raise NotFound(f"node {node_id} is not in the cluster")
    return held_volumes(node, view.nodes(), view.volumes(), view.services(), view.tasks())


def remove_node(tx: Transaction, node: Node, *, force: bool) -> None:
    name = display_name(node)
    if not force and node.status.state != NodeState.READY:  # first, because the other refusals advise --force
        check_removal(volumes_held_by(tx.view, node.id))
    if (node.spec.role == "manager" or node.manager_status is not None) and not force:
        # After a reinstallation, the name would select the new node.
        is_shared = sum(display_name(other) == name for other in tx.view.nodes()) > 1
        ref = node.id if is_shared else name
        raise Conflict(
            t"node {name} is a manager: demote it first (`pyswarm node demote {ref}`), or remove it with --force"
        )
    if node.spec.role == "manager":
        check_quorum_without(tx.view, node)
    if node.status.state == NodeState.READY and not force:
        raise Conflict(f"node {name} is not down: run `pyswarm leave` on it, or remove it with --force")
    forget_node(tx, node)


def forget_node(tx: Transaction, node: Node) -> None:
    """Delete a node's record, give up its tasks and revoke its certificates."""
    for task in tx.view.tasks_of_node(node.id):
        if task.status.state < TaskState.COMPLETE:
            status = replace(task.status, state=TaskState.ORPHANED, timestamp=tx.now, message="node removed")
            tx.put(replace(task, status=status))
    down_since = node.status.since if node.status.state == NodeState.DOWN else tx.now
    removed = RemovedNode(id=node.id, hostname=node.description.hostname, down_since=down_since)
    for volume in [each for each in tx.view.volumes() if each.node_id == node.id]:
        tx.put(replace(volume, removed_home=removed))
    if tx.view.cluster is not None:
        tx.put(trust.revoked(tx.view.cluster, node, tx.now))
    tx.delete(node)


def check_quorum_without(view: View, leaving: Node) -> None:
    """Raise Conflict if demoting this manager would leave no manager or no quorum."""
    name = display_name(leaving)
    others = [n for n in view.nodes() if n.spec.role == "manager" and n.id != leaving.id]
    remaining = [n for n in others if n.manager_status is not None and n.manager_status.raft_id]
    if others and (leaving.manager_status is None or not leaving.manager_status.raft_id):
        return  # it is not a Raft member (yet)
    if not remaining:
        raise Conflict(f"node {name} is the last manager of the cluster: promote another, and let it join")
    reachable = [
        n for n in remaining if n.manager_status is not None and n.manager_status.reachability == "reachable"
    ]
    if 2 * len(reachable) <= len(remaining):
        lost = ", ".join(sorted(display_name(n) for n in remaining if n not in reachable))
        raise Conflict(
            f"without node {name} the managers would have no quorum: of the {len(remaining)} remaining, only "
            f"{len(reachable)} can be reached (unreachable: {lost}): restart the unreachable managers, or demote "
            "them first"
        )
