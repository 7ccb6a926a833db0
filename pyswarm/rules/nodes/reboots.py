"""Decides in which order nodes reboot and when one must not, and describes their progress. Does no I/O."""

from collections.abc import Collection, Iterable, Mapping

from pyswarm.docker import human
from pyswarm.objects import Node, NodeReboot, NodeState, Reason, RebootPhase
from pyswarm.specs import ClusterSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_PHASES: Mapping[RebootPhase, str] = {
    "queued": "Waiting for its turn to reboot",
    "leaving": "Preparing to reboot",
    "rebooting": "Rebooting",
    "returning": "Starting after its reboot",
    "spreading": "Taking replicas back after its reboot",
    "done": "Rebooted",
    "failed": "Its reboot has failed",
    "cancelled": "Its reboot was cancelled",
}


def sort_for_reboot(nodes: Iterable[Node]) -> list[Node]:
    """Return the workers, then the other managers, then the leader, so that the leader changes only once."""

    def rank(node: Node) -> int:
        if node.manager_status is None:
            return 0
        return 2 if node.manager_status.leader else 1

    return sorted(nodes, key=lambda node: (rank(node), human.natural(node.hostname_or_id), node.id))


def find_obstacle(node: Node, nodes: Collection[Node], settings: ClusterSpec) -> Reason | None:
    """Return why the node must not be rebooted now. `nodes` are all nodes of the cluster."""
    if node.status.state != NodeState.READY:
        return reason(Code.REBOOT_NODE_NOT_READY)
    if node.manager_status is None:
        return None
    if settings.autolock:
        return reason(Code.REBOOT_WOULD_LOCK)
    managers = [other for other in nodes if other.manager_status is not None]
    absent = sorted(
        other.hostname_or_id for other in managers if other.id != node.id and not is_present(other)
    )
    remaining = len(managers) - len(absent) - 1
    # One or two managers lose their quorum in any reboot. Refusing that would leave them no way to reboot.
    if absent and remaining <= len(managers) // 2:
        return reason(Code.REBOOT_ENDS_QUORUM, managers=", ".join(absent))
    return None


def is_present(node: Node) -> bool:
    """Return whether the node is ready and, if it is a manager, takes part in the Raft group."""
    is_reachable = node.manager_status is None or node.manager_status.reachability == "reachable"
    return node.status.state == NodeState.READY and is_reachable


def awaits_program(reboot: NodeReboot) -> bool:
    """Return whether the node has answered that a program, such as apt, has to finish before the shutdown."""
    return reboot.reason is not None and reboot.reason.code == Code.REBOOT_AWAITS_PROGRAM


def describe_reboot(reboot: NodeReboot) -> str:
    phase = _PHASES[reboot.phase]
    return f"{phase}: {reboot.reason}" if reboot.reason else phase
