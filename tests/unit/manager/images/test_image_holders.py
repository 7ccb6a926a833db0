"""Choosing the nodes from which an image is fetched, and which nodes may fetch it."""

from dataclasses import replace

import pytest

from manager.images.distribution import MAX_CANDIDATES, holders
from node_agent.images.store.manifests import config_of, members_of, proven
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import ManagerStatus, Node, NodeState, TaskState
from pyswarm.specs import ContainerSpec, Mount
from tests.unit.rounds import Rounds, node, service, tasks_of

IMAGE = f"app:1@sha256:{'a' * 64}"
DATA = f"data:1@sha256:{'b' * 64}"
WEB = service(
    "web", container=ContainerSpec(image=IMAGE, mounts=(Mount(type="image", source=DATA, target="/d"),))
)
OTHER = service("other", container=ContainerSpec(image="else"))


def manager(id: str, *, leader: bool = False, state: NodeState = NodeState.READY) -> Node:
    return replace(node(id, role="manager", state=state), manager_status=ManagerStatus(leader=leader))


def cluster(*nodes: Node, **on: TaskState) -> Rounds:
    """Return a cluster in which the node `asker` is preparing a task of WEB. Each node in `on` has a task in the given
    state."""
    rounds = Rounds()
    rounds.put(*nodes, node("asker"), node("idle"), WEB, OTHER)
    rounds.put(*tasks_of(WEB, 1, state=TaskState.PREPARING, node_id="asker"))
    for slot, (name, state) in enumerate(on.items(), 2):
        rounds.put(node(name), *tasks_of(WEB, 1, first=slot, state=state, node_id=name))
    return rounds


def test_sources_are_the_leader_then_nodes_that_run_the_image_then_other_managers() -> None:
    rounds = cluster(
        manager("m1"),
        manager("m2", leader=True),
        b=TaskState.RUNNING,
        a=TaskState.READY,
        c=TaskState.PREPARING,
        d=TaskState.FAILED,
    )
    assert holders(rounds.view, IMAGE, "asker") == ["m2", "a", "b", "m1"]
    assert holders(rounds.view, DATA, "asker") == ["m2", "a", "b", "m1"]


def test_a_node_that_ran_the_image_before_is_asked_too() -> None:
    rounds = cluster(manager("m1", leader=True), a=TaskState.RUNNING)
    (ended,) = tasks_of(WEB, 1, first=9, state=TaskState.SHUTDOWN, node_id="idle")
    rounds.put(replace(ended, status=replace(ended.status, started_at=1.0)))
    assert holders(rounds.view, IMAGE, "asker") == ["m1", "a", "idle"]


def test_nodes_of_another_architecture_are_asked_last() -> None:
    leader = replace(node("m1", platform=("linux", "aarch64")), manager_status=ManagerStatus(leader=True))
    assert holders(cluster(leader, a=TaskState.RUNNING).view, IMAGE, "asker") == ["a", "m1"]


def test_nodes_that_are_down_are_not_asked() -> None:
    rounds = cluster(manager("m1", leader=True, state=NodeState.DOWN), a=TaskState.RUNNING)
    rounds.put(node("a", state=NodeState.DOWN))
    assert holders(rounds.view, IMAGE, "asker") == []


def test_a_node_may_fetch_only_the_images_of_its_own_tasks() -> None:
    rounds = cluster(manager("m1", leader=True))
    for image, who in ((IMAGE, "idle"), ("secret@sha256:1", "asker"), (IMAGE, "stranger")):
        with pytest.raises(PermissionDenied, match="needs the image"):
            holders(rounds.view, image, who)


def test_the_number_of_sources_is_limited() -> None:
    rounds = cluster(manager("m1", leader=True), **{f"n{i:02}": TaskState.RUNNING for i in range(40)})
    asked = holders(rounds.view, IMAGE, "asker")
    assert len(asked) == MAX_CANDIDATES
    assert asked[0] == "m1"


CHILD = b'{"schemaVersion": 2, "config": {"digest": "sha256:c0ffee"}}'
INDEX = b'{"schemaVersion": 2, "manifests": [{"digest": "sha256:absent"}, {"digest": "sha256:child"}]}'
MANIFESTS = {"sha256:child": CHILD, "sha256:index": INDEX}


def test_manifests_link_a_digest_to_its_image() -> None:
    assert config_of(CHILD) == "c0ffee"
    assert config_of(INDEX) == config_of(b"no json") == config_of(b"[]") == ""
    assert list(members_of(INDEX)) == ["sha256:absent", "sha256:child"]
    assert list(members_of(CHILD)) == []
    assert proven("sha256:child", "c0ffee", MANIFESTS) == {"sha256:child": CHILD}
    assert proven("sha256:index", "c0ffee", MANIFESTS) == MANIFESTS


@pytest.mark.parametrize(
    ("digest", "image_id", "manifests"),
    [
        ("sha256:child", "another", MANIFESTS),
        ("sha256:index", "another", MANIFESTS),
        ("sha256:unknown", "c0ffee", MANIFESTS),
        ("sha256:index", "c0ffee", {"sha256:index": INDEX}),
        ("sha256:child", "c0ffee", {}),
        ("sha256:child", "", {"sha256:child": b"{}"}),
    ],
)
def test_manifests_of_another_image_are_refused(
    digest: str, image_id: str, manifests: dict[str, bytes]
) -> None:
    with pytest.raises(Invalid, match="is not the image"):
        proven(digest, image_id, manifests)
