"""The web UI's timeline: which events are shown, their text, and the stream."""

from dataclasses import replace
from pathlib import Path

import pytest

from pyswarm.api import EventMessage, ObjectBox
from pyswarm.objects import (
    Cluster,
    Node,
    NodeState,
    NodeStatus,
    Service,
    Task,
    TaskState,
    TaskStatus,
    UpdateStatus,
)
from pyswarm.specs import (
    STACK_LABEL,
    ClusterSpec,
    ContainerSpec,
    NodeSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from tests.unit.timing import DEADLINE
from tests.unit.web_client import web_client_over
from web.views.event_text import EventFormatter

WEB = Service(
    id="s1",
    spec=ServiceSpec(
        name="shop_web", labels={STACK_LABEL: "shop"}, task=TaskSpec(container=ContainerSpec(image="web:1"))
    ),
)
TASK = Task(id="t1", service_id="s1", service_name="shop_web", slot=1, node_id="n1")
NODE = Node(id="n1", spec=NodeSpec(), status=NodeStatus(state=NodeState.READY))


def event(action: str, obj: object) -> EventMessage:
    kind = type(obj).__name__.lower()
    return EventMessage(
        action=action, time=1.5, kind=kind, id=obj.id, name="x", object=ObjectBox(**{kind: obj})
    )


def image(service: Service, name: str) -> Service:
    task = replace(service.spec.task, container=replace(service.spec.task.container, image=name))
    return replace(service, spec=replace(service.spec, task=task))


def states(*found: TaskStatus) -> list[Task]:
    return [replace(TASK, status=status) for status in found]


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        (
            [WEB, image(WEB, "web:2"), replace(WEB, spec=replace(WEB.spec, mode=ServiceMode(replicas=3)))],
            ["was created: web:1", "image web:1 → web:2", "image web:2 → web:1, replicas 1 → 3"],
        ),
        (
            [WEB, WEB, replace(WEB, update_status=UpdateStatus(state="paused", message="task failed"))],
            ["was created: web:1", None, "update paused: task failed"],
        ),
        (
            states(
                TaskStatus(state=TaskState.PREPARING),
                TaskStatus(state=TaskState.PREPARING, message="pulling"),
                TaskStatus(state=TaskState.RUNNING),
                TaskStatus(state=TaskState.RUNNING, health="unhealthy"),
                TaskStatus(state=TaskState.FAILED, exit_code=3),
            ),
            ["is being prepared", None, "is running", "is unhealthy", "failed: exit code 3"],
        ),
        (
            [
                NODE,
                replace(NODE, status=NodeStatus(state=NodeState.DOWN, message="no heartbeat")),
                replace(NODE, spec=NodeSpec(availability="drain")),
            ],
            ["joined", "is down: no heartbeat", "is ready"],
        ),
    ],
)
def test_changes_are_described_in_text(objects: list, expected: list[str | None]) -> None:
    formatter = EventFormatter()
    events = [event("update" if number else "create", obj) for number, obj in enumerate(objects)]
    assert [entry and entry["said"] for entry in map(formatter.format, events)] == expected


async def test_past_events_come_first_and_then_live_ones(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, NODE) as ui:
        await ui("POST", "/api/compose/deploy", {"stack": "shop", "files": {"c": FILE}, "resolve": False})
        async with ui.http.ws_connect("/api/events", headers={"Origin": ui.origin}) as socket:
            found = (await socket.receive_json(timeout=DEADLINE))["events"]
            assert ["shop_a", "was created: x:1", ["shop"]] in [
                [e["name"], e["said"], e["about"]] for e in found
            ]
            more = FILE.replace("x:1", "x:2")
            await ui("POST", "/api/compose/deploy", {"stack": "shop", "files": {"c": more}, "resolve": False})
            found = (await socket.receive_json(timeout=DEADLINE))["events"]
            assert "image x:1 → x:2" in found[0]["said"]


FILE = "services: {a: {image: 'x:1'}}"


def test_a_new_user_and_changed_settings_are_named() -> None:
    formatter, cluster = EventFormatter(), Cluster(id="c")
    assert formatter.format(replace(event("create", cluster), kind="user"))["said"] == "was created"
    formatter.format(event("create", cluster))
    changed = replace(cluster, spec=ClusterSpec(task_history_limit=1))
    assert formatter.format(event("update", changed))["said"] == "settings changed: task history limit"


def test_a_change_of_several_settings_names_them_all() -> None:
    formatter, changed = EventFormatter(), image(WEB, "web:2")
    container = replace(changed.spec.task.container, env=("A=secret",), user="ann")
    spec = replace(changed.spec, task=replace(changed.spec.task, container=container))
    formatter.format(event("create", WEB))
    said = formatter.format(event("update", replace(changed, spec=spec)))["said"]
    assert said == "image web:1 → web:2, environment, user changed"
