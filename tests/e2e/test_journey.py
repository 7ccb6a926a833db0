"""Three real nodes: join, deploy, scale, the overlay network, HTTPS, and the loss of a node."""

import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from pyswarm.objects import NodeState
from tests.e2e.cluster import containers_of, until
from tests.e2e.lab_cluster import LabCluster, fetch, web_context

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(600)]

HOST, PORT = "shop.internal", 18080
COMPOSE = f"""
name: shop
services:
  web:
    build: .
    command: httpd -f -p 80 -h /www
    init: true
    volumes: [./settings:/settings:ro]
    environment:
      NODE: "{{{{.Node.Hostname}}}}"
    ports: ["{PORT}:80"]
    x-pyswarm:
      domains:
        - host: {HOST}
"""


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    with LabCluster("h", 1, 2) as cluster:
        yield cluster
    assert cluster.traces() == []


def fetch_https(machine: Machine, ca: Path) -> str:
    """Return the page through this node's proxy; "" if the request or the certificate's verification fails."""
    curl = ["curl", "-sf", "--max-time", "5", "--noproxy", "*", "--cacert", ca]
    target = ["--resolve", f"{HOST}:443:{machine.address}", f"https://{HOST}/cgi-bin/who"]
    return subprocess.run([*curl, *target], capture_output=True, text=True, check=False).stdout


def wait_for_responses(request: Callable[[], str], nodes: set[str], route: str) -> None:
    """Repeat the request until a task on each of the nodes has responded."""
    responders: set[str] = set()

    def all_responded() -> bool:
        responders.update(request().split()[:1])
        return responders == nodes

    until(all_responded, f"{route} reaches {sorted(nodes)}")


def check_routes(swarm: LabCluster, nodes: set[str], ca: Path) -> None:
    client = swarm.on("shop_web", "m1")[0].id
    wget = ("exec", client, "timeout", "5", "wget", "-qO-", "http://web/cgi-bin/who")
    wait_for_responses(lambda: swarm.run_cli(*wget).stdout, nodes, "the service's name")
    for machine in map(swarm.lab.machine, sorted(nodes)):
        wait_for_responses(partial(fetch, f"{machine.address}:{PORT}"), nodes, f"the port on {machine.name}")
        wait_for_responses(partial(fetch_https, machine, ca), nodes, f"HTTPS on {machine.name}")


def test_a_stack_is_served_by_three_nodes_and_survives_the_loss_of_one(
    swarm: LabCluster, tmp_path: Path
) -> None:
    swarm.init()
    swarm.lab.join_all()
    for name in ("m1", "w1", "w2"):
        swarm.wait_node(name, NodeState.READY)

    compose = web_context(swarm.directory) / "compose.yml"
    compose.write_text(COMPOSE)
    compose.with_name("settings").write_text("shipped")
    swarm.cli("stack", "deploy", "compose.yml", cwd=compose.parent)
    compose.with_name("settings").unlink()
    swarm.cli("service", "scale", "shop_web=3")
    assert sorted(swarm.where(swarm.wait_running("shop_web", 3))) == ["m1", "w1", "w2"]
    assert swarm.cli("exec", swarm.on("shop_web", "w1")[0].id, "cat", "/settings") == "shipped"
    ca = tmp_path / "ca.pem"
    ca.write_text(swarm.cli("domain", "ca"))
    check_routes(swarm, {"m1", "w1", "w2"}, ca)

    def surviving_containers() -> dict[str, int]:
        return containers_of(swarm.first) | containers_of(swarm.lab.machine("w1"))

    before = surviving_containers()
    swarm.lab.machine("w2").kill()
    swarm.wait_node("w2", NodeState.DOWN)
    until(lambda: len(surviving_containers()) == 3, "the lost task is replaced")
    assert before.items() < surviving_containers().items(), "the other containers keep running"
    check_routes(swarm, {"m1", "w1"}, ca)

    swarm.cli("stack", "rm", "shop")
    until(lambda: not surviving_containers(), "the containers are removed")
