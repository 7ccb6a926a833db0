"""The leader's next Raft membership change and node record updates, given its members and the nodes' roles."""

import itertools
import random
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from manager.raft.membership import MemberState
from manager.raft.roles import (
    Add,
    Joiner,
    Promote,
    Remove,
    check_address_free,
    existing_member,
    keeps_quorum,
    next_step,
    with_health,
)
from pyswarm.errors import Conflict
from pyswarm.objects import ManagerStatus, Node
from pyswarm.specs import NodeSpec


def member(name: str, id: str = "", *, learner: bool = False, reachable: bool = True) -> MemberState:
    url = f"https://{name or 'new'}:2380"
    return MemberState(
        id=id or f"id-{name}", name=name, peer_url=url, endpoint="", learner=learner, reachable=reachable
    )


def unnamed(id: str, url: str) -> MemberState:
    return MemberState(id=id, name="", peer_url=url, endpoint="", learner=True)


def joiner(name: str, member_id: str = "") -> Joiner:
    return Joiner(name, f"https://{name}:2380", member_id)


def manager(id: str, status: ManagerStatus | None = None) -> Node:
    return Node(id=id, role="manager", spec=NodeSpec(role="manager"), manager_status=status)


def worker(id: str, status: ManagerStatus | None = None) -> Node:
    return Node(id=id, manager_status=status)


def next_removed(nodes: list[Node], members: list[MemberState], *, late: tuple[str, ...] = ()) -> str:
    """Return the name of the member that is removed next, or "" for none."""
    step = next_step(nodes, members, late=late)
    return (step.member.name or step.member.id) if isinstance(step, Remove) else ""


# -------------------------------------------------------------------------------- removing members


def test_members_of_removed_and_demoted_nodes_are_removed() -> None:
    members = [member("a"), member("b"), member("c")]
    assert next_removed([manager("a"), worker("b"), manager("c")], members) == "b"
    assert next_removed([manager("a"), manager("b")], members) == "c"
    assert next_step([manager("a"), manager("b"), manager("c"), worker("d")], members) is None


def test_dead_members_are_removed_before_live_ones() -> None:
    members = [member("a"), member("b"), member("c"), member("d", reachable=False)]
    assert next_removed([manager("a"), manager("c"), worker("b")], members) == "d"


def test_no_member_is_removed_if_that_would_break_the_quorum() -> None:
    members = [member("a"), member("b"), member("c", reachable=False)]
    nodes = [manager("a"), worker("b"), manager("c")]
    assert next_step(nodes, members) is None
    assert keeps_quorum(members, members[2]) and not keeps_quorum(members, members[1])
    assert next_removed([manager("a"), worker("b"), worker("c")], members) == "c"
    assert next_removed([manager("a"), worker("b")], members[:2]) == "b"


def test_nothing_changes_without_node_records_and_the_last_voter_stays() -> None:
    members = [member("a"), member("b")]
    assert next_step([], members) is None
    assert next_step([worker("w")], members) is None
    assert next_step([manager("elsewhere")], [member("a")]) is None


def test_learners_whose_nodes_are_not_managers_are_removed() -> None:
    assert next_removed([manager("a")], [member("a"), member("b", learner=True)]) == "b"
    assert next_removed([manager("a"), worker("b")], [member("a"), member("b", learner=True)]) == "b"


def test_a_learner_that_does_not_start_is_removed_after_a_timeout() -> None:
    """This includes a learner without a name, whose manager was killed after it was added but before it started
    etcd."""
    nodes = [manager("a"), manager("b")]
    for learner in (member("b", learner=True, reachable=False), unnamed("x", "https://b:2380")):
        members = [member("a"), learner]
        assert next_step(nodes, members) is None
        assert next_removed(nodes, members, late=(learner.id,)) == (learner.name or learner.id)
    caught_up = [member("a"), member("b", learner=True)]
    assert next_step(nodes, caught_up, late=["id-b"]) == Promote(caught_up[1])


# ----------------------------------------------------------------------------------- adding members


def test_a_joining_manager_is_added_as_a_learner_and_then_promoted() -> None:
    nodes = [manager("a"), manager("b")]
    assert next_step(nodes, [member("a")], [joiner("b")]) == Add(joiner("b"))
    assert next_step([manager("a"), worker("b")], [member("a")], [joiner("b")]) is None
    learner = member("b", learner=True)
    assert next_step(nodes, [member("a"), learner], [joiner("b", "id-b")]) == Promote(learner)
    assert next_step(nodes, [member("a"), replace(learner, reachable=False)], [joiner("b", "id-b")]) is None


def test_one_learner_at_a_time() -> None:
    nodes = [manager("a"), manager("b"), manager("c")]
    members = [member("a"), unnamed("x", "https://b:2380")]
    assert next_step(nodes, members, [joiner("b"), joiner("c")]) is None


def test_a_joining_manager_is_matched_to_its_member() -> None:
    started, waiting = member("b", "7", learner=True), unnamed("8", "https://b:2380")
    assert existing_member(joiner("b"), [member("a"), waiting]) == waiting
    assert existing_member(joiner("b", "7"), [member("a"), started]) == started
    assert existing_member(joiner("b"), [member("a"), started]) is None, (
        "the joiner has lost that member's data"
    )
    assert existing_member(joiner("b", "6"), [member("a"), started]) is None, (
        "the joiner's data belongs to a previous member"
    )
    assert existing_member(joiner("c"), [member("a"), waiting]) is None


@pytest.mark.parametrize("learner", [True, False])
def test_a_manager_that_has_lost_its_data_gets_a_new_member(learner: bool) -> None:
    nodes = [manager("a"), manager("b"), manager("c")]
    previous = member("b", learner=learner, reachable=False)
    members = [member("a"), previous, member("c")]
    assert next_step(nodes, members, [joiner("b")]) == Remove(previous, "its manager has lost its data")
    assert next_step(nodes, [member("a"), member("c")], [joiner("b")]) == Add(joiner("b"))


def test_a_lost_member_is_not_replaced_at_the_cost_of_the_quorum() -> None:
    nodes = [manager("a"), manager("b"), manager("c")]
    members = [member("a"), member("b"), member("c", reachable=False)]
    assert next_step(nodes, members, [joiner("b")]) is None


def test_an_address_is_not_given_twice() -> None:
    rival = Joiner("z", "https://b:2380")
    with pytest.raises(Conflict, match="demote b"):
        check_address_free(rival, [member("a"), member("b")], [manager("a"), manager("b"), manager("z")])
    nodes = [manager("a"), worker("b"), manager("z")]
    check_address_free(rival, [member("a"), member("b")], nodes)
    assert next_step([manager("a"), manager("b"), manager("z")], [member("a"), member("b")], [rival]) is None
    check_address_free(joiner("b"), [member("b")], [manager("b")])


# ---------------------------------------------------------------------------------------- convergence


def _apply(step: Add | Promote | Remove, members: list[MemberState], number: int) -> list[MemberState]:
    match step:
        case Add(asking):
            return [*members, unnamed(f"n{number}", asking.peer_url)]
        case Promote(learner):
            return [replace(m, learner=False) if m.id == learner.id else m for m in members]
        case Remove(going):
            return [m for m in members if m.id != going.id]


@settings(max_examples=150, deadline=None)
@given(
    roles=st.lists(st.sampled_from(["manager", "worker"]), min_size=5, max_size=5),
    held=st.lists(st.sampled_from(["voter", "learner", "lost", "none"]), min_size=5, max_size=5),
    seed=st.integers(0, 1000),
)
def test_any_membership_converges_to_the_desired_one(roles: list[str], held: list[str], seed: int) -> None:
    """This holds from any starting state, whichever managers are killed meanwhile, and the quorum is never lost."""
    chance = random.Random(seed)
    nodes = [manager("a")] + [
        manager(f"n{i}") if role == "manager" else worker(f"n{i}") for i, role in enumerate(roles)
    ]
    members = [member("a")]
    data = {"a": "id-a"}
    for i, state in enumerate(held):
        if state != "none" and not (state == "learner" and any(m.learner for m in members)):
            name = f"n{i}"
            members.append(member(name, learner=state == "learner"))
            data[name] = "id-" + name if state != "lost" else ""
    wanted = {node.id for node in nodes if node.spec.role == "manager"}
    for number in itertools.count():
        assert number < 100, "the membership does not converge"
        asking = [joiner(n, data.get(n, "")) for n in sorted(wanted)]
        step = next_step(nodes, members, asking)
        if step is not None:
            assert not isinstance(step, Remove) or step.member.learner or keeps_quorum(members, step.member)
            members = _apply(step, members, number)
        starting = [j for j in asking if (mine := existing_member(j, members)) and not mine.name]
        # otherwise it was killed before it started, and asks to join again
        if starting and chance.random() < 0.7:
            mine = existing_member(starting[0], members)
            assert mine is not None
            data[starting[0].node_id] = mine.id
            members = [
                replace(m, name=starting[0].node_id, reachable=True) if m == mine else m for m in members
            ]
        elif step is None and not starting:
            break
    assert sorted(m.name for m in members) == sorted(wanted)
    assert not any(m.learner for m in members)
    assert all(data[m.name] == m.id for m in members)


# ---------------------------------------------------------------------------------------- the records


def test_manager_status_is_written_only_where_it_changed() -> None:
    known = ManagerStatus(addr="10.0.0.1:2377", leader=True, raft_id="id-a", reachability="reachable")
    nodes = [manager("a", known), manager("b", ManagerStatus(addr="10.0.0.2:2377")), worker("w")]
    members = [member("a"), member("b", reachable=False)]
    changed = with_health(nodes, members)
    assert [node.id for node in changed] == ["b"]
    expected = ManagerStatus(addr="10.0.0.2:2377", raft_id="id-b", reachability="unreachable")
    assert changed[0].manager_status == expected
    assert with_health([nodes[0], *changed, nodes[2]], members) == []


def test_a_new_voter_gets_a_status_and_a_demoted_node_loses_it_once_it_is_out() -> None:
    out = worker("b", ManagerStatus(raft_id="id-b", reachability="reachable"))
    changed = with_health([manager("a"), out], [member("a")])
    assert [(n.id, n.manager_status) for n in changed] == [
        ("a", ManagerStatus(raft_id="id-a", reachability="reachable")),
        ("b", None),
    ]
    assert with_health([out], [member("b")]) == [], "the demoted node is still a Raft member"
    assert with_health([out], [member("b", learner=True)]) == []


def test_a_learner_is_not_a_manager_yet() -> None:
    assert with_health([manager("a")], [member("a", learner=True)]) == []


def test_a_manager_without_a_member_is_unreachable_until_it_rejoins() -> None:
    was = manager("a", ManagerStatus(raft_id="id-a", reachability="reachable", addr="10.0.0.1:2377"))
    changed = with_health([was], [member("b")])
    assert changed[0].manager_status == ManagerStatus(addr="10.0.0.1:2377", reachability="unreachable")
