"""A realistic sample cluster: three machines, three stacks, and a few problems."""

import time
from collections.abc import Sequence

from pyswarm import __version__
from pyswarm.objects import (
    AllocatedPool,
    Cluster,
    Config,
    Endpoint,
    Finding,
    ManagerStatus,
    Meta,
    Network,
    NetworkAttachment,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Object,
    Reason,
    Secret,
    Service,
    Task,
    TaskState,
    TaskStatus,
    UpdateStatus,
    Volume,
)
from pyswarm.specs import (
    STACK_LABEL,
    ConfigSpec,
    ContainerSpec,
    Dependency,
    FileReference,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    NodeSpec,
    PortConfig,
    ResourceRequirements,
    Resources,
    SecretSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import no_suitable_node, reason

GIB = 1 << 30
NOW = time.time()
SHOP = {STACK_LABEL: "shop"}


def _node(name: str, *, leader: bool = False, down: bool = False, findings: Sequence[Finding] = ()) -> Node:
    return Node(
        id=name.ljust(25, "0"),
        spec=NodeSpec(name=name, role="manager", labels={"disk": "ssd"}),
        role="manager",
        description=NodeDescription(
            hostname=name,
            resources=Resources(nano_cpus=8 * 10**9, memory=32 * GIB),
            engine_version=__version__,
            os_name="Debian GNU/Linux 12",
            findings=tuple(findings),
        ),
        status=NodeStatus(
            state=NodeState.DOWN if down else NodeState.READY, addr="10.0.0.1", since=NOW - 240
        ),
        manager_status=ManagerStatus(leader=leader, reachability="reachable"),
    )


FULL = Finding(
    check="disk", text="the disk /var is 93% full", remedy="Free some space with `pyswarm system prune`."
)
NODES = (_node("atlas", leader=True), _node("borea", findings=[FULL]), _node("cygnus", down=True))
NETWORK = Network(
    id="n" * 25,
    spec=NetworkSpec(name="shop_default", labels=SHOP),
    pools=(AllocatedPool(subnet="10.0.1.0/24", gateway="10.0.1.1"),),
)
SECRET = Secret(id="x" * 25, spec=SecretSpec(name="shop_password", labels=SHOP, data=b"hunter2"))


def _service(
    name: str,
    replicas: int,
    image: str,
    *,
    port: int = 0,
    waits_for: Sequence[Dependency] = (),
    lacks: Reason | None = None,
    updating: bool = False,
    mounts: Sequence[Mount] = (),
) -> Sequence[Object]:
    """Return a service and its tasks. If a task cannot be placed, it is the first one."""
    stack = name.partition("_")[0]
    ports = (PortConfig(target_port=80, published_port=port),) if port else ()
    spec = TaskSpec(
        container=ContainerSpec(
            image=f"{image}@sha256:{'ab12' * 16}",
            env=("GREETING=<img src=x onerror=alert(1)>",),
            mounts=tuple(mounts),
            secrets=(FileReference(source_id=SECRET.id, source_name="shop_password", target="password"),),
        ),
        networks=(NetworkAttachmentSpec(target=NETWORK.id, aliases=(name,)),),
        resources=ResourceRequirements(limits=Resources(nano_cpus=10**9, memory=GIB // 2)),
    )
    service = Service(
        id=name.ljust(25, "0"),
        meta=Meta(created_at=NOW - 7200, updated_at=NOW - 3000),
        spec=ServiceSpec(
            name=name,
            labels={STACK_LABEL: stack},
            task=spec,
            mode=ServiceMode(replicas=replicas),
            depends_on=tuple(waits_for),
        ),
        spec_version=2,
        previous_spec=ServiceSpec(name=name, task=spec),
        previous_spec_version=1,
        endpoint=Endpoint(ports=ports),
        update_status=UpdateStatus(state="updating", started_at=NOW - 30) if updating else None,
    )
    tasks: list[Object] = []
    for slot in range(1, replicas + 1):
        without = bool(lacks) and slot == 1
        since = NOW - 300 * slot
        tasks.append(
            Task(
                id=f"{name}{slot}".ljust(25, "0"),
                meta=Meta(created_at=since),
                service_id=service.id,
                service_name=name,
                slot=slot,
                node_id="" if without else NODES[(slot + len(name)) % 2].id,
                spec=spec,
                spec_version=1 if updating and slot > replicas // 2 else 2,
                status=TaskStatus(state=TaskState.PENDING, err=str(lacks), reason=lacks, timestamp=since)
                if without
                else TaskStatus(state=TaskState.RUNNING, timestamp=since, running_since=since),
                networks=(NetworkAttachment(network_id=NETWORK.id, addresses=(f"10.0.1.{slot + 1}/24",)),),
            )
        )
    return [service, *tasks]


DATA = Mount(type="volume", source="shop_data", target="/data")
CLUSTER: Sequence[Object] = (
    Cluster(id="k3f8q2zd".ljust(25, "0")),
    *NODES,
    NETWORK,
    SECRET,
    Config(id="c" * 25, spec=ConfigSpec(name="shop_site", labels=SHOP, data=b"listen 80;")),
    Volume(id="v" * 25, spec=VolumeSpec(name="shop_data", labels=SHOP), node_id=NODES[0].id),
    *_service("shop_store", 1, "postgres:16", mounts=[DATA]),
    *_service(
        "shop_api",
        3,
        "shop/api:2.1",
        waits_for=[Dependency(service="shop_store", condition="service_healthy")],
        lacks=no_suitable_node({reason(Code.INSUFFICIENT_MEMORY): 2, reason(Code.NODE_DOWN): 1}),
    ),
    *_service("shop_web", 4, "shop/web:2.1", port=8080, waits_for=[Dependency(service="shop_api")]),
    *_service("blog_php", 6, "blog/php:8", port=8081, updating=True),
    *_service("metrics_grafana", 1, "grafana:11", port=3000),
    *_service("metrics_prometheus", 1, "prometheus:2", port=9090),
)
