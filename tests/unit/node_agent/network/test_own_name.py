"""A task that is not healthy yet finds itself under its service's names."""

from __future__ import annotations

import pytest

from node_agent.network.plan.service_names import lookup, seen_by, zone
from pyswarm.objects import Member, Network, NetworkTable, ServiceEntry
from pyswarm.specs import NetworkSpec

VIP, OLD, NEW = "10.0.0.2", "10.0.0.3", "10.0.0.4"


@pytest.mark.parametrize(
    ("mode", "tasks", "client", "name", "address"),
    [
        ("vip", [NEW], NEW, "api", NEW),
        ("vip", [OLD, NEW], NEW, "shop_api.net", NEW),
        ("vip", [OLD, NEW], NEW, "tasks.api", OLD),
        ("vip", [OLD, NEW], OLD, "api", VIP),
        ("dnsrr", [NEW], NEW, "api", NEW),
        ("dnsrr", [OLD, NEW], NEW, "api", OLD),
    ],
)
@pytest.mark.parametrize("stack", ["", "shop"])
def test_service_names(stack, mode, tasks, client, name, address):
    common = {"service_id": "s", "node_id": "n", "node_addr": "", "mac_address": ""}
    table = NetworkTable(
        network=Network(id="n", spec=NetworkSpec(name="net")),
        members=tuple(
            Member(task_id=ip, address=ip, healthy=ip == OLD, starting=ip == NEW, **common) for ip in tasks
        ),
        services=(
            ServiceEntry(
                service_id="s", name="shop_api", mode=mode, vip=VIP, names=("shop_api", "api"), stack=stack
            ),
        ),
    )
    assert lookup([seen_by(zone(table), client, stack)], name, stack) == (address,)
