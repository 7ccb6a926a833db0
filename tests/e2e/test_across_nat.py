"""A cluster without flags across networks: a public manager, w1 behind 1:1 NAT, and w2 and w3 behind home routers."""

import json
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import until
from tests.e2e.echo_stack import DOMAIN_URL, IMAGE, LARGE_BODY, PORT_URL, SECRET, EchoStack, echo_cluster
from tests.e2e.internet import Uplink

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(600), pytest.mark.needs("wg", "curl")]

HOMES = ("w2", "w3")
WIREGUARD_PACKETS = "meta l4proto udp udp dport != 4789"
"""All UDP except plain VXLAN, because the home routers change WireGuard's port."""


@pytest.fixture(scope="module")
def deployed() -> Iterator[EchoStack]:
    with echo_cluster(Uplink.PUBLIC, Uplink.CLOUD, Uplink.HOME, Uplink.HOME) as stack:
        yield stack
    assert stack.swarm.traces() == []


@pytest.fixture
def stack(deployed: EchoStack) -> Iterator[EchoStack]:
    deployed.wait_for_tasks()
    yield deployed
    print(deployed.swarm.path_states())
    deployed.swarm.print_logs()


def test_only_the_path_between_the_homes_is_relayed(stack: EchoStack) -> None:
    stack.wait_for_paths(*HOMES)


@pytest.mark.parametrize("url", [DOMAIN_URL, PORT_URL], ids=["domain", "published port"])
def test_every_node_serves_large_bodies_from_every_task(stack: EchoStack, url: str) -> None:
    for entry in stack.names:
        stack.wait_for_visits(entry, url, LARGE_BODY)


def test_routers_cannot_read_traffic_between_tasks(stack: EchoStack) -> None:
    stack.check_no_payload_is_readable()


@pytest.mark.parametrize(
    ("entry", "url", "readable"),
    [("m1", DOMAIN_URL, False), ("w1", PORT_URL, False), ("m1", PORT_URL, True)],
    ids=["HTTPS from the internet", "HTTP from a node's own network", "control: HTTP from the internet"],
)
def test_nodes_do_not_expose_requests_that_they_forward(
    stack: EchoStack, entry: str, url: str, readable: bool
) -> None:
    with stack.swarm.internet.capture() as packets:
        stack.wait_for_visits(entry, url, SECRET)
    captured = SECRET.encode() in packets
    assert captured == readable


@pytest.mark.extended
def test_a_volume_moves_between_the_homes_and_logs_and_exec_follow(stack: EchoStack) -> None:
    swarm = stack.swarm
    service = {
        "image": IMAGE,
        "init": True,
        # With data, it starts only on request, so that the move's pause lasts.
        "command": ["sh", "-c", "head -n 1 /data/rows && until rm /go; do sleep 1; done; exec httpd -f"],
        "x-pyswarm": {"domains": [{"host": "shop.internal", "port": 80, "tls": "off"}]},
        "volumes": ["data:/data"],
        "deploy": {"placement": {"constraints": ["node.role==worker", "node.hostname!=w1"]}},
    }
    compose = json.dumps({"services": {"db": service}, "volumes": {"data": {}}})
    swarm.cli("stack", "deploy", "-d", "-c", "-", "shop", input=compose)
    (target,) = set(HOMES) - set(swarm.where(swarm.wait_running("shop_db", 1)))
    fill = f"(echo {SECRET}; head -c 2000000 /dev/urandom) > /data/rows; sha256sum /data/rows"
    with swarm.internet.capture() as packets:
        checksum = swarm.cli("exec", "shop_db.1", "sh", "-c", fill)
        swarm.cli("volume", "move", "--detach", "shop_data", target)
        until(lambda: SECRET in swarm.cli("service", "logs", "shop_db"), "the new task logs the first row")
        visit = ("curl", "-si", "--noproxy", "*", "-H", "Host: shop.internal", "http://127.0.0.1/")
        assert "Down for maintenance" in swarm.first.exec(*visit).stdout
        swarm.cli("exec", "shop_db.1", "touch", "/go")
        until(lambda: swarm.on("shop_db", target), f"the service runs on {target}")
        assert swarm.cli("exec", "shop_db.1", "sha256sum", "/data/rows") == checksum
        until(lambda: "404 Not Found" in swarm.first.exec(*visit).stdout, "the task answers again")
    swarm.cli("service", "update", "-d", "--domain-rm", "shop.internal", "shop_db")
    readable = packets.count(SECRET.encode())
    assert readable == 0


@pytest.mark.extended
def test_blocked_wireguard_falls_back_to_reachable_tasks_and_not_to_plain_text(stack: EchoStack) -> None:
    internet = stack.swarm.internet
    with internet.capture() as packets, internet.blocking(WIREGUARD_PACKETS):
        until(lambda: set(stack.swarm.path_states().values()) == {"down"}, "all paths are reported down")
        for source, target in stack.pairs:
            stack.send_datagram(source, target)
        assert not stack.reaches("w1", "m1", seconds=1)
        for _ in range(10):
            assert stack.visit("w1", PORT_URL, SECRET) == stack.call_service("w1") == "w1"
    readable = packets.count(SECRET.encode())
    assert readable == 0
    stack.wait_for_tasks()
    stack.wait_for_visits("w1", PORT_URL, SECRET)
    until(lambda: stack.call_service("w1") == "m1", "the VIP uses other nodes again")


@pytest.mark.extended
def test_traffic_returns_after_a_home_gets_a_new_address(stack: EchoStack) -> None:
    stack.swarm.internet.change_address("w2", "198.51.100.3")
    stack.wait_for_tasks()
    task = stack.tasks["w2"].id
    until(lambda: stack.swarm.run_cli("exec", task, "true").returncode == 0, "exec reaches the same task")
    stack.wait_for_paths(*HOMES)
