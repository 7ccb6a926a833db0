"""Clean reboots of a lab's machines, without a drain."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from pyswarm.api.node_commands import Reboot
from pyswarm.errors import Unavailable
from pyswarm.objects import NodeState
from pyswarm.remote.node_client import ask
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import WEB, LabCluster, web_context

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended]

# The app takes longer to stop than its database, so only an ordered shutdown ends it first.
STACK = """
x-service: &service
  image: web
  command: >
    sh -c 'trap "sleep $$DELAY; echo $$NAME stops >> /data/log; exit" TERM;
    echo $$NAME starts >> /data/log; sleep 10000 & wait'
  volumes: ["data:/data"]
  deploy: {placement: {constraints: ["node.labels.${COMPOSE_PROJECT_NAME}==1"]}}
services:
  db: {<<: *service, environment: {NAME: db, DELAY: 0}}
  app: {<<: *service, environment: {NAME: app, DELAY: 2}, depends_on: [db]}
volumes: {data: }
"""


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabCluster]:
    private = str(tmp_path_factory.mktemp("private"))
    with LabCluster("s", 1, 1, [private], disk=2**32, memory=2**31) as cluster:
        cluster.init()
        cluster.lab.join_all()
        cluster.build(WEB, web_context(tmp_path_factory.mktemp("web")))
        yield cluster
    assert cluster.traces() == []


def reboot(swarm: LabCluster, name: str) -> None:
    node = swarm.nodes()[name]
    with suppress(Unavailable):  # the shutdown can overtake the answer
        swarm.ask(lambda client: ask(client, Reboot(boot_id=node.status.boot_id), node=node.id))
    until(lambda: swarm.nodes()[name].status.boot_id != node.status.boot_id, f"{name} has booted")
    swarm.wait_node(name, NodeState.READY)


def test_a_node_asks_for_a_reboot_until_it_has_had_one(swarm: LabCluster) -> None:
    def asking() -> list[str]:
        return [name for name, node in swarm.nodes().items() if node.description.reboot_required]

    (swarm.lab.machine("w1").run / "reboot-required").touch()
    assert until(asking, "a node asks for a reboot") == ["w1"]
    reboot(swarm, "w1")
    assert asking() == []


@pytest.mark.parametrize(("home", "other"), [("w1", "m1"), ("m1", "w1")])
def test_tasks_stop_in_order_and_start_once_beside_their_data(
    swarm: LabCluster, home: str, other: str, tmp_path: Path
) -> None:
    (tmp_path / "compose.yml").write_text(STACK)
    swarm.cli("node", "update", "--label-add", f"{home}=1", home)
    swarm.cli("stack", "deploy", "-p", home, "compose.yml", cwd=tmp_path)
    swarm.cli("node", "update", "--label-add", f"{home}=1", other)
    (log,) = (swarm.lab.machine(home).state / "agent/volumes").glob(f"{home}_data/*/log")
    until(lambda: "app starts" in log.read_text(), "the app has started")
    log.write_text("")

    reboot(swarm, home)

    assert log.read_text().splitlines()[:2] == ["app stops", "db stops"]
    until(lambda: log.read_text().count("starts") >= 2, "both have started again")
    assert sorted(log.read_text().splitlines()[2:]) == ["app starts", "db starts"]
    assert swarm.where(swarm.wait_running(f"{home}_db", 1)) == [home]
    assert not any(volume.move for volume in swarm.ask(lambda client: client.volumes()))
