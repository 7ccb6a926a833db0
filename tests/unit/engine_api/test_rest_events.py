"""Events in Docker's format."""

import asyncio
import json
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from engine_api.events.object_cache import ObjectCache
from engine_api.events.to_json import Watched, checked, messages, passes, watched
from pyswarm.api import EventMessage, ObjectBox
from pyswarm.errors import Invalid
from pyswarm.objects import Network, Node, NodeState, Object, Service, Task, TaskState, TaskStatus, kind_of
from pyswarm.specs import ServiceMode
from tests.unit.docker_engine import world
from tests.unit.rest_client import rest_over

WORLD = world(0.0)
WEB = next(each for each in WORLD if isinstance(each, Service) and each.spec.name == "web")
TASK = next(each for each in WORLD if isinstance(each, Task))


def docker_events(obj: Object, before: Watched | None, action: str = "update") -> list[dict[str, Any]]:
    event = EventMessage(action=action, time=12.5, kind=kind_of(obj), id=obj.id, name="x")  # pyright: ignore[reportArgumentType]
    return messages(event, obj, before)


def at(state: TaskState, **more: Any) -> Task:
    return replace(TASK, status=TaskStatus(state=state, container_id=TASK.id, **more))


def test_an_update_says_what_has_changed() -> None:
    scaled = replace(WEB, spec=replace(WEB.spec, mode=ServiceMode(replicas=5)))
    (message,) = docker_events(scaled, watched(WEB))
    assert (message["Type"], message["Action"], message["scope"]) == ("service", "update", "swarm")
    assert message["Actor"]["Attributes"] == {"name": "x", "replicas.old": "3", "replicas.new": "5"}
    assert (message["time"], message["timeNano"]) == (12, 12_500_000_000)


def test_a_node_causes_an_event_only_when_it_changes() -> None:
    node = next(each for each in WORLD if isinstance(each, Node))
    assert docker_events(node, watched(node)) == []
    down = replace(node, status=replace(node.status, state=NodeState.DOWN))
    (message,) = docker_events(down, watched(node))
    assert message["Actor"]["Attributes"]["state.new"] == "down"


def test_task_states_become_container_events() -> None:
    new = replace(TASK, status=TaskStatus())
    created, running = at(TaskState.STARTING), at(TaskState.RUNNING, started_at=1.0)
    ended = at(TaskState.FAILED, started_at=1.0, exit_code=3)
    steps = [(new, created), (created, running), (running, running), (running, ended)]
    actions = [
        [
            message["Action"]
            for message in docker_events(now, watched(before))
            if message["Type"] == "container"
        ]
        for before, now in steps
    ]
    assert actions == [["create"], ["start"], [], ["die"]]
    died = docker_events(ended, watched(running))[-1]
    assert died["Actor"]["Attributes"]["exitCode"] == "3"
    assert (died["status"], died["id"], died["from"]) == ("die", TASK.id, "nginx:alpine")
    late = [each["Action"] for each in docker_events(ended, watched(new)) if each["Type"] == "container"]
    assert late == ["create", "start", "die"]
    assert [message["Action"] for message in docker_events(ended, watched(ended), "remove")] == ["destroy"]


def test_kill_is_sent_when_a_container_is_told_to_stop_and_only_then() -> None:
    running = at(TaskState.RUNNING, started_at=1.0)
    container = replace(running.spec.container, stop_signal="SIGQUIT")
    stopping = replace(
        running, desired_state=TaskState.SHUTDOWN, spec=replace(running.spec, container=container)
    )
    stopped = replace(stopping, status=replace(running.status, state=TaskState.SHUTDOWN, exit_code=0))
    (kill,) = docker_events(stopping, watched(running))
    assert (kill["Action"], kill["Actor"]["Attributes"]["signal"]) == ("kill", "3")
    assert (
        docker_events(stopping, watched(stopping))
        == docker_events(replace(stopping, evicted=True), watched(running))
        == []
    )
    actions = [
        each["Action"] for each in docker_events(stopped, watched(stopping)) if each["Type"] == "container"
    ]
    assert actions == ["die", "stop"]


@pytest.mark.parametrize(("node", "seen"), [("", True), (TASK.node_id, True), ("another", False)])
def test_an_agent_gets_only_the_container_events_of_its_node(node: str, seen: bool) -> None:
    task = at(TaskState.RUNNING, started_at=1.0)
    event = EventMessage(action="create", time=12.5, kind="task", id=task.id, object=ObjectBox(task=task))
    assert bool(ObjectCache(node).messages(event)) == seen


def test_a_container_removed_with_its_service_gets_die_before_destroy() -> None:
    running = at(TaskState.RUNNING, started_at=1.0)
    found = [
        each for each in docker_events(running, watched(running), "remove") if each["Type"] == "container"
    ]
    assert [each["Action"] for each in found] == ["kill", "die", "destroy"]


def test_filters() -> None:
    message = docker_events(at(TaskState.RUNNING, started_at=1.0), watched(at(TaskState.STARTING)))[-1]
    yes = [("type", "container"), ("event", "start"), ("image", "nginx"), ("container", TASK.id[:5])]
    assert passes(message, checked([*yes, ("label", "com.docker.swarm.service.name=web"), ("event", "die")]))
    for wrong in (("type", "node"), ("event", "die"), ("image", "redis"), ("service", "web"), ("label", "a")):
        assert not passes(message, checked([wrong])), wrong
    with pytest.raises(Invalid, match="invalid filter 'color'"):
        checked([("color", "red")])


async def test_events_are_streamed_live_and_end_at_until(tmp_path: Path) -> None:
    body = {"Name": "new", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}
    async with rest_over(tmp_path, *WORLD) as rest, asyncio.timeout(60):
        async with rest.http.get("/events", params={"filters": '{"type":["service"]}'}) as response:
            await rest("POST", "/services/create", body)
            message = json.loads(await response.content.readline())
            assert (message["Action"], message["Actor"]["Attributes"]["name"]) == ("create", "new")
        async with rest.http.get("/events", params={"since": "1", "until": "2"}) as response:
            assert await response.read() == b""
        async with rest.http.get("/events", params={"since": "1", "until": "99999999999"}) as response:
            assert json.loads(await response.content.readline())["Actor"]["Attributes"]["name"] == "new"


def test_network_and_volume_events_follow_a_containers_start_and_exit() -> None:
    network = next(each for each in WORLD if isinstance(each, Network))
    created, running = at(TaskState.STARTING), at(TaskState.RUNNING, started_at=1.0)
    ended = at(TaskState.FAILED, started_at=1.0, exit_code=3)

    def seen(now: Task, before: Task) -> list[tuple[str, str, str]]:
        event = EventMessage(action="update", time=12.5, kind="task", id=now.id, name="x")
        found = messages(event, now, watched(before), networks={network.id: network})
        return [(each["Type"], each["Action"], each["Actor"]["ID"]) for each in found]

    assert seen(running, created) == [
        ("volume", "mount", "data"),
        ("network", "connect", network.id),
        ("container", "start", TASK.id),
    ]
    assert seen(ended, running) == [
        ("network", "disconnect", network.id),
        ("volume", "unmount", "data"),
        ("container", "die", TASK.id),
    ]


async def test_client_actions_appear_in_past_events(tmp_path: Path) -> None:
    async with rest_over(tmp_path, *WORLD) as rest, asyncio.timeout(60):
        rest.manager.played.answers["image.inspect"] = {"Id": "sha256:" + "ab" * 32}
        rest.manager.played.answers["image.tag"] = {}
        await rest("POST", "/images/web/tag?repo=shop&tag=2", status=201)
        query = {"since": "1", "until": str(int(time.time()) + 1)}
        async with rest.http.get("/events", params=query) as response:
            (message,) = map(json.loads, (await response.read()).splitlines())
        assert (message["Type"], message["Action"]) == ("image", "tag")
        assert message["Actor"] == {"ID": "sha256:" + "ab" * 32, "Attributes": {"name": "shop:2"}}
