"""The warning about database ports on public addresses."""

from dataclasses import replace

import pytest

from pyswarm.objects import Cluster, NodeAddresses
from pyswarm.rules.databases.database_ports import database_warnings
from pyswarm.specs import PortConfig
from tests.unit import stack_releases
from tests.unit.cli_manager import CliManager, at_terminal
from tests.unit.rounds import network, node, service

PUBLIC, PRIVATE = "203.0.113.1", "10.0.0.2"


@pytest.mark.parametrize(
    ("advertised", "local", "port", "warned"),
    [
        (PUBLIC, [PUBLIC], {}, True),
        (PUBLIC, [PUBLIC], {"target_port": 80}, False),
        (PUBLIC, [PUBLIC], {"target_port": 80, "published_port": 8086}, False),
        (PUBLIC, [PUBLIC], {"target_port": 8086, "published_port": 8086}, True),
        (PUBLIC, [PUBLIC], {"target_port": 5000, "published_port": 5432}, True),
        (PUBLIC, [PUBLIC], {"host_ip": "127.0.0.1"}, False),
        (PUBLIC, [PUBLIC], {"publish_mode": "host"}, False),
        (PUBLIC, [PRIVATE], {"host_ip": PRIVATE}, True),
        (PUBLIC, [PRIVATE, PUBLIC], {"host_ip": PRIVATE}, False),
        (PRIVATE, [PRIVATE, "2001:db8::1"], {}, True),
        (PRIVATE, [PRIVATE, "100.64.0.1", "fd00::1"], {}, False),
    ],
)
def test_only_ports_that_the_internet_reaches_are_reported(advertised, local, port, warned):
    server = replace(
        node("n", addr=advertised, data_path_addr=local[0]), addresses=NodeAddresses(local=tuple(local))
    )
    ports = [PortConfig(**{"target_port": 5432, "published_port": 15432, **port})]
    database = service("db", ports=ports, constraints=["node.hostname==elsewhere"])
    assert any(database_warnings([database.spec], [server])) == warned


def test_commands_that_publish_a_database_are_refused(tmp_path):
    objects = [Cluster(id="c"), node("n", addr=PUBLIC), network("ingress", ingress=True), network("bridge")]
    file = tmp_path / "compose.yml"
    file.write_text("services: {db: {image: mysql, ports: ['3306:3306']}}")
    with CliManager(tmp_path, node_id="n", objects=objects) as swarm:
        create = ("service", "create", "-d", "--no-resolve-image", "--name=db", "-p", "5432:5432")
        assert f"port 5432 (PostgreSQL) on the public address {PUBLIC}" in swarm(*create, "db", code=1).stderr
        swarm(*create, "--accept", "database-port-published", "db")
        assert (
            "(Redis)" in swarm("service", "update", "-d", "--publish-add", "6379:6379", "db", code=1).stderr
        )
        assert (
            "(MySQL)"
            in swarm("stack", "deploy", "-d", "--resolve-image=never", "-c", str(file), "s", code=4).stderr
        )
        file.write_text("services: {db: {image: mongo, ports: ['27017:27017']}}")
        assert "(MongoDB)" in swarm("compose", "-f", str(file), "-p", "c", "--dry-run", "up", "-d").stderr


@pytest.mark.parametrize(("host_ip", "warned"), [("", True), (PRIVATE, True), ("127.0.0.1", False)])
def test_an_external_address_counts_as_public(host_ip, warned):
    server = replace(node("n", addr=PRIVATE, data_path_addr=PRIVATE), external_addrs=(PUBLIC,))
    database = service("db", ports=[PortConfig(target_port=5432, published_port=5432, host_ip=host_ip)])
    assert any(PUBLIC in note.text for note in database_warnings([database.spec], [server])) == warned


@pytest.mark.parametrize(
    ("before", "after", "is_risk"),
    [
        ([], ["15432:5432"], True),
        (["127.0.0.1:5432:5432"], ["5432:5432"], True),
        (["5432:5432"], ["15432:5432"], False),
        ([], ["127.0.0.1:5432:5432"], False),
        ([], ["8080:80"], False),
    ],
)
def test_newly_publishing_a_database_is_a_risk_on_any_network(
    swarm, project, monkeypatch, before, after, is_risk
):
    swarm("network", "create", "--ingress", "ingress")
    stack_releases.write(project, {"db": stack_releases.service(ports=before)}, name="shop")
    swarm("deploy", "-d")
    stack_releases.write(project, {"db": stack_releases.service(ports=after)}, name="shop")
    at_terminal(monkeypatch)
    shown = swarm("deploy", "-d", input="n\n", code=130 if is_risk else 0).stderr
    assert shown.count("(PostgreSQL) to other machines") == is_risk
