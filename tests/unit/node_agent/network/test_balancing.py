"""Which tasks get new connections while the tunnel does not reach a node."""

from dataclasses import replace

import pytest

from node_agent.network.network_planner import NetworkPlanner
from node_agent.network.plan.balancing import UnreachableNodes
from node_agent.network.plan.data_path import plan_data_path
from pyswarm.objects import EncryptionPolicy, IngressPort, IngressTarget, Member, PeerTable
from pyswarm.specs import Driver, PortConfig
from tests.unit.node_agent.network.sample_peers import AUTO, OWN, PUBLIC
from tests.unit.node_agent.network.sample_tables import LOCAL, NODE, REMOTE, THERE, WEB, table


@pytest.mark.parametrize(
    ("policy", "options", "local", "chosen"),
    [
        pytest.param(AUTO, {}, LOCAL, [LOCAL], id="encrypted path"),
        pytest.param(AUTO, {}, replace(LOCAL, healthy=False), [REMOTE], id="no other healthy task"),
        pytest.param(EncryptionPolicy(), {}, LOCAL, [LOCAL, REMOTE], id="plain path"),
        pytest.param(EncryptionPolicy(prepare="auto"), {}, LOCAL, [LOCAL, REMOTE], id="preparing a switch"),
        pytest.param(EncryptionPolicy(), {"encrypted": ""}, LOCAL, [LOCAL], id="encrypted network"),
    ],
)
def test_vips_and_ports_avoid_tasks_behind_a_failed_tunnel(
    policy: EncryptionPolicy, options: dict[str, str], local: Member, chosen: list[Member]
) -> None:
    network = table(
        local, REMOTE, services=(WEB,), ingress=True, driver=Driver(name="overlay", options=options)
    )
    targets = tuple(
        IngressTarget(address=task.address, node_addr=task.node_addr)
        for task in network.members
        if task.healthy
    )
    ports = (IngressPort(service_id="web", port=PortConfig(target_port=80), targets=targets),)
    planner = NetworkPlanner(lambda: NODE)
    planner.update({"n1": network}, ports, ())
    before, zone = planner.plans["n1"], planner.zones["n1"]

    data_path = plan_data_path(PeerTable(policy=policy, peers=(OWN, PUBLIC)), NODE)
    planner.avoid(UnreachableNodes.of(frozenset({THERE}), data_path.encrypted))
    plan, addresses = planner.plans["n1"], tuple(task.address for task in chosen)
    assert plan.targets == {WEB.vip: addresses}
    assert tuple(target.address for target in planner.balanced_ingress()[0].targets) == addresses
    assert (plan.reachable, plan.forwards) == (before.reachable, before.forwards), "open connections stay"
    assert planner.zones["n1"] == zone

    planner.avoid(UnreachableNodes())
    assert (planner.plans["n1"], planner.balanced_ingress()) == (before, ports)
