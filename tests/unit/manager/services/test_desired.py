"""How requests change the desired state: atomic stack deploys, secret and config versions, refused removals."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from manager import query
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import State
from manager.services import desired
from manager.stacks import changes as stack_changes
from manager.stacks import removal
from manager.stacks.changes import remove_stack
from pyswarm.api import DeployRequest, DeployResponse
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.identity.mentions import display_name
from pyswarm.objects import (
    Config,
    Kind,
    Meta,
    Network,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Object,
    Secret,
    Service,
    Task,
    TaskState,
    Volume,
    kind_of,
)
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import (
    INGRESS,
    STACK_LABEL,
    VERSION_OF_LABEL,
    BackupSpec,
    ConfigSpec,
    ContainerSpec,
    Driver,
    EndpointSpec,
    FileReference,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    NodeSpec,
    PortConfig,
    SecretSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from tests.unit.leader import SEAL, unseal

LABELS = {STACK_LABEL: "shop"}


class World:
    """A committed state to which the test sends requests. Each request that succeeds is committed."""

    def __init__(self, *objects: Object) -> None:
        self.state = State(SeededIds(5))
        self.factory = ObjectFactory(lambda view, spec: None, lambda data: SEAL + data, unseal)
        self.revision = 1
        bridge = Network(id="bridge", spec=NetworkSpec(name="bridge"))
        self.state.load([replace(o, meta=Meta(version=1)) for o in (bridge, *objects)], 1)

    def do(self, work: Callable[[Transaction], Any]) -> Any:
        tx = Transaction(self.state, float(self.revision))
        try:
            result = work(tx)
        except Exception:
            tx.undo()
            assert all(before == after for _, _, before, after in self.state.staged()), (
                "something was left behind"
            )
            self.state.rollback()
            raise
        self.revision += 1
        written = [
            replace(after, meta=replace(after.meta, version=self.revision))
            for _, _, _, after in self.state.staged()
            if after is not None
        ]
        self.state.settle(written, self.revision)
        return result

    def deploy(self, **parts: Any) -> DeployResponse:
        return self.do(
            lambda tx: stack_changes.deploy(tx, self.factory, DeployRequest(stack="shop", **parts))
        )

    def create(self, spec: ServiceSpec) -> Service:
        return self.do(lambda tx: desired.create_service(tx, spec))

    def update(self, old: Service, spec: ServiceSpec, *, force: bool = False) -> Service:
        return self.do(lambda tx: desired.update_service(tx, old, spec, force=force))

    def all(self, cls: type[Any]) -> dict[str, Any]:
        kind: Kind = kind_of(cls(id="x"))
        return {display_name(o): o for o in query.objects(self.state.view, kind)}

    def remove(self, kind: Kind, ref: str, *, force: bool = False) -> None:
        self.do(lambda tx: removal.remove(tx, kind, ref, force=force))


@pytest.fixture
def world() -> World:
    return World()


def service(name: str = "shop_web", *, labels: bool = True, **container: Any) -> ServiceSpec:
    fields: dict[str, Any] = {"image": "web", **container}
    spec = ContainerSpec(**fields)
    return ServiceSpec(name=name, labels=LABELS if labels else {}, task=TaskSpec(container=spec))


def with_port(spec: ServiceSpec, port: int) -> ServiceSpec:
    ports = (PortConfig(target_port=80, published_port=port),)
    return replace(spec, endpoint=EndpointSpec(ports=ports))


def on(spec: ServiceSpec, network: str) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, networks=(NetworkAttachmentSpec(target=network),)))


def files(name: str) -> tuple[FileReference, ...]:
    return (FileReference(source_name=name, target=name),)


def secret(data: bytes, name: str = "shop_pw") -> SecretSpec:
    return SecretSpec(name=name, labels=LABELS, data=data)


def config(data: bytes, name: str = "shop_conf") -> ConfigSpec:
    return ConfigSpec(name=name, labels=LABELS, data=data)


def actions(response: DeployResponse) -> list[tuple[str, str, str]]:
    return [(a.kind, a.name, a.action) for a in response.actions]


def test_a_stack_is_created_atomically_with_names_resolved(world: World) -> None:
    response = world.deploy(
        networks=(NetworkSpec(name="shop_net", labels=LABELS),),
        volumes=(VolumeSpec(name="shop_data", labels=LABELS),),
        secrets=(secret(b"x"),),
        services=(on(service(secrets=files("shop_pw")), "shop_net"),),
    )
    assert [a.action for a in response.actions] == ["create"] * 4
    web = world.all(Service)["shop_web"]
    assert web.spec.task.networks[0].target == world.all(Network)["shop_net"].id
    assert web.spec.task.container.secrets[0].source_id == world.all(Secret)["shop_pw"].id
    assert world.all(Secret)["shop_pw"].spec.data == b"sealed:x"


def test_one_invalid_object_prevents_the_whole_stack(world: World) -> None:
    with pytest.raises(Invalid) as error:
        world.deploy(
            networks=(NetworkSpec(name="shop_net", labels=LABELS),),
            secrets=(secret(b"x"),),
            services=(
                service(),
                service("shop_bad", image=""),
                service("shop_lost", configs=files("nowhere")),
            ),
        )
    assert "shop_bad" in str(error.value), "all problems are named"
    assert "config nowhere not found" in str(error.value)
    assert world.all(Service) == {}
    assert list(world.all(Network)) == ["bridge"]


def test_an_invalid_network_is_reported_once_and_not_again_by_its_services() -> None:
    back = NetworkSpec(name="shop_back", labels=LABELS)
    world = World(Network(id="old", spec=replace(back, internal=True)))
    container = ContainerSpec(image="a", secrets=(FileReference(source_name="none"),))
    task = TaskSpec(container=container, networks=(NetworkAttachmentSpec(target="shop_back"),))
    web = ServiceSpec(name="shop_web", labels=LABELS, task=task)
    with pytest.raises(Invalid) as error:
        world.deploy(networks=(back,), services=(web,))
    assert "network shop_back exists with other settings" in str(error.value)
    assert "secret none not found" in str(error.value)
    assert "network shop_back not found" not in str(error.value)


def test_two_services_of_a_stack_on_one_port_are_refused_and_swapped_ports_are_not(world: World) -> None:
    with pytest.raises(Invalid, match="8080"):
        world.deploy(services=(with_port(service("shop_a"), 8080), with_port(service("shop_b"), 8080)))
    world.deploy(services=(with_port(service("shop_a"), 8080), with_port(service("shop_b"), 8081)))
    world.deploy(services=(with_port(service("shop_a"), 8081), with_port(service("shop_b"), 8080)))


def test_deploying_the_same_stack_again_changes_nothing(world: World) -> None:
    parts: dict[str, Any] = {"secrets": (secret(b"x"),), "services": (service(secrets=files("shop_pw")),)}
    world.deploy(**parts)
    before = {name: o.meta for name, o in world.all(Service).items()}
    assert {a.action for a in world.deploy(**parts).actions} == {"unchanged"}
    assert before == {name: o.meta for name, o in world.all(Service).items()}


def part(kind: str, spec: Any) -> dict[str, Any]:
    """Return a stack with one secret or config, and a service that uses it."""
    container: dict[str, Any] = {kind: files(spec.name)}
    return {kind: (spec,), "services": (service(**container),)}


@pytest.mark.parametrize("make", [secret, config])
def test_new_content_is_a_new_version_and_the_service_moves_to_it(
    world: World, make: Callable[[bytes], Any]
) -> None:
    kind = "secrets" if make is secret else "configs"
    cls = Secret if make is secret else Config
    name = make(b"").name
    world.deploy(**part(kind, make(b"one")))
    first = world.all(cls)[name]
    changed = part(kind, make(b"two"))
    response = world.deploy(**changed)
    assert [a.action for a in response.actions] == ["update", "update"]
    new = next(o for o in world.all(cls).values() if o.id != first.id)
    assert new.spec.labels[VERSION_OF_LABEL] == name
    (reference,) = getattr(world.all(Service)["shop_web"].spec.task.container, kind)
    assert (reference.source_id, reference.target) == (new.id, name), (
        "the container sees the name from the Compose file"
    )
    assert first.id in {o.id for o in world.all(cls).values()}, "a rollback needs the old version"
    assert {a.action for a in world.deploy(**changed).actions} == {"unchanged"}
    world.deploy(**changed, prune=True)
    assert first.id in {o.id for o in world.all(cls).values()}, (
        "pruning also keeps the version that a rollback needs"
    )


@pytest.mark.parametrize(("kind", "cls", "make"), [("secrets", Secret, secret), ("configs", Config, config)])
def test_a_version_name_does_not_reveal_its_content(
    kind: str, cls: Any, make: Callable[[bytes], Any]
) -> None:
    names: set[str] = set()
    for seed in (b"a", b"b"):
        world = World(Secret(id="pad" + seed.decode(), spec=SecretSpec(name="pad")))
        for _ in seed * (1 if seed == b"a" else 2):
            world.state.view.new_id()
        world.deploy(**{kind: (make(b"one"),)})
        world.deploy(**{kind: (make(b"two"),)})
        names |= {n for n in world.all(cls) if n.startswith(f"{make(b'').name}-")}
        world.state.view.new_id()
    assert len(names) == 2, "the same content gets different version names"


def test_prune_removes_unlisted_objects_unless_other_stacks_use_them(world: World) -> None:
    net = NetworkSpec(name="shop_net", labels=LABELS)
    world.deploy(
        networks=(net,),
        secrets=(secret(b"x"), secret(b"y", "shop_lent")),
        configs=(config(b"x"),),
        services=(service("shop_old"), service("shop_web")),
    )
    world.create(on(service("guest", labels=False, secrets=files("shop_lent")), "shop_net"))
    response = world.deploy(services=(service("shop_web"),), prune=True)
    assert set(actions(response)) == {
        ("service", "shop_web", "unchanged"),
        ("service", "shop_old", "remove"),
        ("secret", "shop_pw", "remove"),
        ("config", "shop_conf", "remove"),
    }
    assert world.all(Service)["shop_old"].pending_delete
    assert not world.all(Network)["shop_net"].pending_delete
    assert sorted(response.warnings) == [
        "network shop_net was not removed: it is in use by the service(s) guest",
        "secret shop_lent was not removed: it is in use by the service(s) guest",
    ]


def test_removing_a_stack_keeps_its_volumes_and_objects_that_others_use(world: World) -> None:
    world.deploy(
        networks=(NetworkSpec(name="shop_net", labels=LABELS), NetworkSpec(name="shop_lent", labels=LABELS)),
        volumes=(VolumeSpec(name="shop_data", labels=LABELS),),
        secrets=(secret(b"x"),),
        services=(on(service(secrets=files("shop_pw")), "shop_net"),),
    )
    world.create(on(service("guest", labels=False), "shop_lent"))
    response = world.do(lambda tx: remove_stack(tx, "shop"))
    assert {(a.kind, a.name) for a in response.actions} == {
        ("service", "shop_web"),
        ("secret", "shop_pw"),
        ("network", "shop_net"),
    }
    assert len(response.warnings) == 1
    world.do(lambda tx: remove_stack(tx, "shop"))
    with pytest.raises(NotFound, match="nothing found in stack: other"):
        world.do(lambda tx: remove_stack(tx, "other"))


def test_a_deploy_updates_volume_options_and_network_labels(world: World) -> None:
    volume, network = VolumeSpec(name="shop_data", labels=LABELS), NetworkSpec(name="shop_net", labels=LABELS)
    world.deploy(volumes=(volume,), networks=(network,))
    moved = replace(volume, driver=Driver(name="local", options={"type": "nfs", "device": "nas:/data"}))
    named = replace(network, labels={**LABELS, "a": "b"})
    assert actions(world.deploy(volumes=(moved,), networks=(named,))) == [
        ("network", "shop_net", "update"),
        ("volume", "shop_data", "update"),
    ]
    assert (world.all(Volume)["shop_data"].spec, world.all(Network)["shop_net"].spec) == (moved, named)
    response = world.deploy(volumes=(replace(volume, labels={}),))
    assert actions(response) == [("volume", "shop_data", "unchanged")]
    assert "does not belong to the stack" in response.warnings[0]


@pytest.mark.parametrize("setting", [{"copies": 2}, {"backup": BackupSpec(to="/backups", secret="restic")}])
def test_a_deploy_does_not_skip_the_protection_of_a_volume_outside_its_stack(world: World, setting) -> None:
    world.do(lambda tx: tx.put(Volume(id="v", spec=VolumeSpec(name="shop_data"))))
    with pytest.raises(Invalid, match=r"--label-add com\.docker\.stack\.namespace=shop shop_data"):
        world.deploy(volumes=(VolumeSpec(name="shop_data", labels=LABELS, **setting),))


def test_a_network_with_different_settings_is_refused(world: World) -> None:
    world.deploy(networks=(NetworkSpec(name="shop_net", labels=LABELS),))
    assert (
        actions(world.deploy(networks=(NetworkSpec(name="shop_net", labels={"a": "b"}),)))[0][2]
        == "unchanged"
    )
    with pytest.raises(Invalid, match="other settings"):
        world.deploy(networks=(NetworkSpec(name="shop_net", attachable=True),))


Edit = Callable[[ServiceSpec], ServiceSpec]
REFUSED: list[tuple[Edit, type[Exception], str]] = [
    (lambda s: replace(s, name="other"), Invalid, "cannot be renamed"),
    (lambda s: replace(s, mode=ServiceMode(kind="global")), Invalid, "mode cannot change"),
    (lambda s: on(s, "nowhere"), NotFound, "network nowhere not found"),
    (lambda s: replace(s, task=TaskSpec()), Invalid, "image"),
]


@pytest.mark.parametrize(("change", "error", "words"), REFUSED)
def test_invalid_updates_are_refused(
    world: World, change: Callable[[ServiceSpec], ServiceSpec], error: type[Exception], words: str
) -> None:
    made = world.create(service())
    with pytest.raises(error, match=words):
        world.update(made, change(service()))


def test_a_standalone_container_can_be_renamed_only_to_a_free_name(world: World) -> None:
    world.create(service("taken"))
    alone = replace(service("c1"), standalone="keep")
    made = world.create(alone)
    with pytest.raises(Conflict, match="taken"):
        world.update(made, replace(alone, name="taken"))
    world.update(made, replace(alone, name="c2"))
    assert set(world.all(Service)) == {"taken", "c2"}


def test_a_service_without_networks_is_on_the_default_one(world: World) -> None:
    made = world.create(service())
    assert made.spec.task.networks == (NetworkAttachmentSpec(target="bridge"),)


def test_a_rollback_to_a_removed_secret_is_refused(world: World) -> None:
    world.deploy(secrets=(secret(b"x"),))
    made = world.create(service(secrets=files("shop_pw")))
    changed = world.update(made, service())
    world.remove("secret", "shop_pw")
    with pytest.raises(NotFound, match="shop_pw"):
        world.do(lambda tx: desired.rollback_service(tx, changed))


def test_a_rollback_to_a_port_that_is_now_taken_is_refused(world: World) -> None:
    made = world.create(with_port(service(), 80))
    changed = world.update(made, service())
    world.create(with_port(service("other"), 80))
    with pytest.raises(Conflict, match="80"):
        world.do(lambda tx: desired.rollback_service(tx, changed))


def test_an_updated_job_runs_again_and_a_repeated_one_does_not() -> None:
    job = replace(service(), mode=ServiceMode(kind="replicated-job"))
    job = replace(job, task=replace(job.task, restart=replace(job.task.restart, condition="none")))
    world = World()
    made = world.create(job)
    assert made.job_status.iteration == 0
    again = world.update(made, job, force=True)
    assert again.job_status.iteration == 1
    same = world.update(again, again.spec)
    assert (same.spec_version, same.job_status) == (again.spec_version, again.job_status)


def test_objects_in_use_are_not_removed(world: World) -> None:
    world.deploy(
        networks=(NetworkSpec(name="shop_net", labels=LABELS),),
        volumes=(VolumeSpec(name="shop_data", labels=LABELS),),
        secrets=(secret(b"x"),),
        configs=(config(b"x"),),
        services=(
            on(
                service(
                    secrets=files("shop_pw"),
                    configs=files("shop_conf"),
                    mounts=(Mount(type="volume", source="shop_data", target="/data"),),
                ),
                "shop_net",
            ),
        ),
    )
    pairs: list[tuple[Kind, str]] = [
        ("network", "shop_net"),
        ("volume", "shop_data"),
        ("secret", "shop_pw"),
        ("config", "shop_conf"),
    ]
    for kind, name in pairs:
        with pytest.raises(Conflict, match=r"in use by .*shop_web"):
            world.remove(kind, name)
    world.remove("service", "shop_web")
    for kind, name in pairs:
        world.remove(kind, name)


def test_built_in_networks_stay_while_they_are_needed() -> None:
    world = World(Network(id="i", spec=INGRESS))
    world.create(with_port(service("web"), 80))
    with pytest.raises(Conflict, match="built in"):
        world.remove("network", "bridge")
    with pytest.raises(Conflict, match=r"in use by .*: web"):
        world.remove("network", "ingress")
    world.remove("service", "web")
    world.remove("network", "ingress")


def test_the_advice_to_demote_selects_the_old_one_of_two_namesakes() -> None:
    description, spec = NodeDescription(hostname="m1"), NodeSpec(role="manager")
    world = World(*(Node(id=id, spec=spec, description=description) for id in ("old", "new")))
    with pytest.raises(Conflict, match="`pyswarm node demote old`"):
        world.remove("node", "old")


def test_a_node_is_removed_when_it_is_down_and_its_tasks_end() -> None:
    ready = Node(id="n1", spec=NodeSpec(name="n1"), status=NodeStatus(state=NodeState.READY))
    manager = Node(id="m1", spec=NodeSpec(name="m1", role="manager"), role="manager")
    world = World(ready, manager, Task(id="t1", service_id="s", node_id="n1"))
    with pytest.raises(Conflict, match="not down"):
        world.remove("node", "n1")
    with pytest.raises(Conflict, match="demote it first"):
        world.remove("node", "m1")
    with pytest.raises(Conflict, match="the last manager"):
        world.remove("node", "m1", force=True)
    world.remove("node", "n1", force=True)
    task = world.state.view.get(Task, "t1")
    assert task is not None and task.status.state == TaskState.ORPHANED


def test_tasks_and_the_cluster_are_not_removed_by_name() -> None:
    world = World(Task(id="t1", service_id="s"))
    with pytest.raises(Invalid, match="scaling"):
        world.remove("task", "t1")


def test_a_name_that_is_taken_or_still_being_removed_is_refused(world: World) -> None:
    world.create(service())
    with pytest.raises(Conflict, match="already exists"):
        world.create(service())
    world.remove("service", "shop_web")
    with pytest.raises(Conflict, match="still being removed"):
        world.create(service())
