"""Network tables as the managers send them to a node."""

from node_agent.network.plan import addresses
from pyswarm.objects import AllocatedPool, Member, Network, NetworkTable, ServiceEntry
from pyswarm.specs import NetworkSpec

HERE, THERE = "192.0.2.1", "192.0.2.2"
NODE = addresses.Node(
    id="here",
    addr=HERE,
    local_addr=HERE,
    underlay_mtu=1500,
    host_address="169.254.9.1",
    fabric_address="169.254.9.2",
)


def member(
    task_id: str, address: str, *, service: str = "web", addr: str = HERE, healthy: bool = True
) -> Member:
    return Member(
        task_id=task_id,
        service_id=service,
        node_id="here" if addr == HERE else "there",
        node_addr=addr,
        address=address,
        mac_address="",
        healthy=healthy,
        names=(f"{service}.{task_id}",),
    )


def table(*members: Member, services: tuple[ServiceEntry, ...] = (), **spec: object) -> NetworkTable:
    internal = bool(spec.get("internal"))
    network = Network(
        id="n1",
        vni=4097,
        spec=NetworkSpec(name="front", **spec),  # type: ignore[arg-type]  # keywords of the test
        pools=(AllocatedPool(subnet="10.0.1.0/24", gateway="" if internal else "10.0.1.1"),),
    )
    return NetworkTable(network=network, members=members, services=services)


WEB = ServiceEntry(service_id="web", name="web", vip="10.0.1.2", names=("web", "www"))
LOCAL, REMOTE = member("t1", "10.0.1.10"), member("t2", "10.0.1.11", addr=THERE)
