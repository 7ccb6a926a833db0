"""Where services with binds of node paths may run, and where a missing directory is created."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

import pytest

from compose.convert import StackSpecs
from deployer.binds.placement import NodeSurvey, PathPlacement
from pyswarm.api.node_commands import PathStatus
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.rules.tasks.constraints import node_matches
from pyswarm.rules.tasks.node_paths import SHARED_LABEL
from pyswarm.specs import (
    ContainerSpec,
    Driver,
    Mount,
    Placement,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
    with_container,
)
from tests.unit.rounds import node

NODES = [node("n1"), node("n2"), node("n3")]
STACK = {DEFAULTS_LABEL: "compose"}
NOWHERE = {"n1": "", "n2": "", "n3": ""}
EVERYWHERE = dict.fromkeys(NOWHERE, "/srv/db")
DIRECTORY = PathStatus(is_directory=True, has_content=True, identity="")


def binding(name: str, *sources: str, on: str = "", kind: str = "replicated") -> ServiceSpec:
    mounts = tuple(
        Mount(
            type="bind" if "/" in source else "volume",
            source=source,
            target="/x",
            bind_create_host_path=False,
        )
        for source in sources
    )
    placement = Placement(constraints=(f"node.id=={on}",) if on else ())
    task = TaskSpec(container=ContainerSpec(image="a", mounts=mounts), placement=placement)
    return ServiceSpec(name=name, labels=STACK, task=task, mode=ServiceMode(kind=kind))


def place(
    *services: ServiceSpec, paths: Mapping[str, str] = NOWHERE, running: Sequence[ServiceSpec] = ()
) -> tuple[ServiceSpec, ...]:
    answers = {node_id: dict.fromkeys(names.split(), DIRECTORY) for node_id, names in paths.items()}
    cluster = NodeSurvey(nodes=NODES, answers=answers, homes={"homed": "n2"}, running=running)
    return PathPlacement(StackSpecs(stack="s", services=services), cluster, ["/must/exist"]).specs().services


def test_a_service_that_was_pinned_to_another_node_by_hand_stays_there():
    spec = binding("db", "/srv/db")
    (first,) = place(spec, paths={**NOWHERE, "n1": "/srv/db"})
    moved = replace(first, task=binding("db", "/srv/db", on="n2").task)
    assert outcome(*place(spec, paths=EVERYWHERE, running=[moved]))[0] == "n2"


def outcome(spec: ServiceSpec) -> tuple[str, bool]:
    """Return the nodes that the service may use, and whether it creates its first bind source."""
    allowed = " ".join(n.id for n in NODES if node_matches(spec.task.placement.constraints, n))
    return allowed, spec.task.container.mounts[0].bind_create_host_path


@pytest.mark.parametrize(
    ("spec", "paths", "expected"),
    [
        (binding("db", "/srv/db"), NOWHERE, ("n1", True)),
        (binding("db", "/srv/db", "homed"), NOWHERE, ("n2", True)),
        (binding("db", "/srv/new", "/srv/db"), {**NOWHERE, "n3": "/srv/db"}, ("n3", True)),
        (binding("db", "/srv/db", kind="global"), NOWHERE, ("n1 n2 n3", True)),
        (binding("db", "/srv/db/"), {**NOWHERE, "n3": "/srv/db"}, ("n3", False)),
        (binding("db", "/srv/db"), {**EVERYWHERE, "n1": ""}, ("n2 n3", False)),
        (binding("db", "/srv/db"), EVERYWHERE, ("n1 n2 n3", False)),
        (binding("db", "/srv/db"), {}, ("n1 n2 n3", False)),
    ],
)
def test_a_first_deploy_and_its_repetition(
    spec: ServiceSpec, paths: Mapping[str, str], expected: object
) -> None:
    first = place(spec, paths=paths)
    assert outcome(first[0]) == expected
    assert place(spec, paths=paths, running=first) == first


@pytest.mark.parametrize("source", ["/srv/app.conf", "/must/exist", "/dev/ttyUSB0", "/var/run/docker.sock"])
def test_some_sources_are_never_created(source: str) -> None:
    assert place(binding("db", source)) == (binding("db", source),)


def test_nested_paths_and_shared_volumes_lead_to_one_node() -> None:
    specs = place(binding("a", "/srv/db/wal"), binding("b", "/srv/db", "v"), binding("c", "v", on="n3"))
    assert [outcome(spec)[0] for spec in specs] == ["n3"] * 3


@pytest.mark.parametrize("paths", [{**NOWHERE, "n1": "/srv/db"}, EVERYWHERE, {"n2": "", "n3": "/srv/db"}, {}])
def test_later_deploys_keep_the_node_and_add_new_services_to_it(paths: Mapping[str, str]) -> None:
    first = place(binding("db", "/srv/db"))
    db, backup = place(binding("db", "/srv/db"), binding("backup", "/srv/db"), paths=paths, running=first)
    assert (db, outcome(backup)[0]) == (first[0], "n1")


@pytest.mark.parametrize("paths", [{**NOWHERE, "n2": "/srv/db"}, {"n1": "", "n3": ""}])
def test_services_of_an_earlier_release_keep_their_specs(paths: Mapping[str, str]) -> None:
    running = (binding("db", "/srv/db"), binding("agent", "/srv/db", kind="global"))
    assert place(*running, paths=paths, running=running) == running


def test_a_service_changes_nodes_only_after_its_directory() -> None:
    first, moved = place(binding("db", "/srv/db")), binding("db", "/srv/db", on="n2")
    with pytest.raises(Invalid, match="copy the directory"):
        place(moved, paths={**NOWHERE, "n1": "/srv/db"}, running=first)
    assert outcome(place(moved, paths=EVERYWHERE, running=first)[0])[0] == "n2"


def with_device(name: str) -> ServiceSpec:
    driver = Driver(name="local", options={"type": "none", "o": "bind", "device": "/srv/db"})
    return with_container(binding(name), mounts=(Mount(source="data", target="/x", volume_driver=driver),))


@pytest.mark.parametrize(
    ("paths", "allowed"), [(EVERYWHERE, "n1"), ({**EVERYWHERE, "n1": ""}, "n3"), (NOWHERE, "n1 n2 n3")]
)
def test_the_services_of_a_device_volume_stay_on_one_node_that_has_it(paths, allowed) -> None:
    services = (with_device("db"), with_device("backup"))
    first = place(*services, paths=paths)
    assert [outcome(spec)[0] for spec in first] == [allowed] * 2
    assert place(*services, paths=paths, running=first) == first
    assert place(*services, paths=paths, running=services) == services


@pytest.mark.parametrize(("per_node", "allowed"), [(None, "n2"), (True, "n1 n2 n3")])
def test_a_device_with_content_is_preferred_unless_any_will_do(per_node, allowed) -> None:
    answers = {n.id: {"/srv/db": PathStatus(**{**DIRECTORY, "has_content": n.id == "n2"})} for n in NODES}
    volumes = (VolumeSpec(name="data", per_node=per_node),)
    specs = StackSpecs(stack="s", services=(with_device("db"),), volumes=volumes)
    placement = PathPlacement(specs, NodeSurvey(nodes=NODES, answers=answers, homes={}, running=()))
    assert outcome(placement.specs().services[0])[0] == allowed


def test_a_bind_goes_to_the_directory_with_content() -> None:
    answers = {n.id: {"/srv/db": PathStatus(**{**DIRECTORY, "has_content": n.id == "n2"})} for n in NODES}
    specs = StackSpecs(stack="s", services=(binding("db", "/srv/db"),))
    placement = PathPlacement(specs, NodeSurvey(nodes=NODES, answers=answers, homes={}, running=()))
    assert outcome(placement.specs().services[0])[0] == "n2"


def test_the_users_of_a_bind_stay_together_until_it_is_declared_shared() -> None:
    services = (binding("db", "/srv/db"), binding("backup", "/srv/db"))
    first = place(*services, paths=EVERYWHERE)
    assert [outcome(spec)[0] for spec in first] == ["n1"] * 2
    shared = tuple(replace(spec, labels={**STACK, SHARED_LABEL: "true"}) for spec in services)
    assert place(*shared, paths=EVERYWHERE, running=first) == shared


def test_a_swarm_service_is_not_pinned_to_a_device_that_every_node_has() -> None:
    spec = replace(with_device("db"), labels={})
    assert place(spec, paths=EVERYWHERE) == (spec,)
