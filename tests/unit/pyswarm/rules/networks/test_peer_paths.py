"""How the paths between nodes are shown, diagnosed and notified."""

import asyncio
from unittest.mock import Mock

from cli.machine.tunnels import own_paths
from cli.output.peer_paths import overview
from manager.notifications import problems
from node_agent.local.control import LocalControl
from pyswarm.diagnosis import explanations
from pyswarm.objects import EncryptionPolicy, NodeState, PathReport, PeerEntry, PeerPath, PeerTable
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.tasks.up_to_date import Known
from tests.unit.rounds import NOW, Rounds, node

NODES = [node(name, hostname=name) for name in ("home", "m1", "w1")]


def report(node_id, implementation="kernel", **states):
    paths = tuple(PeerPath(peer_id=peer, state=state, relay_id="m1") for peer, state in states.items())
    return PathReport(node_id=node_id, paths=paths, implementation=implementation)


def test_a_pair_shows_its_worse_direction_and_unlisted_pairs_are_plain():
    reports = [report("home", "wireguard-go", m1="direct", w1="direct"), report("w1", home="relayed")]
    paths = PathMap.of_nodes(NODES, reports)
    assert list(overview(paths)) == [
        "Paths: 2 direct, 1 relayed; 2 encrypted",
        "  home, w1: relayed through m1, encrypted",
        "  Encryption on home uses the slow wireguard-go: the kernel lacks WireGuard",
    ]
    assert paths.lines("m1") == ["Path to home: direct, encrypted", "Path to w1: direct, not encrypted"]
    assert paths.connects("home") and not paths.outages()


def test_paths_to_a_node_that_is_down_are_no_further_problem():
    nodes = [*NODES, node("gone", state=NodeState.DOWN)]
    assert not PathMap.of_nodes(nodes, [report("m1", gone="down")]).outages()


def test_why_reports_a_path_that_only_the_other_end_sees_as_down():
    paths = PathMap.of_nodes(NODES, [report("m1", home="down")])
    known = Known({member.id: member for member in NODES}, {})
    answers = explanations.everything(explanations.Snapshot(known=known, tasks=(), now=NOW, paths=paths))
    assert [(answer.about, answer.well) for answer in answers] == [("home", False), ("m1", False)]
    assert "Path to m1: down." in answers[0].said


def test_an_isolated_node_is_notified_once_and_a_new_leader_does_not_resolve_it():
    rounds = Rounds()
    rounds.put(*NODES)
    ((key, problem),) = problems.find(rounds.view, {}, NOW, [report("home", m1="down", w1="down")]).items()
    assert problem.notice.title == "Node home has no path to other nodes"
    assert problems.find(rounds.view, {}, NOW, [report("home", m1="unknown")])[key].notice is None
    assert not problems.find(rounds.view, {}, NOW, [report("home", m1="direct", w1="relayed")])


async def test_join_waits_for_its_tunnels(tmp_path):
    peers = tuple(PeerEntry(node_id=name, hostname=name) for name in ("m1", "w1"))
    table = PeerTable(policy=EncryptionPolicy(send="auto"), peers=peers)
    pending = [PathReport(), report("", m1="direct")]

    async def reports():
        yield pending.pop(0)

    config, unused = Mock(run=tmp_path), dict.fromkeys(("storage", "reserve", "streams", "commands"))
    worker = Mock(network_sync=Mock(peers=lambda: table))
    agent = LocalControl(config=config, node=node("w1"), worker=worker, path_reports=reports, **unused)
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(agent.serve())
        await asyncio.sleep(0)
        assert (await own_paths(config))["lines"] == ["Path to m1: direct, encrypted"]
        serving.cancel()


def test_healthy_encrypted_paths_are_summarized():
    paths = PathMap.of_nodes(NODES[1:], [report("m1", w1="direct"), report("w1", m1="direct")])
    assert paths.reported and list(overview(paths)) == ["Paths: 1 direct; all encrypted"]
