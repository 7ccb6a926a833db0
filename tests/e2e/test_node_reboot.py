"""`node reboot --all` fails no request to a stateless service, and stops a database once."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from pyswarm.errors import Unavailable
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import WEB, LabCluster, fetch, inside, web_context

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

STACK = """
services:
  web:
    image: web
    init: true
    command: sh -c 'sleep 2; exec httpd -f -h /www'
    healthcheck: {test: "wget -qO- 127.0.0.1/cgi-bin/who", interval: 1s, start_period: 1m}
    ports: ["8080:80"]
    deploy: {replicas: 2}
  db:
    image: web
    command: sh -c 'echo start >> /data/log; trap "echo stop >> /data/log; exit" TERM; sleep 9999 & wait'
    volumes: [data:/data]
volumes: {data: {}}
"""


@pytest.fixture(params=[(1, 0), (1, 1), (3, 0)], ids=["one server", "one manager", "three managers"])
def cluster(request, tmp_path):
    managers, workers = request.param
    with LabCluster("r", managers, workers + 1) as cluster:  # the last machine is the visitor's
        cluster.init()
        for machine in cluster.lab.machines[1:-1]:
            cluster.lab.join(machine)
        cluster.build(WEB, web_context(tmp_path))
        (tmp_path / "compose.yml").write_text(STACK)
        cluster.cli("stack", "deploy", "-p", "shop", "compose.yml", cwd=tmp_path)
        yield cluster


def reboot_all(cluster):
    """Run the command on the visitor's machine, which outlives the nodes."""
    visitor = cluster.lab.machines[-1]
    command = visitor.argv(
        ["pyswarm", "--host", f"unix://{cluster.run}/pyswarm.sock", "node", "reboot", "--all"]
    )
    return subprocess.run(
        command, env=visitor.environment, capture_output=True, text=True, check=False, timeout=400
    )


def visit(cluster, listed, command):
    """Ask the `listed` addresses until the command ends. Returns each request's address and whether it succeeded."""
    outcomes = []
    with inside(cluster.lab.machines[-1]):
        while not command.done():
            outcomes += [(address, bool(fetch(f"{address}:8080"))) for address in list(listed)]
            time.sleep(0.05)
    return outcomes


def test_all_nodes_reboot_and_only_the_database_pauses(cluster):
    before, (database,) = cluster.nodes(), cluster.running("shop_db")
    listed = [node.status.addr for node in before.values()]
    with inside(cluster.lab.machines[-1]):
        until(lambda: all(fetch(f"{address}:8080") for address in listed), "every node serves")
    with ThreadPoolExecutor() as pool:
        command = pool.submit(reboot_all, cluster)
        visits = pool.submit(visit, cluster, listed, command)
        while not command.done():  # in place of managed DNS records
            with suppress(Unavailable):
                nodes = cluster.nodes().values()
                listed[:] = [n.status.addr for n in nodes if not (n.leaves_for_reboot or n.is_expected_back)]
            time.sleep(0.5)
    result, outcomes = command.result(), visits.result()
    print(result.stderr, result.stdout, len(outcomes), "requests")
    assert result.returncode == 0
    assert "shop_db" in result.stderr.splitlines()[0]
    assert result.stdout.splitlines()[-1] == "Rebooted m1"
    assert outcomes
    assert [address for address, succeeded in outcomes if not succeeded] == []
    assert all(node.status.boot_id != before[name].status.boot_id for name, node in cluster.nodes().items())
    assert [task.node_id for task in cluster.running("shop_db")] == [database.node_id]
    assert cluster.cli("exec", "shop_db", "cat", "/data/log").split() == ["start", "stop", "start"]
    assert len({task.node_id for task in cluster.running("shop_web")}) == min(2, len(before))
