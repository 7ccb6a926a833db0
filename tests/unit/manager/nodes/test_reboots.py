"""The leader reboots nodes one at a time, keeps services up, and leaves data where it is."""

from dataclasses import replace

import pytest

from manager.auth.redaction import redacted
from manager.data.replicas import replication as volume_replication
from manager.domains.dns_records import dns_addresses
from manager.networks.members import healthy
from manager.nodes.reboots import TIME_LIMIT
from manager.notifications import problems
from pyswarm.errors import Conflict
from pyswarm.objects import DnsAddress, ManagerStatus, NodeState
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.wording import advice
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import DATABASE, home
from tests.unit.manager.nodes.staged_reboots import phases, power_off, request

FAILS_OVER = ("volume data copies=2 failover=1m", *DATABASE, "copied data n2")


def serving(stage, service):
    return sorted(
        task.node_id for task in stage.view.tasks() if task.service_name == service and healthy(task)
    )


def alarms(stage):
    return [
        problem.notice.title
        for problem in problems.find(stage.view, {}, stage.now).values()
        if problem.notice
    ]


def make_managers(stage, *names):
    for name in names:
        status = ManagerStatus(leader=name == names[0], reachability="reachable")
        stage._put(replace(stage.view.node(name), role="manager", manager_status=status))


def boot(stage, name):
    node = stage.view.node(name)
    stage._put(replace(node, status=replace(node.status, state=NodeState.READY, boot_id=str(stage.now))))
    stage.tick(40)


def test_nodes_take_turns_with_the_leader_last_and_the_data_stays():
    stage = Stage(*DATABASE, "create web image=a:1 replicas=3", "create agent image=a:1 mode=global")
    make_managers(stage, "n1", "n2")
    assert request(stage, "n1", "n2", "n3") == ["these services pause for the reboot of n1: db"]
    for name in ("n3", "n2", "n1"):
        stage.tick(60)
        assert name not in serving(stage, "web")
        assert len(serving(stage, "web")) == len(serving(stage, "agent")) == 3
        assert serving(stage, "db") == ["n1"]
        assert power_off(stage) == name
        stage.new_leader()
        request(stage, "n1", "n2", "n3")  # the repeated command adds nothing
        boot(stage, name)
        assert phases(stage)[name] == "done"
    assert serving(stage, "web") == ["n1", "n2", "n3"]
    assert [task.node_id for task in stage.view.tasks() if task.service_name == "db"] == ["n1", "n1"]
    stage.do("tick 25h")
    assert phases(stage) == {}


def test_a_single_server_serves_until_its_shutdown_and_broken_services_do_not_count():
    stage = Stage("node n1", "create web image=a:1 replicas=2", "create bad image=crash:1", "tick 1m")
    assert request(stage, "n1") == ["these services pause for the reboot of n1: web"]
    stage.tick(60)
    assert serving(stage, "web") == ["n1", "n1"]
    boot(stage, power_off(stage))
    assert (phases(stage), serving(stage, "web")) == ({"n1": "done"}, ["n1", "n1"])


def test_a_replica_that_was_still_starting_moves_too():
    stage = Stage("node n1", "freeze", "create web image=a:1", "node n2")
    request(stage, "n1")
    stage.do("thaw")
    stage.tick(60)
    assert (phases(stage), serving(stage, "web")) == ({"n1": "rebooting"}, ["n2"])


def test_failover_and_alarms_wait_for_the_deadline_which_stops_the_series():
    stage = Stage(*FAILS_OVER)
    request(stage, "n1", "n2")
    power_off(stage)
    stage.tick(TIME_LIMIT - 100)
    assert (home(stage), alarms(stage)) == ("n1", [])
    stage.tick(100)
    assert phases(stage) == {"n1": "failed", "n2": "cancelled"}
    assert home(stage) == "n2"
    assert {"Node n1 is down", "The reboots have stopped at node n1"} <= set(alarms(stage))


def test_a_replica_of_a_volume_is_not_rebuilt_elsewhere():
    stage = Stage(*FAILS_OVER)
    request(stage, "n2")
    power_off(stage)
    assert volume_replication.due(stage.view, stage.now).copies == []


def test_a_task_does_not_start_elsewhere_without_its_data():
    service = "create db image=a:1 volume=data volumes_per_slot=true volumes_move_after=10s"
    stage = Stage("node n1", service, "node n2")
    request(stage, "n1")
    power_off(stage)
    stage.tick(60)
    assert serving(stage, "db") == []
    stage.tick(TIME_LIMIT)
    assert serving(stage, "db") == ["n2"]


def test_the_next_node_waits_for_the_services_of_the_last():
    stage = Stage(*DATABASE)
    request(stage, "n1", "n2")
    power_off(stage)
    stage.do("freeze")
    boot(stage, "n1")
    assert phases(stage) == {"n1": "returning", "n2": "queued"}
    shown, database = repr(redacted(stage.view.node("n1"))), stage._service("db")
    assert database.id not in shown
    assert "db" not in shown


def test_the_quorum_is_checked_at_the_request_and_in_the_turn():
    stage = Stage("node n1 n2 n3")
    make_managers(stage, "n1", "n2", "n3")
    request(stage, "n2")
    stage.do("down n3")
    stage.tick(2)
    assert stage.view.node("n2").reboot.reason.code == Code.REBOOT_ENDS_QUORUM
    with pytest.raises(Conflict, match=r"cannot reboot n2: .* first bring back n3"):
        request(stage, "n2")


def test_locked_managers_and_absent_nodes_are_refused():
    stage = Stage("node n1 n2 n3", "down n3")
    make_managers(stage, "n1")
    cluster = stage.view.cluster
    stage._put(replace(cluster, spec=replace(cluster.spec, autolock=True)))
    for name, cause in {"n1": "autolock", "n3": "not ready"}.items():
        with pytest.raises(Conflict, match=cause):
            request(stage, name)


def test_a_node_leaves_dns_until_its_reboot_is_cancelled():
    def dns_reason():
        address = DnsAddress(id="192.0.2.1")
        return dns_addresses.advanced(address, stage.view.node("n1"), None, None, stage.now).reason

    stage = Stage("node n1 n2")
    request(stage, "n1", "n2")
    assert dns_reason().code == Code.DNS_NODE_REBOOTING
    request(stage, "n1", "n2", cancel=True)
    assert (phases(stage), dns_reason()) == ({"n1": "cancelled", "n2": "cancelled"}, None)


def test_the_only_managers_reboot_warns_about_fencing():
    stage = Stage(*FAILS_OVER)
    make_managers(stage, "n3")
    (risk,) = request(stage, "n3")
    assert "volume data pause if the manager n3 is away" in risk


def test_a_single_replica_moves_to_a_node_that_has_had_its_reboot():
    stage = Stage("node n1", "create app image=a:1", "node n2 n3", "tick 1m")
    stage.do("create ballast image=a:1 replicas=3 constraint=node.hostname==n1")
    stage.tick(60)
    risks = request(stage, "n1", "n2", "n3")
    for _ in range(3):
        boot(stage, power_off(stage))
    assert [task.node_id for task in stage.view.tasks() if task.service_name == "app"] == ["n1", "n2", "n1"]
    assert any("app may pause a second time" in text for text in risks)


def test_a_replica_that_does_not_start_elsewhere_ends_the_reboot_at_its_own_deadline():
    stage = Stage(
        "node n1", "create app image=a:1 update.progress_deadline=1m", "node n2", "tick 1m", "freeze"
    )
    request(stage, "n1")
    stage.tick(50)
    assert phases(stage) == {"n1": "leaving"}
    stage.tick(20)
    assert phases(stage) == {"n1": "failed"}
    assert serving(stage, "app") == ["n1"]


def test_a_replica_whose_dependency_is_down_is_announced_and_not_awaited():
    stage = Stage(
        "node n1", "create db image=a:1", "create app image=a:1 replicas=2 depends=db:healthy", "tick 1m"
    )
    stage.do("remove db", "node n2", "tick 1m")
    assert request(stage, "n1") == ["these services pause for the reboot of n1: app"]
    assert power_off(stage) == "n1"


def test_a_task_that_waits_for_its_rebooting_node_gets_no_advice_for_a_dead_one():
    stage = Stage(*DATABASE)
    request(stage, "n1")
    power_off(stage)
    stage.tick(30)
    (waiting,) = (task.status.reason for task in stage.view.tasks() if not task.node_id)
    assert "rebooting as planned" in waiting.text
    assert "volume update" not in advice(waiting)


def test_a_running_job_is_announced_as_stopped_and_not_as_pausing():
    stage = Stage("node n1", "create dump image=a:1 mode=job restart.condition=none", "tick 1m")
    assert request(stage, "n1") == ["dump is working on n1, and is stopped unless it ends before the reboot"]


def test_a_program_that_holds_up_the_reboot_is_named_until_the_time_limit():
    stage = Stage(*DATABASE)
    request(stage, "n3")
    stage.tick(60)
    node, awaited = stage.view.node("n3"), reason(Code.REBOOT_AWAITS_PROGRAM, detail="apt still runs")
    stage._put(replace(node, reboot=replace(node.reboot, reason=awaited)))
    stage.tick(60)
    assert (phases(stage), stage.view.node("n3").reboot.reason) == ({"n3": "rebooting"}, awaited)
    stage.tick(TIME_LIMIT)
    assert phases(stage) == {"n3": "failed"}
    assert stage.view.node("n3").reboot.reason.text == "after 15 minutes, apt still runs"
