"""What the leader makes of a plain VXLAN path that an agent reports as blocked."""

from dataclasses import replace

from engine_api.metrics import Scrape, exposition
from manager.networks.data_path.paths import list_paths
from manager.notifications import problems
from pyswarm.api import HeartbeatRequest, InfoResponse, UpdateStatusRequest
from pyswarm.diagnosis import explanations
from pyswarm.objects import Finding, NetworkAttachment, PathReport, PeerPath, TaskState
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.status.codes import Code
from tests.unit.engine_api.metric_samples import samples, value
from tests.unit.leader import leading, peer
from tests.unit.manager.networks.data_path.peer_agents import NODES, OTHER_SERVER, SERVER, Agent, set_mode
from tests.unit.rounds import NOW, Rounds, node, service, tasks_of


def blocked(node_id, *peer_ids, network="net"):
    paths = tuple(PeerPath(peer_id=peer_id, state="down", network_ids=(network,)) for peer_id in peer_ids)
    return PathReport(node_id=node_id, blocked=paths)


async def test_a_blocked_path_counts_only_once_its_peer_has_shown_that_it_is_alive():
    async with leading(objects=NODES) as leader:
        dispatcher = leader.dispatcher
        a = await Agent(leader, "a").register(SERVER)
        b = await Agent(leader, "b").register(OTHER_SERVER)

        async def report(*peer_ids):
            request = UpdateStatusRequest(session_id=a.id, paths=blocked("a", *peer_ids))
            await dispatcher.update_status(request, peer("a"))

        async def heartbeat():
            await dispatcher.heartbeat(HeartbeatRequest(session_id=b.id), peer("b"))

        def causes():
            reports = list_paths(leader.controller.state.view, dispatcher.peers.reports)
            return [path.reason.code for report in reports for path in report.blocked]

        await report("b")
        assert not causes()
        await report()
        await heartbeat()
        assert not causes()
        await report("b")
        await heartbeat()
        await report("b")
        assert causes() == [Code.VXLAN_BLOCKED]
        await set_mode(leader, "always")
        assert not causes(), "the pair has left plain VXLAN"


def cluster():
    """Return three nodes, and two services whose tasks all run on w1 and the network `net`."""
    rounds = Rounds()
    for number, name in enumerate(("m1", "w1", "w2"), 1):
        rounds.put(node(name, hostname=name, data_path_addr=f"10.0.0.{number}"))
    for member in (service("web"), service("api")):
        (task,) = tasks_of(member, 1, state=TaskState.RUNNING, node_id="w1")
        rounds.put(member, replace(task, networks=(NetworkAttachment(network_id="net"),)))
    return rounds.view


def listed(view, *reports):
    return list(list_paths(view, {report.node_id: report for report in reports}))


def test_only_the_tasks_on_the_blocked_networks_are_cut_off():
    view = cluster()
    known = Known({member.id: member for member in view.nodes()}, {})

    def why(report):
        paths = PathMap.of_nodes(view.nodes(), listed(view, report))
        snapshot = explanations.Snapshot(known=known, tasks=list(view.tasks()), now=NOW, paths=paths)
        return explanations.service(next(iter(view.services())), snapshot)

    answer = why(blocked("w2", "w1"))
    assert (
        answer.said[0] == "Its tasks on w1 are cut off from w2: VXLAN packets on UDP port 4789 get no reply."
    )
    assert not answer.well and answer.todo[0].startswith("Allow UDP port 4789")
    assert why(blocked("w2", "w1", network="other")).well
    assert why(blocked("w1", "w2")).well


def test_a_blocked_port_raises_one_alarm_that_names_the_services():
    view = cluster()
    paths = listed(view, blocked("m1", "w1", "w2"), blocked("w2", "w1", "m1"))
    (alarm,) = (alarm for alarm in problems.find(view, {}, NOW, paths).values() if alarm.notice)
    assert alarm.notice.body.startswith("Tasks of api, web are cut off.")
    assert "Allow UDP port 4789" in alarm.notice.body
    assert [notice.topic for notice in alarm.other_stacks] == ["service"]


def test_metrics_count_each_nodes_blocked_paths():
    view = cluster()
    paths = PathMap.of_nodes(view.nodes(), listed(view, blocked("w2", "w1")))
    objects = {"nodes": list(view.nodes()), "services": list(view.services()), "tasks": list(view.tasks())}
    found = samples(exposition(Scrape(info=InfoResponse(), paths=paths, now=NOW, **objects)).decode())
    assert value(found, "pyswarm_service_unhealthy", service_name="web", reason="cut_off") == 1
    assert [value(found, "pyswarm_node_paths_down", node_name=name) for name in ("m1", "w1", "w2")] == [
        0,
        1,
        1,
    ]


def test_a_nodes_first_remedy_is_that_of_its_blocked_path():
    view = cluster()
    w1 = view.node("w1")
    findings = (Finding(check="dns", text="no nameserver answers", remedy="configure another"),)
    w1 = replace(w1, description=replace(w1.description, findings=findings))
    paths = PathMap.of_nodes(view.nodes(), listed(view, blocked("w2", "w1")))
    answer = explanations.node(w1, explanations.Snapshot(known=Known({}, {}), tasks=(), now=NOW, paths=paths))
    assert answer.said[0].startswith("Its containers cannot reach")
    assert answer.todo[0].startswith("Allow UDP port 4789")
