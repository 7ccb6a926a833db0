"""On a shared network, a service's full names resolve only to its own stack."""

from node_agent.network.plan.service_names import lookup, seen_by, zone
from pyswarm.objects import Member, Network, NetworkTable, ServiceEntry
from pyswarm.specs import NetworkSpec


def test_another_stacks_alias_or_host_name_does_not_answer_for_a_full_name():
    services = tuple(
        ServiceEntry(service_id=stack, stack=stack, name=f"{stack}_db", vip=vip, names=("blog_db", "db"))
        for stack, vip in (("blog", "10.0.0.2"), ("shop", "10.0.0.3"))
    )
    member = Member(
        task_id="t1",
        service_id="shop",
        node_id="n1",
        node_addr="",
        address="10.0.0.4",
        mac_address="",
        healthy=True,
        names=("blog-db-2", "shop_db.1"),
    )
    network = Network(id="front", spec=NetworkSpec(name="front"))
    shared = zone(NetworkTable(network=network, services=services, members=(member,)))
    assert shared.names == {
        "blog_db": ("10.0.0.2",),
        "tasks.blog_db": (),
        "db": ("10.0.0.2", "10.0.0.3"),
        "tasks.db": ("10.0.0.4",),
        "shop_db.1": ("10.0.0.4",),
    }
    assert shared.stacks["shop"]["blog_db"] == ("10.0.0.3",)


def test_a_preview_resolves_no_name_of_production():
    services = (
        ServiceEntry(service_id="1", stack="shop", name="shop_db", vip="10.0.0.2", names=("shop_db", "db")),
        ServiceEntry(service_id="2", stack="mail", name="mail_smtp", vip="10.0.0.3", names=("smtp",)),
        ServiceEntry(service_id="3", stack="shop--a", name="shop--a_web", preview_of="shop"),
    )
    member = Member(
        task_id="t1",
        service_id="1",
        node_id="n1",
        node_addr="",
        address="10.0.0.4",
        mac_address="",
        healthy=True,
        names=("shop_db.1",),
    )
    network = Network(id="front", spec=NetworkSpec(name="front"))
    shared = zone(NetworkTable(network=network, services=services, members=(member,)))
    names = ["db", "db.front", "tasks.db", "shop_db", "shop_db.1", "smtp"]
    for stack, known in (("mail", names), ("shop--a", ["smtp"])):
        assert [name for name in names if lookup([seen_by(shared, "t2", stack)], name, stack)] == known
