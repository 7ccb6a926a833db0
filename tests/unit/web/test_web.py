"""The cluster state that the web UI receives, and the actions that it offers."""

import asyncio
from contextlib import aclosing
from dataclasses import replace

import pytest

from pyswarm.diagnosis import health
from pyswarm.objects import (
    Config,
    Meta,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Secret,
    Service,
    Task,
    TaskState,
    TaskStatus,
    Volume,
)
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import (
    ConfigSpec,
    ContainerSpec,
    CronSchedule,
    NodeSpec,
    SecretSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.unit.pyswarm.diagnosis.sample_services import assess
from tests.unit.pyswarm.diagnosis.sample_services import service as slot_service
from tests.unit.pyswarm.diagnosis.sample_services import task as slot_task
from tests.unit.timing import DEADLINE
from tests.unit.web.state_stream import following_state
from tests.unit.web_client import web_client_over
from web.routes import state

NODE = Node(
    id="n1",
    spec=NodeSpec(name="atlas"),
    description=NodeDescription(hostname="atlas"),
    status=NodeStatus(state=NodeState.READY),
)
SPEC = TaskSpec(container=ContainerSpec(image="shop/web:1", env=("GREETING=<script>alert(1)</script>",)))
WEB = Service(
    id="s1",
    spec=ServiceSpec(name="web", task=SPEC, mode=ServiceMode(replicas=2)),
    spec_version=3,
    previous_spec=ServiceSpec(name="web"),
    previous_spec_version=2,
)


def _task(slot, state=TaskState.RUNNING, err=""):
    return Task(
        id=f"t{slot}",
        meta=Meta(created_at=1.0),
        service_id="s1",
        service_name="web",
        slot=slot,
        node_id="n1" if not err else "",
        spec=SPEC,
        spec_version=3,
        status=TaskStatus(state=state, err=err, running_since=2.0 if state == TaskState.RUNNING else 0.0),
    )


async def test_the_cluster_is_watched_for_an_invited_user_until_the_invitation_expires(tmp_path, monkeypatch):
    monkeypatch.setattr(state, "SIGN_IN_TIMEOUT", 0.2)
    async with web_client_over(tmp_path, NODE, signed_in=False) as ui:
        app, owner = ui.http.server.app, ui.auth.owner
        watch = app[state.KEY].of(owner)
        assert watch.idle
        state.invite(app, owner)
        assert not watch.idle
        async with asyncio.timeout(DEADLINE), aclosing(watch.messages()) as messages:
            async for message in messages:
                if message.get("snapshot"):
                    break
            await asyncio.sleep(0.3)
            assert not watch.idle, "somebody has come"
        other = replace(owner, name="another")
        state.invite(app, other)
        await asyncio.sleep(0.3)
        assert app[state.KEY].of(other).idle


async def test_a_browser_gets_the_current_state_and_then_changes(tmp_path):
    async with web_client_over(tmp_path, NODE, WEB, _task(1), _task(2)) as ui:
        async with following_state(ui) as wait_for_state:
            known = await wait_for_state(lambda k: ("task", "t2") in k["objects"])
            assert known["last"]["snapshot"]
            assert known["status"]["service/s1"]["progress"]["running"] == 2
            assert "trouble" not in known["status"]["service/s1"]
            task = known["objects"]["task", "t1"]
            assert task["status"]["state"] == "running" and "spec" not in task
            assert "previous_spec" not in known["objects"]["service", "s1"]
            ui.manager.report(
                _task(1),
                with_error(TaskStatus(state=TaskState.FAILED), reason(Code.OOM_KILLED, exit_code=137), 0),
            )
            known = await wait_for_state(lambda k: k["status"]["service/s1"].get("trouble"))
            assert known["objects"]["task", "t1"]["status"]["err"].endswith("OOM killed")
            assert "1 of 2 running" in known["status"]["service/s1"]["trouble"]["lines"][0]
            assert any("memory" in text for text in known["status"]["service/s1"]["trouble"]["todo"])
            await ui("DELETE", "/api/services/s1")
            await wait_for_state(
                lambda k: k["objects"].get(("service", "s1"), {}).get("pending_delete", True)
            )


async def test_a_node_with_default_settings_still_has_a_spec(tmp_path):
    async with (
        web_client_over(tmp_path, replace(NODE, spec=NodeSpec())) as ui,
        following_state(ui) as wait_for_state,
    ):
        known = await wait_for_state(lambda k: ("node", "n1") in k["objects"])
        assert known["objects"]["node", "n1"]["spec"] == {}
        assert (await ui("GET", "/api/objects/node/n1"))["spec"] == {}


async def test_a_browser_that_connects_later_sees_the_same_state(tmp_path):
    async with web_client_over(tmp_path, NODE, WEB, _task(1)) as ui:
        async with following_state(ui) as first, following_state(ui) as second:
            one = await first(lambda k: ("task", "t1") in k["objects"])
            two = await second(lambda k: ("task", "t1") in k["objects"])
            assert one["objects"] == two["objects"]


async def test_usage_is_streamed(tmp_path):
    async with (
        web_client_over(tmp_path, NODE) as ui,
        ui.http.ws_connect("/api/usage", headers={"Origin": ui.origin}) as socket,
    ):
        assert "machine" in await socket.receive_json(timeout=DEADLINE)


async def test_secret_values_are_never_sent(tmp_path):
    secret = Secret(id="x1", spec=SecretSpec(name="key", data=b"hunter2"))
    config = Config(id="c1", spec=ConfigSpec(name="site", data=b"listen 80;"))
    async with web_client_over(tmp_path, secret, config) as ui, following_state(ui) as wait_for_state:
        known = await wait_for_state(
            lambda k: ("secret", "x1") in k["objects"] and ("config", "c1") in k["objects"]
        )
        assert "hunter2" not in str(known) and "listen" not in str(known)
        assert "hunter2" not in str(await ui("GET", "/api/objects/secret/x1"))
        assert (await ui("GET", "/api/objects/config/c1"))["spec"]["data"] == "listen 80;"


@pytest.mark.parametrize(
    ("path", "body", "changed"),
    [
        ("scale", {"replicas": 5}, lambda spec: spec.mode.replicas == 5),
        ("image", {"image": " shop/web:2 "}, lambda spec: spec.task.container.image == "shop/web:2"),
        ("stop", {}, lambda spec: spec.stopped),
        ("restart", {}, lambda spec: spec.task.force_update == 1),
    ],
)
async def test_services_are_changed(tmp_path, path, body, changed):
    async with web_client_over(tmp_path, NODE, WEB) as ui:
        await ui("POST", f"/api/services/s1/{path}", body)
        service = ui.manager.objects(lambda view: view.get(Service, "s1"))
        assert changed(service.spec), service.spec
        await ui("POST", "/api/services/s1/rollback", {})
        service = ui.manager.objects(lambda view: view.get(Service, "s1"))
        assert not changed(service.spec)


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "error"),
    [
        ("POST", "/api/services/s1/scale", {"replicas": -1}, 400, "0 to"),
        ("POST", "/api/services/s1/scale", {"replicas": True}, 400, "whole number"),
        ("POST", "/api/services/s1/scale", {"replicas": "3"}, 400, "whole number"),
        ("POST", "/api/services/s1/scale", [], 400, "JSON object"),
        ("POST", "/api/services/s1/image", {"image": " "}, 400, "specify an image"),
        ("POST", "/api/services/none/restart", {}, 404, "no such service"),
        ("POST", "/api/nodes/n1/availability", {"availability": "asleep"}, 400, "drain"),
        ("POST", "/api/nodes/n1/role", {"role": "king"}, 400, "worker"),
        ("POST", "/api/nodes/n1/labels", {"labels": {"disk": 1}}, 400, "string"),
        ("POST", "/api/volumes/v1/move", {}, 400, "specify the target node"),
        ("POST", "/api/secrets", {"data": "x"}, 400, "name"),
        ("DELETE", "/api/stacks/none", None, 404, "none"),
        ("GET", "/api/objects/king/x", None, 404, "kind"),
        ("GET", "/api/nothing", None, 404, "/api/nothing"),
    ],
)
async def test_invalid_actions_are_refused_with_the_reason(tmp_path, method, path, body, status, error):
    volume = Volume(id="v1", spec=VolumeSpec(name="data"), node_id="n1")
    async with web_client_over(tmp_path, NODE, WEB, volume) as ui:
        before = ui.manager.objects(lambda view: (list(view.services()), list(view.nodes())))
        assert error in (await ui(method, path, body, status=status))["error"]
        assert ui.manager.objects(lambda view: (list(view.services()), list(view.nodes()))) == before


async def test_a_job_without_replicas_is_not_said_to_run(tmp_path):
    mode = ServiceMode(kind="replicated-job", total_completions=0)
    job = replace(WEB, spec=replace(WEB.spec, mode=mode, cron=CronSchedule(schedule="@daily")))
    async with web_client_over(tmp_path, NODE, job) as ui:
        assert "0 replicas" in (await ui("POST", "/api/services/s1/restart", {}, status=400))["error"]


async def test_nodes_are_changed(tmp_path):
    async with web_client_over(tmp_path, NODE) as ui:
        await ui("POST", "/api/nodes/atlas/availability", {"availability": "drain"})
        await ui("POST", "/api/nodes/n1/labels", {"labels": {"disk": "ssd"}})
        node = ui.manager.objects(lambda view: view.get(Node, "n1"))
        assert node.spec == replace(NODE.spec, availability="drain", labels={"disk": "ssd"})


async def test_removing_a_node_warns_of_the_only_copy_of_a_volume(tmp_path):
    volume = Volume(id="v1", spec=VolumeSpec(name="data"), node_id="n1")
    async with web_client_over(tmp_path, NODE, volume) as ui:
        (risk,) = (await ui("DELETE", "/api/nodes/n1?force=1&plan=1"))["risks"]
        assert risk["text"] == "atlas has the only copy of volume data"


async def test_networks_secrets_and_configs_are_created_and_removed(tmp_path):
    async with web_client_over(tmp_path) as ui:
        for kind in ("networks", "secrets", "configs"):
            made = await ui("POST", f"/api/{kind}", {"name": "mine", "data": "x"})
            await ui("POST", f"/api/{kind}", {"name": "mine", "data": "x"}, status=409)
            await ui("DELETE", f"/api/{kind}/{made['id']}")
        assert not ui.manager.objects(lambda view: [*view.secrets(), *view.configs()])


@pytest.mark.parametrize(
    ("tasks", "converging"),
    [
        ([slot_task(1, TaskState.STARTING)], True),
        ([slot_task(1, TaskState.READY, waiting_for="waiting for db (healthy)")], True),
        ([slot_task(1, TaskState.READY, waiting_for="waiting for exit-node (started)")], True),
        ([slot_task(1, TaskState.PREPARING, message="pulling image crash-reporter")], True),
        ([slot_task(1, TaskState.READY, not_before=170.0)], False),
        (
            [
                slot_task(1, TaskState.PREPARING, message="pulling image"),
                slot_task(1, TaskState.REJECTED, TaskState.SHUTDOWN, age=1, err="no such image"),
            ],
            False,
        ),
    ],
)
def test_a_service_is_converging_unless_it_has_failed_regardless_of_names(tasks, converging):
    service = slot_service(ServiceMode(replicas=1))
    found = health.of_service(service, tasks, assess(service, tasks, 160.0), Known())
    assert found.level == ("converging" if converging else "unhealthy")
