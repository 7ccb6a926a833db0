"""The invariants' own decisions, on small clusters with a known answer."""

import inspect
from dataclasses import replace

import pytest

from pyswarm.objects import (
    Endpoint,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Object,
    Reason,
    Service,
    Task,
    TaskState,
    TaskStatus,
    UpdateStatus,
    Volume,
)
from pyswarm.specs import (
    ContainerSpec,
    EndpointSpec,
    Mount,
    NodeSpec,
    Placement,
    PortConfig,
    ResourceRequirements,
    Resources,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.status.codes import Code
from tests.sim import invariants
from tests.sim.invariants import Violated, World, check_step, check_stop_first_fallback, meets_constraints

N1 = Node(
    id="n1",
    spec=NodeSpec(labels={"disk": "ssd"}),
    description=NodeDescription(hostname="n1", resources=Resources(memory=4, nano_cpus=4)),
    status=NodeStatus(state=NodeState.READY),
)
N2 = replace(N1, id="n2", spec=NodeSpec(), description=replace(N1.description, hostname="n2"))
DATA = Volume(id="v", spec=VolumeSpec(name="data"), node_id="n1")
WRITES = Mount(source="data", target="/data")
READS = replace(WRITES, read_only=True)
HOST_PORT = PortConfig(target_port=80, published_port=80, publish_mode="host")


def web(
    *,
    mode: ServiceMode | None = None,
    mount: Mount | None = None,
    port: PortConfig | None = None,
    memory: int = 0,
    cpus: int = 0,
    placement: Placement | None = None,
    per_slot: bool = False,
) -> Service:
    """Return a service whose update reports a fallback to stop-first."""
    task = TaskSpec(
        container=ContainerSpec(mounts=(mount,) if mount else ()),
        resources=ResourceRequirements(reservations=Resources(memory=memory, nano_cpus=cpus)),
        placement=placement or Placement(),
    )
    spec = ServiceSpec(
        task=task,
        mode=mode or ServiceMode(replicas=1),
        endpoint=EndpointSpec(ports=(port,) if port else ()),
        volumes_per_slot=per_slot,
    )
    return Service(
        id="web",
        spec=spec,
        update_status=UpdateStatus(state="updating", stop_first=Reason(code=Code.STOP_FIRST)),
    )


def stop_old_task(service: Service, *others: Object) -> None:
    """Check a commit that stops the service's running task on n1."""
    old = Task(
        id="old",
        service_id=service.id,
        slot=0 if service.spec.mode.kind == "global" else 1,
        node_id="n1",
        spec=service.spec.task,
        endpoint=Endpoint(ports=service.spec.endpoint.ports),
        desired_state=TaskState.RUNNING,
        status=TaskStatus(state=TaskState.RUNNING),
    )
    stopped = replace(old, desired_state=TaskState.SHUTDOWN)
    before, after = (World.of((N1, service, task, *others)) for task in (old, stopped))
    check_stop_first_fallback(service, stopped, before, after)


TWO = ServiceMode(replicas=2)
JUSTIFIED: dict[str, tuple[Service, tuple[Object, ...]]] = {
    "one replica writes to a volume": (web(mount=WRITES), (DATA, N2)),
    "a volume per replica": (web(mode=TWO, mount=WRITES, per_slot=True), (N2,)),
    "memory": (web(memory=3), ()),
    "CPU": (web(cpus=3), ()),
    "host port": (web(port=HOST_PORT), ()),
    "max replicas per node": (web(placement=Placement(max_replicas=1)), ()),
    "global service": (web(mode=ServiceMode(kind="global"), port=HOST_PORT), (N2,)),
    "the free node is paused": (web(memory=3), (replace(N2, spec=NodeSpec(availability="pause")),)),
    "the free node is excluded": (
        web(memory=3, placement=Placement(constraints=("node.hostname!=n2",))),
        (N2,),
    ),
    "the free node lacks the volume": (web(mode=TWO, mount=WRITES, memory=3), (DATA, N2)),
}
UNJUSTIFIED: dict[str, tuple[Service, tuple[Object, ...]]] = {
    "no conflict": (web(), ()),
    "read-only volume": (web(mount=READS), (DATA,)),
    "shared volume": (web(mode=TWO, mount=WRITES), (DATA,)),
    "per-node volume": (web(mount=WRITES), (replace(DATA, node_id="", scattered=True),)),
    "both tasks just fit": (web(memory=2, cpus=2, placement=Placement(max_replicas=2)), ()),
    "ingress port": (web(port=replace(HOST_PORT, publish_mode="ingress")), ()),
    "another node has room": (web(memory=3, port=HOST_PORT), (N2,)),
}


@pytest.mark.parametrize("case", JUSTIFIED)
def test_a_justified_fallback_passes_only_if_it_is_reported(case: str) -> None:
    service, others = JUSTIFIED[case]
    stop_old_task(service, *others)
    with pytest.raises(Violated, match="does not say why"):
        stop_old_task(replace(service, update_status=UpdateStatus(state="updating")), *others)


@pytest.mark.parametrize("case", UNJUSTIFIED)
def test_reporting_a_fallback_does_not_justify_it(case: str) -> None:
    service, others = UNJUSTIFIED[case]
    with pytest.raises(Violated, match="had room"):
        stop_old_task(service, *others)


def test_the_last_old_replica_is_replaced_only_after_the_probation() -> None:
    service = web(mode=TWO)
    first = Task(
        id="first",
        service_id=service.id,
        slot=1,
        node_id="n1",
        spec_version=service.spec_version,
        rollout="replacing",
        desired_state=TaskState.RUNNING,
        status=TaskStatus(state=TaskState.RUNNING),
    )
    last = replace(first, id="last", slot=2, node_id="", desired_state=TaskState.READY, status=TaskStatus())
    before, after = World.of((N1, service, first)), World.of((N1, service, first, last))
    check_step(before, after, {last.id: (None, last)}, first.meta.created_at + 2, ())
    with pytest.raises(Violated, match="during the probation"):
        check_step(before, after, {last.id: (None, last)}, first.meta.created_at + 1, ())


@pytest.mark.parametrize(
    ("constraints", "expected"),
    [
        ((), True),
        (("node.labels.disk==SSD",), True),
        (("node.labels.rack==a",), False),
        (("node.labels.rack!=a",), True),
        (("node.labels.disk==ssd", "node.hostname!=n1"), False),
    ],
)
def test_constraints(constraints: tuple[str, ...], expected: bool) -> None:
    assert meets_constraints(constraints, N1) == expected


def test_an_unknown_constraint_key_is_an_error() -> None:
    with pytest.raises(NotImplementedError):
        meets_constraints(("node.role==manager",), N1)


def test_the_invariants_share_only_types_with_the_product() -> None:
    origins = {name: inspect.getmodule(value) for name, value in vars(invariants).items()}
    shared = [
        name
        for name, module in origins.items()
        if module is not None
        and module.__name__.startswith(("pyswarm", "manager"))
        and not inspect.isclass(getattr(invariants, name))
    ]
    assert shared == []
