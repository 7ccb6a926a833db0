"""The messages that a channel gets over time, with the real reconcilers and the real grace periods."""

import asyncio
from dataclasses import replace

import pytest

from manager.dispatcher.records import mark_left
from pyswarm.diagnosis import explanations, stacks
from pyswarm.objects import Channel, DiskShortage, Finding, ImageWatch
from pyswarm.rules.nodes import disks
from tests.unit.manager.notifications.watched_stage import DOWN, NO_TASK, Watched
from tests.unit.pyswarm.diagnosis.staged_diagnosis import snapshot


def test_an_outage_gets_one_message_whatever_its_causes_and_is_resolved_only_when_it_ends():
    stage = Watched("create web image=a")
    stage.hangs = True
    assert stage.after("fail web.1") == [DOWN]
    assert stage.after("availability n1 drain") == stage.after("availability n1 active") == []
    stage.hangs = False
    assert stage.after() == [f"Resolved: {DOWN}"]


def test_a_slow_start_is_reported_and_shown_only_after_its_deadline():
    stage = Watched()
    assert stage.after("create web image=hang", seconds=590) == []
    assert stage.after() == [DOWN]
    assert stacks.summarize_service(stage.web, snapshot(stage)).state == "not ready"


@pytest.mark.parametrize("command", ["availability n1 drain", "update web image=b", "scale web 0"])
def test_planned_work_with_a_slow_start_raises_no_alarm(command):
    stage = Watched("create web image=a", "node n2")
    stage.hangs = True
    assert stage.after(command, seconds=300) == []
    stage.hangs = False
    assert stage.after() == []


@pytest.mark.parametrize("command", ["remove web", "scale web 0"])
def test_giving_up_on_a_service_does_not_resolve_its_outage(command):
    stage = Watched("create web image=a")
    assert stage.after("availability n1 drain") == [NO_TASK]
    assert stage.after(command) == [f"Closed: {NO_TASK}"]


def test_a_node_that_has_left_is_reported_only_if_nobody_removes_it():
    stage = Watched()
    asyncio.run(stage.submit(lambda tx: mark_left(tx, "n1")))
    assert stage.after(seconds=300) == []
    assert stage.after(seconds=360) == ["Node n1 is down"]


def test_removing_a_service_does_not_resolve_its_registrys_outage():
    stage = Watched("create web image=a")
    stage._put(ImageWatch(id=stage.web.id, trouble="the registry is down"))
    (title,) = stage.after()
    assert stage.after("remove web") == [f"Closed: {title}"]


def test_a_warning_does_not_hide_a_later_outage():
    stage = Watched("create web image=a replicas=2")
    stage.hangs = True
    assert stage.after("fail web.1", seconds=660) == ["Service web is degraded"]
    assert stage.after("fail web.2") == [DOWN]


def test_the_outage_of_a_degraded_service_has_its_own_grace_period():
    stage = Watched("create web image=a replicas=2")
    stage.hangs = True
    assert stage.after("fail web.1", seconds=120) == []
    assert stage.after("fail web.2", seconds=20) == []
    assert stage.after(seconds=20) == [DOWN]


def test_a_server_that_exits_with_0_is_reported_and_shown():
    stage = Watched("create web image=a restart.condition=on-failure host_port=8080")
    assert stage.after("complete web.1") == ["Service web has exited"]
    assert "nothing answers" in stacks.summarize_service(stage.web, snapshot(stage)).problem.cause
    assert "nothing answers" in explanations.everything(snapshot(stage))[0].said[0]


def test_an_unknown_check_of_a_node_is_reported():
    stage = Watched()
    node = stage.view.node("n1")
    findings = (Finding(check="fan", text="the fan stands still"),)
    stage._put(replace(node, description=replace(node.description, findings=findings)))
    assert stage.after(seconds=660) == ["Node n1: the fan stands still"]


def test_each_data_disk_is_reported_when_it_is_nearly_full_and_when_it_is_full():
    def after(*shortages):
        node = stage.view.node("n1")
        findings = tuple(map(disks.finding_of, shortages))
        stage._put(replace(node, description=replace(node.description, findings=findings)))
        return [title.replace("Node n1: the disk at ", "") for title in stage.after()]

    stage = Watched()
    stage._put(replace(stage.view.get(Channel, "ops"), topics=("disk",)))
    a, b = (DiskShortage(mount_point=point, services=("web",)) for point in ("/a", "/b"))
    assert after(a) == ["/a is nearly full"]
    assert after(replace(a, is_full=True), b) == ["/a is full", "/b is nearly full"]
    assert after(b) == ["Resolved: /a is full"]
    assert [len(list(disks.of_service(name, stage.view.nodes()))) for name in ("web", "db")] == [1, 0]
