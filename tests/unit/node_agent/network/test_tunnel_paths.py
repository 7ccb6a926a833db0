"""The tunnel's decisions, against a simulated network that answers probes."""

import random
from collections.abc import Callable
from dataclasses import replace
from itertools import groupby
from pathlib import Path

import pytest

from node_agent.network.tunnel import settings
from node_agent.network.tunnel.keys import Keys, public_key
from node_agent.network.tunnel.paths import CHECK_INTERVAL, Choice
from node_agent.network.tunnel.peer import Peer
from node_agent.network.tunnel.plan import DIRECT, TunnelNode, TunnelPlan
from node_agent.network.tunnel.settings import PeerState
from pyswarm.status.codes import Code

M1, M2 = (TunnelNode(id=f"m{n}", addr=f"203.0.113.{n}", key=f"m{n}", number=n, relays=True) for n in (1, 2))
W3, W4 = (TunnelNode(id=f"w{n}", addr=f"240.0.0.{n}", key=f"w{n}", number=n, translated=True) for n in (3, 4))
PLAN = TunnelPlan(own=W3, peers=(M1, M2, W4), mtu=1420)

Network = Callable[[int, int], bool]
"""Says whether a probe is answered, given its path and size."""


def only(*paths: int, mtu: int = 1420) -> Network:
    return lambda via, size: via in paths and size <= mtu


def run(peer: Peer, seconds: float, network: Network) -> list[tuple[str, int]]:
    """Return the successive states and paths."""
    paths = {PLAN.destination(peer.node, via): via for via in (DIRECT, 1, 2)}
    history: list[tuple[str, int]] = []
    for _ in range(int(seconds / CHECK_INTERVAL)):
        replies: dict[str, set[int]] = {}
        for destination, size in peer.probes(PLAN):
            if network(paths[destination], size):
                replies.setdefault(destination, set()).add(size)
        peer.receive(PLAN, replies)
        history.append((peer.report(PLAN, 4790, routable=True).state, peer.choice.via))
    return [step for step, _ in groupby(history)]


@pytest.fixture
def peer() -> Peer:
    connected = Peer(W4)
    run(connected, 10, only(DIRECT))
    return connected


def test_traffic_fails_over_and_returns(peer: Peer) -> None:
    assert run(peer, 4, only(1, 2)) == [("direct", DIRECT), ("relayed", 1)]
    assert run(peer, 4, only(2)) == [("relayed", 1), ("relayed", 2)]
    assert run(peer, 60, only(1, 2)) == [("relayed", 2)]
    assert run(peer, 10, only(DIRECT, 1, 2)) == [("relayed", 2), ("direct", DIRECT)]
    assert run(peer, 10, only()) == [("direct", DIRECT), ("down", DIRECT)]
    assert run(peer, 1, only(2))[-1] == ("relayed", 2)


def test_an_hour_of_heavy_loss_moves_no_traffic(peer: Peer) -> None:
    dice = random.Random(1)
    assert run(peer, 3600, lambda via, _: via != DIRECT or dice.random() > 0.4) == [("direct", DIRECT)]


def test_a_stalled_peer_moves_no_traffic(peer: Peer) -> None:
    assert run(peer, 8, only()) == run(peer, 10, only(DIRECT, 1, 2)) == [("direct", DIRECT)]


def test_a_direct_path_that_keeps_failing_is_avoided_until_it_is_stable(peer: Peer) -> None:
    cycles = [run(peer, 10, only(1)) + run(peer, 15, only(DIRECT, 1)) for _ in range(10)]
    assert {step for cycle in cycles[4:] for step in cycle} == {("relayed", 1)}
    assert run(peer, 100, only(DIRECT, 1))[-1] == ("direct", DIRECT)


def test_a_new_agent_keeps_the_relay_until_it_is_demoted() -> None:
    peer = Peer(W4, Choice(via=2))
    assert run(peer, 60, only(1, 2)) == [("unknown", 2), ("relayed", 2)]
    peer.choice = peer.choice.among([1])
    assert run(peer, 2, only(1))[-1] == ("relayed", 1)


def test_the_mtu_follows_the_path_but_not_an_outage(peer: Peer) -> None:
    for mtu, seconds, limit in ((1412, 20, 1408), (1220, 65, 1200), (0, 100, 1200), (1420, 65, 0)):
        run(peer, seconds, only(DIRECT, mtu=mtu))
        assert peer.mtu.limit == limit


@pytest.mark.parametrize(
    ("node", "network", "state", "code"),
    [
        (replace(W4, key=""), only(), "down", Code.TUNNEL_NO_WIREGUARD),
        (W4, only(), "down", Code.TUNNEL_NO_RELAY),
        (W4, only(1), "relayed", Code.TUNNEL_BEHIND_NAT),
        (M1, only(2), "relayed", Code.TUNNEL_NO_HANDSHAKE),
        (replace(M1, translated=True), only(), "down", Code.TUNNEL_NO_HANDSHAKE),
        (replace(M1, number=0), only(2), "down", Code.TUNNEL_NO_HANDSHAKE),
        (M1, only(DIRECT, mtu=500), "down", Code.TUNNEL_LARGE_PACKETS_LOST),
    ],
)
def test_the_report_names_the_cause(node: TunnelNode, network: Network, state: str, code: Code) -> None:
    run(peer := Peer(node), 15, network)
    path = peer.report(PLAN, 4790, routable=True)
    assert (path.state, path.reason and path.reason.code) == (state, code)


def attempts(own: TunnelNode, node: TunnelNode, *, traffic: int = 0) -> list[tuple[float, str, bool]]:
    """Return the time and endpoint of each attempt to reach a silent peer, and whether it drops the session."""
    plan, peer = TunnelPlan(own=own, peers=(node,), mtu=1420), Peer(node)
    state = PeerState(endpoint="learned", handshake=1)
    made: list[tuple[float, str, bool]] = []
    for number in range(1, 50):
        peer.receive(plan, {})
        state = replace(state, received=number * traffic)
        if peer.needs_state(plan) and (arguments := peer.dial(plan, state, ("a", "b"))):
            state = replace(state, endpoint=arguments[arguments.index("endpoint") + 1])
            made.append((number * CHECK_INTERVAL, state.endpoint, "remove" in arguments))
    return made


def test_candidates_alternate_with_the_learned_endpoint() -> None:
    endpoints = [endpoint for _, endpoint, _ in attempts(W3, M1)]
    assert endpoints == ["learned", "a", "learned", "b", "learned", "a"]


def test_a_home_starts_a_new_session_while_the_manager_keeps_the_old_one() -> None:
    assert attempts(W3, M1)[0] == (5, "learned", True)
    assert {drops for _, _, drops in attempts(replace(M1, translated=True), W3)} == {False}


def test_the_two_ends_do_not_start_handshakes_in_step() -> None:
    one, other = ({time for time, _, _ in attempts(*pair)[:3]} for pair in ((M1, M2), (M2, M1)))
    assert len(one | other) == 6


def test_a_reply_under_the_old_key_does_not_delay_the_second_handshake(peer: Peer) -> None:
    peer.await_handshake(state := PeerState(endpoint="learned"))
    run(peer, 0.5, only(DIRECT))
    run(peer, 1, only())
    assert "remove" in peer.dial(PLAN, state, ())


def test_a_session_that_carries_traffic_is_left_alone() -> None:
    assert attempts(W3, M1, traffic=1500) == []


def test_a_join_changes_no_other_peer() -> None:
    actual = settings.parse_dump(
        "private\tw3\t4790\toff\n"
        "m1\t(none)\t[2001:db8::1]:999\t203.0.113.1/32,240.0.64.0/18\t17\t92\t148\t5\n"
        "w4\t(none)\t(none)\t240.0.0.4/32\t0\t0\t0\t5\n"
    )
    arguments = settings.peer_changes(PLAN, actual.peers, lambda node: node.candidate_endpoints(4790))
    assert " ".join(arguments) == (
        "peer m2 endpoint 203.0.113.2:4790 allowed-ips 203.0.113.2/32,240.0.128.0/18 persistent-keepalive 5"
    )


def test_the_key_in_use_survives_renewals_while_the_managers_are_away(tmp_path: Path) -> None:
    keys = Keys(tmp_path / "key")
    announced = keys.offered()
    for _ in range(3):
        keys.renew(before=4e9)
        assert public_key(keys.in_force(announced)) == announced != keys.offered()


@pytest.mark.parametrize(
    ("relay_hosts", "code"),
    [(("203.0.113.1",), Code.TUNNEL_NO_ROUTE), (("203.0.113.1", "2001:db8::1"), Code.TUNNEL_NO_HANDSHAKE)],
)
def test_ip_versions_are_blamed_only_if_no_relay_has_both(relay_hosts: tuple[str, ...], code: Code) -> None:
    run(peer := Peer(W4), 15, only())
    plan = replace(PLAN, peers=(replace(M1, candidates=relay_hosts), W4))
    cause = peer.report(plan, 4790, routable=False).reason
    assert cause and cause.code == code


def test_both_ends_name_the_node_without_a_known_public_address() -> None:
    private = replace(W4, translated=False, candidates=("172.31.2.10",))
    for own, other in ((PLAN.own, private), (private, W4)):
        run(peer := Peer(other), 15, only(1))
        cause = peer.report(replace(PLAN, own=own), 4790, routable=True).reason
        assert str(cause).startswith(f"no public address of {private.name} is known")
