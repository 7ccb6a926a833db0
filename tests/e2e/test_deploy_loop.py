"""Edit, build, distribute and update on three nodes, one of which still runs the previous release."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from node_agent.commands.images.transfer import MIN_DIRECT_SIZE
from tests.e2e import versions
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import SERVE, LabCluster, fetch

pytestmark = [pytest.mark.e2e, pytest.mark.root]


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabCluster]:
    with LabCluster("d", 1, 2) as cluster:
        versions.install(
            [cluster.lab.machine("w2")],
            versions.previous_wheel(tmp_path_factory.mktemp("wheel")),
        )
        cluster.init()
        cluster.lab.join_all()
        yield cluster


def _received(machine: Machine) -> int:
    return int(Path(f"/sys/class/net/{machine.link}/statistics/tx_bytes").read_text())


def _accepted_connections(machine: Machine) -> int:
    lines = machine.exec("cat", "/proc/net/snmp").stdout.splitlines()
    names, values = (line.split() for line in lines if line.startswith("Tcp:"))
    return int(values[names.index("PassiveOpens")])


@pytest.mark.extended
def test_a_changed_line_reaches_every_node(swarm: LabCluster, tmp_path: Path) -> None:
    context, current = busybox_context(tmp_path), swarm.lab.machine("w1")
    (context / "large").write_bytes(os.urandom(MIN_DIRECT_SIZE))
    with (context / "Dockerfile").open("a") as file:
        file.write("COPY large /\nCOPY page /www/index.html\n")

    def deploy(page: str, delay: str) -> None:
        service = {
            "build": ".",
            "image": "edited",
            "command": list(SERVE),
            "init": True,
            "ports": ["8000-8019:61-80"],
            "deploy": {"mode": "global", "update_config": {"delay": delay, "monitor": "0.2s"}},
        }
        (context / "page").write_text(page)
        (context / "compose.json").write_text(json.dumps({"services": {"web": service}}))
        swarm.cli("stack", "deploy", "-d", "-c", "compose.json", "loop", cwd=context)

    def image_on(name: str) -> str:
        digest = swarm.service("loop_web").spec.task.container.image
        found = swarm.cli("image", "inspect", "--node", name, digest, ok=False)
        return next((image["Id"] for image in json.loads(found or "[]")), "")

    deploy("one", "1h")
    swarm.wait_running("loop_web", 3)
    assert _accepted_connections(current), "the large layer came over a direct connection"
    for machine in swarm.lab.machines:
        until(
            lambda at=machine.address: fetch(f"{at}:8019", path="/") == "one", "the range's last port answers"
        )

    before = _received(current)
    deploy("two", "1h")
    built = image_on("m1")
    assert built
    for name in ("w1", "w2"):
        until(lambda name=name: image_on(name) == built, f"{name} has the image before the update reaches it")
    assert _received(current) - before < MIN_DIRECT_SIZE / 2
    swarm.cli("stack", "rm", "loop")
