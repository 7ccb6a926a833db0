"""Which ports a new task has to open, and what a machine's failure means for its update."""

from dataclasses import replace

import pytest

from pyswarm.objects import DiskShortage, TaskState
from pyswarm.rules.nodes.disks import finding_of
from pyswarm.rules.tasks.readiness import missing_ports
from pyswarm.specs import EndpointSpec, PortConfig, with_container
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.unit.manager.tasks.serving_stage import ServingStage


def listening(*ports_by_slot, options="", after=10.0):
    stage = ServingStage()
    stage.do(f"create api image=a:1 replicas={len(ports_by_slot)} {options}")
    for slot, ports in enumerate(ports_by_slot, 1):
        stage.change_task(f"api.{slot}", listening_ports=ports, listening_since=stage.now + after)
    stage.do("tick 10m")
    return stage


def published(*ports):
    return EndpointSpec(ports=tuple(PortConfig(target_port=port) for port in ports))


@pytest.mark.parametrize("command", ["update api image=hang", "force api", "fail api.1", "scale api 2"])
def test_a_new_task_awaits_the_ports_of_the_one_before(command):
    stage = listening((3000, 9100))
    stage.do(command)
    assert stage.tasks("api")[-1].awaited_ports == (3000, 9100)


@pytest.mark.parametrize(("order", "ports"), [("stop-first", (3000,)), ("start-first", (3000, 9100))])
def test_visitors_do_not_wait_for_a_side_port(order, ports):
    stage = listening((3000, 9100), options=f"update.order={order}")
    stage.change_spec("api", endpoint=published(3000))
    stage.do("update api image=hang")
    assert stage.tasks("api")[-1].awaited_ports == ports


def test_a_rollback_awaits_the_ports_of_its_own_version():
    stage = listening((3000,))
    stage.do("update api image=a:2")
    stage.change_task("api.1", listening_ports=(3000, 9100))
    stage.do("tick 1m")
    stage.do("rollback api")
    assert stage.tasks("api")[-1].awaited_ports == (3000,)


def test_a_task_that_leaves_a_drained_node_passes_its_ports_on():
    stage = listening((3000,))
    stage.do("node n2")
    stage.do("availability n1 drain")
    assert [(task.node_id, task.awaited_ports) for task in stage.tasks("api")] == [
        ("n1", None),
        ("n2", (3000,)),
    ]


@pytest.mark.parametrize(
    ("ports_by_slot", "awaited"),
    [
        ([(80, 41234)], (80,)),
        ([(80, 41234), (80, 52345)], (80,)),
        ([(41234,), (41234,)], (41234,)),
        ([(50051,)], (50051,)),
        ([()], ()),
        ([None], None),
    ],
)
def test_a_random_port_is_not_awaited(ports_by_slot, awaited):
    stage = listening(*ports_by_slot)
    stage.do("update api image=hang")
    assert stage._task("api.1").awaited_ports == awaited


@pytest.mark.parametrize(
    ("awaited", "declared", "opened", "missing"),
    [
        ((80, 9100), (80,), {9100}, {80}),
        ((80,), (80, 5678), {80}, set()),
        ((80,), (8080,), {8080}, set()),
        ((80,), (8080,), {22}, {80}),
        ((80, 3000), (80, 9100), {9100}, {80}),
    ],
)
def test_a_release_may_move_to_a_port_that_it_publishes(awaited, declared, opened, missing):
    task = replace(listening(None).tasks("api")[0], awaited_ports=awaited, endpoint=published(*declared))
    assert missing_ports(task, opened) == missing


def test_a_worker_that_becomes_a_server_awaits_its_published_port():
    stage = listening(())
    stage.change_spec("api", endpoint=published(8080))
    stage.do("tick 1s")
    assert stage._task("api.1").awaited_ports == (8080,)


def test_only_one_replica_waits_for_a_port_that_the_release_has_given_up():
    stage = listening((80, 9100), (80, 9100), options="update.delay=10s")
    stage.do("update api image=a:2")
    stage.change_task("api.1", listening_ports=(80,), missed_ports=(9100,))
    assert (
        stage.verdict("api").progress.warnings[0].startswith("api.1 did not listen on port 9100 within 60 s")
    )
    stage.do("tick 11s")
    assert stage._task("api.2").awaited_ports == (80,)


@pytest.mark.parametrize(
    ("after", "options", "patience"), [(10, "", 60), (100, "", 200), (100, "update.progress_deadline=2m", 60)]
)
def test_the_wait_follows_the_last_start_and_ends_before_the_deadline(after, options, patience):
    stage = listening((80,), after=after, options=options)
    stage.do("update api image=hang")
    assert stage._task("api.1").patience == patience


def test_the_ports_of_a_sidecar_are_not_awaited():
    stage = listening((8080,))
    stage.do("create sidecar image=b")
    template = stage._service("sidecar").spec.task
    container = replace(template.container, network_mode="service:api")
    stage.change_spec("sidecar", task=replace(template, container=container))
    stage.do("update api image=hang")
    assert stage._task("api.1").awaited_ports is None


def test_a_service_that_does_not_listen_on_its_published_port_gets_a_warning():
    stage = listening((8080,), options="host_port=8000")
    verdict = stage.verdict("api")
    assert (verdict.level, verdict.state) == ("warning", "not listening")
    assert verdict.problem.cause == "api.1 does not listen on its published port 80, but on port 8080."


@pytest.mark.parametrize(
    ("gap", "quiet", "state"),
    [(4, 50, "out of memory"), (4, 70, "healthy"), (600, 900, "out of memory"), (3000, 1, "healthy")],
)
def test_repeated_memory_kills_count_until_they_stop(gap, quiet, state):
    stage = listening((80,))
    last = stage.now - quiet
    stage.change_task("api.1", memory_kills=7, memory_killed_at=(last - 2 * gap, last - gap, last))
    verdict = stage.verdict("api")
    assert verdict.state == state
    assert "killed 7 processes in api.1 that ran out of memory" in " ".join(verdict.answer.said)


@pytest.mark.parametrize("options", ["", "update.order=start-first", "update.failure_action=rollback"])
@pytest.mark.parametrize("image", ["a:2", "hang"])
def test_a_power_cut_is_no_evidence_against_a_release(options, image):
    stage = listening(None, None, None, None, options=options)
    stage.do(f"update api image={image}")
    stage._has_leader = False
    stage.do("tick 1h")
    stage.new_leader()
    started = [t for t in stage.tasks("api") if t.status.state in (TaskState.STARTING, TaskState.RUNNING)]
    lost = reason(Code.CONTAINER_LOST)
    stage._put(
        *(
            replace(t, status=with_error(replace(t.status, state=TaskState.FAILED), lost, stage.now))
            for t in started
        )
    )
    stage.do("tick 1m")
    assert stage.update_state("api") == ("updating" if image == "hang" else "completed")


@pytest.mark.parametrize(
    ("command", "state"), [("tick 1s", "out of space"), ("update api image=crash", "down")]
)
def test_a_full_data_disk_is_part_of_its_writers_verdict(command, state):
    stage = listening((80,))
    shortage = DiskShortage(mount_point="/data", free=0, total=1 << 30, is_full=True, services=("api",))
    findings = (finding_of(shortage),)
    stage._node("n1", lambda node: replace(node, description=replace(node.description, findings=findings)))
    stage.do(command)
    verdict = stage.verdict("api")
    assert verdict.state == state
    assert "On n1, the disk at /data is full" in verdict.problem.cause + verdict.problem.remedy


@pytest.mark.parametrize(
    ("options", "patience"),
    [
        ("defaults=compose host_port=8000", 60),
        ("defaults=compose host_port=8000 update.progress_deadline=1m", 10),
        ("defaults=compose", 0),
        ("host_port=8000", 0),
    ],
)
def test_a_stacks_first_task_gets_time_for_its_published_port(options, patience):
    assert listening(None, options=options).tasks("api")[0].patience == patience


def test_a_first_task_that_has_missed_its_published_port_gets_a_warning():
    stage = ServingStage()
    stage.do("create api image=a:1 defaults=compose host_port=8000")
    stage.change_task("api.1", missed_ports=(80,))
    [warning] = stage.verdict("api").progress.warnings
    assert warning.startswith("api.1 does not listen on its published port 80.")


def leading_to(port):
    return EndpointSpec(ports=(PortConfig(published_port=9330, target_port=port),))


def first_start(port, **status):
    stage = ServingStage()
    stage.do("create api image=a:1 defaults=compose")
    stage.change_spec("api", endpoint=leading_to(port))
    stage.do("tick 1m")
    stage.change_task("api.1", **status)
    task = stage._task("api.1")
    stage._put(replace(task, awaited_ports=None))
    return stage


@pytest.mark.parametrize(
    ("ports", "verdict"),
    [((80,), "failed"), ((), "stable"), ((9229, 41234), "stable"), ((80, 8000), "stable")],
)
def test_a_first_task_that_serves_only_on_another_port_fails_its_deploy(ports, verdict):
    stage = first_start(8000, missed_ports=(8000,), listening_ports=ports)
    assert stage.verdict("api").progress.verdict == verdict


def test_a_corrected_port_ends_the_complaints_about_the_same_task():
    stage = first_start(8000, missed_ports=(8000,), listening_ports=(80,))
    task = stage._task("api.1")
    stage.change_spec("api", endpoint=leading_to(80))
    stage.do("tick 2m")
    verdict = stage.verdict("api")
    assert (stage._task("api.1").id, verdict.state, verdict.progress.warnings) == (task.id, "healthy", ())


def test_a_port_that_was_closed_without_a_new_task_is_reported():
    stage = first_start(80, listening_ports=(80,))
    stage.change_spec("api", endpoint=leading_to(8000))
    stage.do("tick 2m")
    assert stage.verdict("api").state == "not listening"


def released_with_port(port, old_ports):
    stage = first_start(80, listening_ports=old_ports)
    service = stage._service("api")
    spec = with_container(replace(service.spec, endpoint=leading_to(port)), image="a:2")
    stage._put(replace(service, spec=spec, previous_spec=service.spec, spec_version=service.spec_version + 1))
    stage.do("tick 1m")
    return stage


@pytest.mark.parametrize(("old_ports", "awaited"), [((80,), (8000,)), ((3000,), (3000,))])
def test_a_release_owes_the_new_target_of_a_published_port_that_worked(old_ports, awaited):
    assert released_with_port(8000, old_ports)._task("api.1").awaited_ports == awaited


@pytest.mark.parametrize(
    ("status", "verdict"),
    [
        ({"listening_ports": (80,), "health": "healthy"}, "failed"),
        ({"listening_ports": (80,), "missed_ports": (8000,)}, "failed"),
        ({"listening_ports": (9100,), "missed_ports": (8000,)}, "stable"),
        ({"listening_ports": (80, 8000), "health": "healthy"}, "stable"),
    ],
    ids=["healthy", "with data", "still migrating", "moved"],
)
def test_a_release_that_stays_on_the_former_target_fails_its_deploy(status, verdict):
    stage = released_with_port(8000, (80,))
    stage.change_task("api.1", **status)
    assert stage.verdict("api").progress.verdict == verdict
