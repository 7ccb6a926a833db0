"""Container states, and the filters of `ps`."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from engine_api.containers.view import exit_code
from pyswarm.docker import container_filters
from pyswarm.docker.container_state import described, state
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import NetworkAttachment, Task, TaskState, TaskStatus
from pyswarm.specs import ContainerSpec, EndpointSpec, Mount, PortConfig, TaskSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

DIGEST = "sha256:" + "0" * 64
SPEC = ContainerSpec(
    image=f"reg:5000/web:1@{DIGEST}",
    labels={"a": "1"},
    mounts=(Mount(type="volume", source="data", target="/d"),),
)
TASK = Task(
    id="t1",
    service_name="shop_web",
    slot=1,
    spec=TaskSpec(container=SPEC),
    service_labels={"b": "2"},
    networks=(NetworkAttachment(network_id="net1"),),
    endpoint=EndpointSpec(ports=(PortConfig(target_port=443, published_port=8443),)),
    status=TaskStatus(
        state=TaskState.FAILED,
        exit_code=3,
        started_at=1.0,
        ports=(PortConfig(target_port=80, published_port=8080, publish_mode="host"),),
    ),
)


@pytest.mark.parametrize(
    ("filters", "passes"),
    [
        ([], True),
        ([("status", "exited")], True),
        ([("status", "running"), ("status", "exited")], True),
        ([("status", "running")], False),
        ([("exited", "3")], True),
        ([("exited", "0")], False),
        ([("health", "none")], True),
        ([("health", "healthy")], False),
        ([("ancestor", "reg:5000/web:1")], True),
        ([("ancestor", "reg:5000/web")], False),
        ([("ancestor", DIGEST)], True),
        ([("network", "front")], True),
        ([("network", "net1")], True),
        ([("network", "back")], False),
        ([("volume", "data")], True),
        ([("volume", "/d")], True),
        ([("volume", "x")], False),
        ([("name", "web")], True),
        ([("name", "api")], False),
        ([("name", "^/?shop_web")], True),
        ([("name", "^web")], False),
        ([("label", "com.docker.swarm.service.name=shop_web")], True),
        ([("publish", "8080")], True),
        ([("publish", "80")], False),
        ([("expose", "80-90/tcp")], True),
        ([("expose", "443")], True),
        ([("expose", "80/udp")], False),
        ([("label", "a"), ("label", "b=2")], True),
        ([("label", "a"), ("label", "c")], False),
        ([("label", "a"), ("status", "running")], False),
    ],
)
def test_filters(filters: list[tuple[str, str]], passes: bool) -> None:
    container_filters.check(filters)
    assert bool(_chosen([TASK], *filters)) is passes


def _chosen(tasks: Sequence[Task], *filters: tuple[str, str]) -> list[Task]:
    return container_filters.chosen(
        tasks, lambda each: container_filters.traits(each, {"net1": "front"}), filters
    )


def test_before_and_since_filters() -> None:
    tasks = [replace(TASK, id=each) for each in ("t3", "t2", "t1")]
    assert _chosen(tasks, ("before", "t3"), ("since", "t1")) == tasks[1:2]
    with pytest.raises(NotFound, match="No such container: t9"):
        _chosen(tasks, ("since", "t9"))


def test_a_name_outranks_the_same_prefix_of_an_id() -> None:
    names = {"db17": "web", "41ab": "db", "9c02": "cache"}

    def traits(id):
        return container_filters.Traits(id=id, name=names[id], state="running")

    assert container_filters.chosen(list(names), traits, [("before", "db")]) == ["9c02"]


def test_unknown_filters_are_refused() -> None:
    with pytest.raises(Invalid, match="invalid filter 'colour': use one of ancestor"):
        container_filters.check([("colour", "red")])
    for pair in (("status", "asleep"), ("health", "poor")):
        with pytest.raises(Invalid, match=f"invalid filter '{pair[0]}={pair[1]}'"):
            container_filters.check([pair])


def test_only_a_status_filter_includes_stopped_containers() -> None:
    assert container_filters.any_state([("status", "exited")])
    assert not container_filters.any_state([("since", "t1"), ("before", "t3"), ("exited", "0")])


NOW = 1000.0


@pytest.mark.parametrize(
    ("status", "restarts", "found", "shown"),
    [
        ({"state": TaskState.PREPARING}, 0, "created", "Created"),
        ({"state": TaskState.READY, "timestamp": 990}, 2, "restarting", "Restarting (0) 10 seconds ago"),
        (
            {"state": TaskState.STARTING, "started_at": 940, "health": "starting"},
            0,
            "running",
            "Up About a minute (health: starting)",
        ),
        (
            {"state": TaskState.RUNNING, "started_at": 940, "paused": True},
            0,
            "paused",
            "Up About a minute (Paused)",
        ),
        (
            {"state": TaskState.SHUTDOWN, "started_at": 1, "exit_code": 143, "finished_at": 880},
            0,
            "exited",
            "Exited (143) 2 minutes ago",
        ),
        ({"state": TaskState.REJECTED, "err": "no such image"}, 0, "dead", "Dead"),
    ],
)
def test_states(status: dict[str, Any], restarts: int, found: str, shown: str) -> None:
    """The command line and Docker's clients show the same states."""
    task = replace(TASK, status=TaskStatus(**status), restarts=restarts)
    assert (state(task), described(task, NOW)) == (found, shown)


def test_a_standalone_container_that_has_not_started_is_created() -> None:
    failed = replace(TASK, status=TaskStatus(state=TaskState.REJECTED))
    assert (state(None), state(failed, by_hand=True), described(None, NOW)) == (
        "created",
        "created",
        "Created",
    )


@pytest.mark.parametrize(
    ("code", "detail", "expected"),
    [
        (Code.COMMAND_NOT_FOUND, "in any words", 127),
        (Code.COMMAND_NOT_EXECUTABLE, 'exec: "/tmp": is a directory', 126),
        (Code.ERROR, "network front not found", 128),
        (Code.IMAGE_UNAVAILABLE, "permission denied", 128),
    ],
)
def test_the_exit_code_of_a_failed_start_depends_on_its_reason(
    code: Code, detail: str, expected: int
) -> None:
    error = reason(code, detail=detail)
    assert exit_code(TaskStatus(state=TaskState.FAILED, err=error.text, reason=error)) == expected
