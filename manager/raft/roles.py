"""Decides the next change to the Raft group, and the manager status to record for each node.

The nodes' roles are the desired state, and etcd's member list is the actual state. No progress is stored, so any leader
can continue after an interruption. An etcd member's name is its node's id. A member that has not started yet has no
name, and is identified by its address. A manager that lost its data or was removed rejoins as a new etcd member, never
as its old one."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from manager.raft.membership import MemberState
from pyswarm.errors import Conflict
from pyswarm.objects import ManagerStatus, Node


@dataclass(frozen=True, slots=True)
class Joiner:
    """A manager that is asking to join."""

    node_id: str
    peer_url: str
    member_id: str = ""
    """The id of the etcd member whose data the manager has on disk, or ""."""
    addr: str = ""
    api: str = ""
    """The manager's addresses, as in `ManagerStatus`."""


@dataclass(frozen=True, slots=True)
class Add:
    """A membership change that adds a manager to the Raft group as a non-voting member (learner)."""

    joiner: Joiner


@dataclass(frozen=True, slots=True)
class Promote:
    """A membership change that makes a learner a voter. etcd rejects it until the learner's log has caught up."""

    member: MemberState


@dataclass(frozen=True, slots=True)
class Remove:
    """Remove a member. Its etcd then exits by itself."""

    member: MemberState
    why: str


Step = Add | Promote | Remove


def existing_member(joiner: Joiner, members: Iterable[MemberState]) -> MemberState | None:
    """Return the existing etcd member that a joining manager can start as: the member whose data it has on disk, or a
    member at its address that has never started. Returns None if there is neither."""
    for member in members:
        if member.id == joiner.member_id or (not member.name and member.peer_url == joiner.peer_url):
            return member
    return None


def check_address_free(joiner: Joiner, members: Iterable[MemberState], nodes: Iterable[Node]) -> None:
    """Raise Conflict if another manager has the joiner's address."""
    managers = _managers(nodes)
    for member in members:
        if member.peer_url == joiner.peer_url and member.name != joiner.node_id and member.name in managers:
            raise Conflict(
                t"the joining node's address {member.peer_url} is used by manager {member.name}, which "
                t"belongs to the cluster already: "
                t"remove that manager first with `pyswarm node demote {member.name}`"
            )


def versions(nodes: Iterable[Node]) -> dict[str, str]:
    """Return the managers' etcd versions by node name."""
    return {
        node.hostname_or_id: node.manager_status.etcd_version
        for node in nodes
        if node.manager_status is not None and node.manager_status.raft_id
    }


def next_step(
    nodes: Sequence[Node],
    members: Sequence[MemberState],
    joiners: Iterable[Joiner] = (),
    late: Collection[str] = (),
) -> Step | None:
    """Return the next change that brings the Raft membership in line with the nodes' roles. Returns None if no change
    is needed, if every needed change would leave the group without a healthy quorum, or if `nodes` includes no manager.

    `late` are the ids of the non-voting members (learners) that have exceeded their time limit for joining."""
    managers = _managers(nodes)
    if not managers:
        return None
    joiners = sorted((j for j in joiners if j.node_id in managers), key=lambda j: j.node_id)
    members = sorted(members, key=lambda m: m.id)
    return (
        _learner_to_remove(members, managers, late)
        or _voter_to_remove(members, managers)
        or _to_promote(members, managers)
        or _for_joiner(members, joiners)
    )


def _managers(nodes: Iterable[Node]) -> set[str]:
    return {node.id for node in nodes if node.spec.role == "manager"}


def _learner_to_remove(
    members: Sequence[MemberState], managers: set[str], late: Collection[str]
) -> Remove | None:
    """Find a non-voting member (learner) to remove: its node is not a manager, or it did not start in time. If its
    manager starts later, it joins as a new member."""
    for member in members:
        if not member.learner:
            continue
        if member.name and member.name not in managers:
            return Remove(member, "the member's node is not a manager")
        if member.id in late and not member.reachable:
            return Remove(member, "the member did not start after being added")
    return None


def _voter_to_remove(members: Sequence[MemberState], managers: set[str]) -> Remove | None:
    """Find a voter to remove, unreachable ones first, because removing those makes the quorum safer."""
    removable = [m for m in members if not m.learner and m.name and m.name not in managers]
    for member in sorted(removable, key=lambda m: m.reachable):
        if keeps_quorum(members, member):
            return Remove(member, "the member's node is not a manager any more")
    return None


def keeps_quorum(members: Iterable[MemberState], leaving: MemberState) -> bool:
    """Return whether more than half of the remaining voters are reachable."""
    remaining = [m for m in members if not m.learner and m.id != leaving.id]
    return 2 * sum(m.reachable for m in remaining) > len(remaining)


def _to_promote(members: Sequence[MemberState], managers: set[str]) -> Promote | None:
    ready = (m for m in members if m.learner and m.name in managers and m.reachable)
    return next(map(Promote, ready), None)


def _for_joiner(members: Sequence[MemberState], joiners: Sequence[Joiner]) -> Step | None:
    """Return the next Raft membership change for the managers that are waiting to join, which are added one at a time.
    If one of them is rejoining after losing its etcd data, its old etcd member is removed before a new one is added.
    All such removals come first, because etcd adds no member while another is down."""
    waiting = [joiner for joiner in joiners if existing_member(joiner, members) is None]
    by_name = {member.name: member for member in members}
    for joiner in waiting:
        previous = by_name.get(joiner.node_id)
        if previous is not None and (previous.learner or keeps_quorum(members, previous)):
            return Remove(previous, "its manager has lost its data")
    for joiner in waiting:
        if joiner.node_id not in by_name and not any(
            m.learner or m.peer_url == joiner.peer_url for m in members
        ):
            return Add(joiner)
    return None


# ---------------------------------------------------------------------------------------- the records


def with_addresses(nodes: Iterable[Node], joiner: Joiner) -> list[Node]:
    """Copy the addresses of a manager that is joining the Raft group into its node record.

    Returns a list with the updated record, or an empty list if there is nothing to update. The node's agent also
    reports these addresses, but only later, and the other managers could fail before that report is stored.
    """
    if not joiner.api:
        return []
    joiner_records = [
        (node, node.manager_status or ManagerStatus()) for node in nodes if node.id == joiner.node_id
    ]
    return [
        replace(node, manager_status=replace(status, addr=joiner.addr, api=joiner.api))
        for node, status in joiner_records
        if (status.addr, status.api) != (joiner.addr, joiner.api)
    ]


def with_health(nodes: Sequence[Node], members: Sequence[MemberState]) -> list[Node]:
    """Update each node's `manager_status` from the health of its etcd member, and return the nodes that changed.

    When a demoted node's etcd member has been removed, its `manager_status` is cleared. That tells the node's agent to
    stop the manager daemon.
    """
    by_name = {member.name: member for member in members if member.name}
    changed: list[Node] = []
    for node in nodes:
        status = _status(node, by_name.get(node.id))
        if status != node.manager_status:
            role = node.spec.role if status is None else node.role
            changed.append(replace(node, manager_status=status, role=role))
    return changed


def _status(node: Node, member: MemberState | None) -> ManagerStatus | None:
    old = node.manager_status
    if member is not None and not member.learner:
        reach = "reachable" if member.reachable else "unreachable"
        known = old or ManagerStatus()
        version = member.version or known.etcd_version
        host = urlsplit(member.peer_url).hostname or ""
        raft_addr = host if host in node.outside_addrs else ""
        return replace(
            known, raft_id=member.id, reachability=reach, etcd_version=version, raft_addr=raft_addr
        )
    if node.spec.role != "manager":
        return None if member is None else old or ManagerStatus()
    if old is None or not old.raft_id:
        return old
    return replace(old, raft_id="", reachability="unreachable")
