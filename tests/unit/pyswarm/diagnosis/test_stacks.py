"""The summary of a stack: its state, its addresses and its problems."""

from dataclasses import replace

import pytest

from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.diagnosis.stacks import summarize
from pyswarm.objects import NodeState, NodeStatus, TaskState, UpdateStatus, Volume, VolumeBackups, VolumeOwner
from pyswarm.rules.domains.addresses import Entrance
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes.volume_owners import inherited_volume
from pyswarm.specs import STACK_LABEL, BackupSpec, EndpointSpec, PortConfig, ServiceMode, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit.pyswarm.diagnosis.sample_services import FAILED, NODES, RUNNING, service, task

LABELS = {STACK_LABEL: "shop"}
NODE = replace(NODES["n1"], status=NodeStatus(state=NodeState.READY, addr="10.0.0.1"))
UP = task(1, RUNNING, node="n1", running_since=100.0)
EXITED = reason(Code.EXITED, exit_code=3)
CRASHED = task(1, FAILED, TaskState.SHUTDOWN, age=9, node="n1", err=EXITED.text, reason=EXITED, exit_code=3)


def member(name="web", id="s", **spec):
    base = service(ServiceMode(replicas=1))
    return replace(base, id=id, spec=replace(base.spec, name=f"shop_{name}", labels=LABELS, **spec))


def summary(tasks, *services, now=110.0, host="", **more):
    known = Known({"n1": NODE}, {each.id: each for each in services or [member()]})
    return summarize("shop", Snapshot(known=known, tasks=tasks, now=now, **more), Entrance(host, "n1"))


@pytest.mark.parametrize(
    ("tasks", "now", "expected"),
    [
        ([UP], 110, ("healthy", "healthy", 1)),
        ([task(1, TaskState.PREPARING, node="n1")], 110, ("converging", "starting", 0)),
        ([task(1, TaskState.READY, not_before=120.0, backoff=1), CRASHED], 110, ("unhealthy", "down", 0)),
        ([replace(UP, backoff=1), CRASHED], 110, ("healthy", "healthy", 1)),
        ([replace(UP, backoff=3), CRASHED], 110, ("warning", "restarting", 1)),
        ([replace(UP, backoff=3), CRASHED], 200, ("healthy", "healthy", 1)),
    ],
)
def test_state(tasks, now, expected):
    stack = summary(tasks, now=now)
    assert (stack.level, stack.state, stack.running) == expected
    causes = [problem.cause.endswith("exited with code 3") for problem in stack.problems]
    assert causes == [True] * (stack.level in ("warning", "unhealthy"))


@pytest.mark.parametrize(
    ("deadline", "limit"), [(600.0, "up to 10 minutes"), (0.0, "as long as it needs"), (None, "`retries`")]
)
def test_a_failing_health_check_is_shown_while_the_task_still_starts(deadline, limit):
    check = reason(Code.UNHEALTHY, output="refused")
    starting = task(
        1,
        TaskState.STARTING,
        node="n1",
        started_at=100.0,
        health="starting",
        message=check.text,
        failed_check=check,
    )
    starting = replace(starting, first_start_deadline=deadline)
    assert summary([starting], now=160).state == "starting"
    stack = summary([starting], now=190)
    assert (stack.level, stack.state) == ("warning", "not ready")
    assert stack.problems[0].cause == "is still starting, and has not passed its health check: refused"
    assert limit in stack.problems[0].remedy and "Correct" not in stack.problems[0].remedy


def test_a_failed_update_is_no_outage_while_old_tasks_serve():
    web = member()
    template = replace(web.spec.task, container=replace(web.spec.task.container, image="b"))
    web = replace(member(task=template), spec_version=2, update_status=UpdateStatus(state="paused"))
    stack = summary([UP, replace(CRASHED, spec=template, spec_version=2)], web)
    assert (stack.level, stack.state, stack.running, stack.desired) == ("warning", "update failed", 1, 1)


def web_with_image(image):
    template = member().spec.task
    template = replace(template, container=replace(template.container, image=image))
    return replace(member(task=template), spec_version=3, update_status=UpdateStatus(state="updating"))


@pytest.mark.parametrize(
    ("first", "crashed_image", "state"),
    [
        (task(1, RUNNING, age=20, node="n1", running_since=80.0), "broken", "updating"),
        (task(1, TaskState.SHUTDOWN, TaskState.SHUTDOWN, age=20, timestamp=105.0), "broken", "updating"),
        (task(1, TaskState.SHUTDOWN, TaskState.SHUTDOWN, age=20, timestamp=90.0), "broken", "down"),
        (task(1, RUNNING, age=20, node="n1", running_since=80.0), "next", "update failed"),
    ],
    ids=["serves on", "served until this release", "stopped for the broken one", "this release crashed"],
)
def test_a_release_is_not_blamed_for_a_crash_that_the_first_version_outlived(first, crashed_image, state):
    web = web_with_image("next")
    crashed = replace(CRASHED, spec=web_with_image(crashed_image).spec.task, spec_version=2)
    crashed = replace(crashed, status=replace(crashed.status, timestamp=95.0))
    starting = replace(task(1, TaskState.STARTING, node="n1"), spec=web.spec.task, spec_version=3)
    assert summary([starting, crashed, first], web).state == state


def test_a_failing_backup_needs_attention_but_is_no_outage():
    spec = VolumeSpec(name="shop_data", labels=LABELS, backup=BackupSpec(to="s3:b", secret="k"))
    volume = Volume(id="v", spec=spec, node_id="n1", backups=VolumeBackups(trouble="access denied"))
    stack = summary([UP], volumes=[volume])
    assert (stack.level, stack.state) == ("warning", "needs attention")
    assert "access denied" in stack.problems[0].cause


def test_a_service_that_waits_comes_after_the_cause():
    waiting = replace(task(1, TaskState.READY, waiting_for="waiting for web (healthy)"), service_id="a")
    retry = task(1, TaskState.READY, not_before=120.0, backoff=1)
    stack = summary([waiting, retry, CRASHED], member("api", "a"), member())
    assert stack.problems[0].about == "shop_web"


@pytest.mark.parametrize(
    ("published", "target", "more", "url"),
    [
        (8080, 80, {}, "http://10.0.0.1:8080"),
        (80, 1234, {}, "http://10.0.0.1"),
        (4443, 443, {}, "https://10.0.0.1:4443"),
        (8080, 5432, {}, "10.0.0.1:8080"),
        (5433, 5433, {}, "10.0.0.1:5433"),
        (7000, 7000, {"app_protocol": "http"}, "http://10.0.0.1:7000"),
        (80, 80, {"protocol": "udp"}, "10.0.0.1:80/udp"),
    ],
)
def test_only_a_known_web_port_gets_a_scheme(published, target, more, url):
    port = PortConfig(published_port=published, target_port=target, **more)
    (address,) = summary([UP], member(endpoint=EndpointSpec(ports=(port,)))).addresses
    assert (address.url, address.link) == (url, "://" in url)


@pytest.mark.parametrize(("host", "shown"), [("vps.example", "vps.example"), ("127.0.0.1", "10.0.0.1")])
def test_a_port_is_shown_at_the_host_that_the_user_reached(host, shown):
    web = member(endpoint=EndpointSpec(ports=(PortConfig(published_port=8080, target_port=80),)))
    assert summary([UP], web, host=host).addresses[0].url == f"http://{shown}:8080"


def test_a_stack_does_not_offer_the_address_of_a_service_without_replicas():
    web = member(endpoint=EndpointSpec(ports=(PortConfig(published_port=8080, target_port=80),)))
    stack = summary([], replace(web, spec=replace(web.spec, mode=ServiceMode(replicas=0))))
    assert (stack.state, stack.addresses) == ("scaled to 0", ())


@pytest.mark.parametrize(("replica", "shown"), [("2", "shop_web.2:/data"), ("1", "shop_web:/data")])
def test_an_anonymous_volume_is_shown_by_its_service_and_path(replica, shown):
    record = inherited_volume(
        "0eb2" * 16, "shop", VolumeOwner(service="shop_web", replica=replica, path="/data")
    )
    (volume,) = summary([UP], volumes=[replace(record, node_id="n1")]).volumes
    assert (volume.name, volume.display_name) == (record.spec.name, shown)


@pytest.mark.parametrize(("host_ip", "note"), [("::1", "only on the node"), ("fd00::1", "")])
def test_a_port_on_one_ipv6_address_is_shown_with_that_address(host_ip, note):
    port = PortConfig(target_port=80, published_port=8080, host_ip=host_ip)
    (address,) = summary([UP], member(endpoint=EndpointSpec(ports=(port,)))).addresses
    assert (address.url, address.note) == (f"http://[{host_ip}]:8080", note)
