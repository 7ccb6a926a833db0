"""`compose up` with a changed network, and with replicas that share a range of host ports."""

import pytest

from pyswarm.objects import Network
from tests.unit.cli.compose.shop_project import container_spec, tasks, write_services
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


def write_subnet(subnet):
    write_services(
        "db: {image: db, volumes: [/data], networks: [back]}",
        f"api: {{image: a, networks: [back]}}\nnetworks: {{back: {{ipam: {{config: [subnet: {subnet}]}}}}}}",
    )


def test_a_changed_network_is_replaced_once_all_its_services_are_selected(shop):
    write_subnet("10.71.0.0/24")
    shop("compose", "up", "-d")
    before, mounts, bystanders = tasks(shop, "db"), container_spec(shop, "db").mounts, tasks(shop, "web")

    write_subnet("10.72.0.0/24")
    assert "is also used by shop_api" in shop("compose", "up", "-d", "db", code=1).stderr
    shop("compose", "up", "-d", "--no-recreate", code=1)
    assert "Network shop_back Removing" in shop("compose", "up", "-d", "--dry-run").stderr
    assert tasks(shop, "db").keys() == before.keys()

    shop("compose", "up", "-d")
    network = shop.objects(lambda view: view.by_name(Network, "shop_back"))
    (db,) = tasks(shop, "db").values()
    assert network.spec.ipam[0].subnet == "10.72.0.0/24"
    assert db.networks[0].addresses[0].startswith("10.72.0.")
    assert [db.replica_container] == [task.replica_container for task in before.values()]
    assert db.spec.container.mounts == mounts
    assert tasks(shop, "web").keys() == bystanders.keys()


def host_ports(shop):
    return {
        task.slot: [port.published_port for port in task.endpoint.ports]
        for task in tasks(shop, "api").values()
    }


def test_each_replica_gets_one_port_of_a_range(shop):
    write_services("api: {image: a, scale: 2, ports: ['7000-7002:80', '90']}")
    shop("compose", "up", "-d")
    first = tasks(shop, "api").keys()
    shop("compose", "scale", "api=3")
    assert "cannot all bind" in shop("compose", "scale", "api=4", code=1).stderr
    assert host_ports(shop) == {1: [7000, 0], 2: [7001, 0], 3: [7002, 0]}
    assert first < tasks(shop, "api").keys()
