"""Volumes that services connect get one home node, and keep sharing one."""

from dataclasses import replace
from itertools import permutations

import pytest

from manager.data.risks.data_warnings import data_warnings
from manager.scheduler.scheduler import Scheduler
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Service
from pyswarm.rules.tasks.node_paths import NODES_LABEL
from pyswarm.specs import Dependency, Driver, Mount, Placement, ServiceMode, with_container
from pyswarm.status import wording
from tests.golden.stage import Stage
from tests.unit.rounds import GIB, Rounds, node, service, tasks_of


def mounting(name: str, *volumes: str, on: str = "", joins: str = "", memory: int = 0) -> Service:
    plain = service(name, memory=memory)
    drivers = {
        kind: Driver(name="local", options={"type": kind, "device": kind}) for kind in ("tmpfs", "nfs")
    }
    mounts = tuple(Mount(source=v, target=f"/{v}", volume_driver=drivers.get(v)) for v in volumes)
    spec = with_container(plain.spec, mounts=mounts, network_mode=joins and f"service:{joins}")
    task = replace(spec.task, placement=Placement(constraints=(f"node.id=={on}",) if on else ()))
    return replace(
        plain, spec=replace(spec, task=task, depends_on=(Dependency(service=joins),) if joins else ())
    )


def placed(*services: Service) -> dict[str, str]:
    rounds = Rounds(Scheduler())
    rounds.put(node("n1", memory=GIB), node("n2", memory=GIB), node("n3", memory=4 * GIB))
    rounds.put(*services, *(task for owner in services for task in tasks_of(owner, 1)))
    return {owner.spec.name: rounds.view.tasks_of_service(owner.id)[0].node_id for owner in services}


@pytest.mark.parametrize("on", ["", "n3"])
def test_connected_volumes_get_one_home_in_any_order(on: str) -> None:
    for order in permutations(
        [mounting("a", "one"), mounting("b", "two", on=on), mounting("c", "one", "two")]
    ):
        assert set(placed(*order).values()) == {on or "n1"}


@pytest.mark.parametrize("on", ["", "n3"])
def test_the_users_of_a_tmpfs_volume_run_together_in_any_order(on: str) -> None:
    for order in permutations(
        [mounting("a", "tmpfs"), mounting("b", "tmpfs", "one"), mounting("c", "one", on=on)]
    ):
        assert set(placed(*order).values()) == {on or "n1"}


@pytest.mark.parametrize(("volume", "nodes"), [("tmpfs", 1), ("nfs", 3)])
def test_replicas_gather_at_a_shared_tmpfs_but_not_at_network_storage(volume: str, nodes: int) -> None:
    rounds, services = Rounds(Scheduler()), (mounting("a", volume), mounting("b", volume))
    rounds.put(node("n1"), node("n2"), node("n3"))
    rounds.put(*services, *(task for owner in services for task in tasks_of(owner, 3)))
    assert len({task.node_id for s in services for task in rounds.view.tasks_of_service(s.id)}) == nodes


def test_unconnected_volumes_are_spread() -> None:
    assert placed(mounting("a", "one"), mounting("b", "two")) == {"a": "n1", "b": "n2"}


def test_the_home_has_room_for_the_whole_group() -> None:
    assert placed(mounting("a", "one", memory=GIB), mounting("b", "one", memory=GIB)) == {
        "a": "n3",
        "b": "n3",
    }


def test_a_sidecar_connects_its_owner_to_its_volume() -> None:
    nodes = placed(mounting("vpn"), mounting("a", "one", joins="vpn"), mounting("b", "one", on="n3"))
    assert nodes["vpn"] == nodes["b"] == "n3"


def test_a_service_that_fits_nowhere_does_not_hold_up_its_group() -> None:
    assert placed(mounting("a", "one"), mounting("b", "one", on="n9")) == {"a": "n1", "b": ""}


@pytest.mark.parametrize("replicas", [0, 1])
def test_a_drain_moves_the_group_even_if_the_connecting_service_is_idle(replicas: int) -> None:
    stage = Stage(
        "node n1 n2 n3",
        f"create c image=a:1 volume=one+two replicas={replicas}",
        "create a image=a:1 volume=one",
        "create b image=a:1 volume=two constraint=node.id!=n2",
        "availability n1 drain",
    )
    assert [volume.move.to if volume.move else volume.node_id for volume in stage.view.volumes()] == [
        "n3",
        "n3",
    ]


def test_a_task_that_waits_for_its_bind_source_names_the_node_and_path() -> None:
    rounds = Rounds(Scheduler())
    db = mounting("db", on="n2")
    db = replace(db, spec=replace(db.spec, labels={NODES_LABEL: '{"/srv/db": ["n2"]}'}))
    rounds.put(node("n1"), node("n2", availability="drain"), db, *tasks_of(db, 1))
    (task,) = rounds.view.tasks()
    assert "n2, which has /srv/db: drained" in task.status.err
    assert "copy /srv/db" in wording.advice(task.status.reason)


@pytest.mark.parametrize(("labels", "expected"), [({DEFAULTS_LABEL: "compose"}, ""), ({}, "n3")])
def test_a_stacks_service_waits_for_room_beside_its_tmpfs(labels, expected) -> None:
    large = mounting("b", "tmpfs", memory=2 * GIB)
    large = replace(large, spec=replace(large.spec, labels=labels))
    assert placed(mounting("a", "tmpfs", on="n1"), large) == {"a": "n1", "b": expected}


@pytest.mark.parametrize(
    ("on", "kind", "obstacle"),
    [
        ("", "replicated", ""),
        ("n2", "replicated", "placement constraints"),
        ("", "global", "b runs on several"),
    ],
)
def test_a_deploy_says_why_a_tmpfs_cannot_be_shared(on, kind, obstacle) -> None:
    rounds, first, second = Rounds(), mounting("a", "tmpfs", on="n1"), mounting("b", "tmpfs", on=on)
    second = replace(second, spec=replace(second.spec, mode=ServiceMode(kind=kind)))
    rounds.put(node("n1"), node("n2"), first, second)
    warnings = "".join(note.text for note in data_warnings(rounds.view, [first]))
    assert obstacle in warnings and bool(warnings) == bool(obstacle)
