"""A deploy says once that published ports bypass a node's ufw or firewalld."""

from pyswarm.objects import Node, NodeDescription
from pyswarm.rules.nodes.host_firewalls import firewall_warnings
from pyswarm.specs import EndpointSpec, Placement, PortConfig, ServiceSpec, TaskSpec
from pyswarm.status.notes import select_new

NODES = [Node(id="guarded", description=NodeDescription(firewall="ufw")), Node(id="open")]


def notes(nodes=NODES, on="guarded", **port):
    ports = (PortConfig(**{"target_port": 80, "published_port": 8080, **port}),)
    task = TaskSpec(placement=Placement(constraints=(f"node.id=={on}",)))
    return list(
        firewall_warnings(
            [ServiceSpec(name="shop_web", task=task, endpoint=EndpointSpec(ports=ports))], nodes
        )
    )


def test_the_note_names_the_firewall_the_port_and_a_remedy():
    (note,) = notes()
    assert all(word in note.text for word in ("bypass ufw", "8080 of shop_web", "ufw route deny"))
    assert select_new(notes(published_port=9090), [note]) == []


def test_only_a_port_that_a_guarded_node_opens_to_other_machines_counts():
    assert notes(on="open") and notes(publish_mode="host")
    assert notes(on="open", publish_mode="host") == notes(host_ip="127.0.0.1") == notes(NODES[1:]) == []
