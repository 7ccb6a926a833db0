"""Volumes on a cluster of several machines: a service either finds its data or waits for it."""

import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from pyswarm.objects import NodeState
from pyswarm.status.codes import Code
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import WEB, LabCluster, web_context
from tests.e2e.postgres import add_libraries
from tests.e2e.protected_stack import ProtectedStack

pytestmark = [pytest.mark.root, pytest.mark.e2e]

SHOP_EXAMPLE = Path(__file__).parents[2] / "examples" / "stacks" / "shop"
SHOP = f"""
services:
  db:
    image: {WEB}
    command: sh -c "trap 'exit 0' TERM; while :; do sleep 1000 & wait $$!; done"
    volumes: [data:/data]
    deploy: {{placement: {{constraints: [node.role==worker]}}}}
volumes: {{data: {{}}}}
"""


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabCluster]:
    with LabCluster("s", 1, 2) as cluster:
        cluster.init()
        cluster.lab.join_all()
        cluster.build(WEB, web_context(tmp_path_factory.mktemp("web")))
        yield cluster


FILL = r"""
cd /data && mkdir -p a/b && echo first > who && echo deep > a/b/c && ln who same && ln -s /nowhere gone
chown 12:34 a/b/c && chmod 2750 a/b && touch -d '2001-02-03 04:05:06' a/b/c && printf x > "$(printf 'odd\nname')"
dd if=/dev/zero of=hole bs=1 count=1 seek=1G 2>/dev/null
"""
LIST = "cd /data && cat who a/b/c && stat -c '%a %u:%g %h %Y %s %N' who a/b a/b/c gone hole && ls | wc -l && du -k hole"


def test_data_moves_with_its_service(swarm: LabCluster, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(SHOP)
    swarm.cli("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yml"), "shop")
    (home,) = swarm.where(swarm.wait_running("shop_db", 1))
    other = {"w1": "w2", "w2": "w1"}[home]
    swarm.cli("exec", "shop_db.1", "sh", "-c", FILL)
    assert "shop_db.1 (running)" in swarm.cli("volume", "ls")
    held = swarm.cli("exec", "shop_db.1", "sh", "-c", LIST)
    try:
        assert swarm.cli("volume", "move", "shop_data", other) == "shop_data\n"
        until(
            lambda: swarm.where(swarm.running("shop_db")) == [other],
            "the service runs on the volume's new node",
        )
        assert swarm.cli("exec", "shop_db.1", "sh", "-c", LIST) == held
        until(lambda: _copies(swarm) == [other], "only the new node has the volume")

        swarm.cli("node", "update", "--availability", "drain", other)
        until(
            lambda: swarm.where(swarm.running("shop_db")) == [home],
            "a drain moves the volume with its service",
        )
        assert swarm.cli("exec", "shop_db.1", "sh", "-c", LIST) == held
    finally:
        swarm.cli("node", "update", "--availability", "active", other)


def test_a_node_does_not_create_a_volume_that_it_has_lost(swarm: LabCluster, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(SHOP)
    swarm.cli("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yml"), "lost")
    (home,) = swarm.where(swarm.wait_running("lost_db", 1))
    directory = swarm.lab.machine(home).state / "agent/volumes/lost_data"
    directory.rename(directory.with_name(".away"))
    swarm.cli("service", "update", "-d", "--force", "lost_db")
    until(
        lambda: (
            Code.VOLUME_DATA_MISSING
            in [t.status.reason.code for t in swarm.tasks("lost_db") if t.status.reason]
        ),
        "the node rejects the task",
    )
    assert not directory.exists()
    start_empty = ("volume", "update", "--node", home, "lost_data")
    assert "lost_data would start empty" in swarm.run_cli(*start_empty).stderr
    swarm.cli(*start_empty, "--accept", "volume-starts-empty")
    until(directory.exists, "the volume starts empty on request")
    swarm.cli("stack", "rm", "lost")


@pytest.mark.extended
@pytest.mark.skipif(shutil.which("restic") is None, reason="the package restic is needed")
def test_two_volumes_are_replicated_backed_up_and_restored_together(
    swarm: LabCluster, tmp_path: Path
) -> None:
    stack = ProtectedStack(swarm, tmp_path)
    (home,) = swarm.where(swarm.running("app_db"))
    other = {"w1": "w2", "w2": "w1"}[home]
    stack.write("saved")
    stack.wait_for_replicas()
    _, snapshot = swarm.cli("volume", "backup", "app_data").split()
    assert swarm.cli("volume", "backups", "-q", "app_data").split() == [snapshot]
    assert "the content matches" in swarm.cli("volume", "verify", "app_wal")
    stack.write("spoiled")
    swarm.cli("volume", "restore", "--snapshot", snapshot, "app_data")
    stack.check(home, "saved")

    # Once the home node is lost, the replica is the only copy of what was written since the backup.
    stack.write("newest")
    stack.wait_for_replicas(newer_than=time.time())
    swarm.lab.machine(home).kill()
    swarm.wait_node(home, NodeState.DOWN)
    restore = ("volume", "restore", "--node", other, "app_data")
    assert "may still be writing" in swarm.run_cli(*restore).stderr
    swarm.cli(*restore, "--accept", "home-may-still-write")
    stack.check(other, "saved")
    kept = swarm.lab.machine(other).state.glob("agent/volumes/app_*.kept-*/_data/f")
    assert [file.read_text() for file in kept].count("newest\n") == 2

    swarm.cli("stack", "rm", "app")
    swarm.lab.machine(home).start()
    swarm.wait_node(home, NodeState.READY)


def _copies(swarm: LabCluster) -> list[str]:
    return [line.split()[2] for line in swarm.cli("volume", "ls").splitlines() if "shop_data" in line]


@pytest.mark.extended
def test_a_drained_database_waits_for_its_data(swarm: LabCluster, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(SHOP)
    deploy = ("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yml"), "shop")
    swarm.cli(*deploy)
    (home,) = swarm.where(swarm.wait_running("shop_db", 1))
    swarm.cli("exec", "shop_db.1", "sh", "-c", "echo first > /data/who")

    other = {"w1": "w2", "w2": "w1"}[home]
    swarm.cli("node", "update", "--availability", "drain", other)  # so that no node can take the data
    drained = swarm.run_cli("node", "update", "--availability", "drain", home)
    assert f"volume shop_data stays on {home}, and shop_db cannot run" in drained.stderr
    reason = f"waiting for node {home}, which holds the volume shop_data: drained"
    until(
        lambda: [t for t in swarm.tasks("shop_db") if t.status.err == reason],
        "the task is pending and reports the reason",
    )
    for command in (("service", "ps", "shop_db"), deploy, ("stack", "plan", *deploy[3:])):
        assert f"node update --availability active {home}" in swarm.run_cli(*command).stderr
    listed = swarm.cli("volume", "ls").splitlines()
    assert [line.split()[1:3] for line in listed if "shop_data" in line] == [["shop_data", home]]

    for name in (home, other):
        swarm.cli("node", "update", "--availability", "active", name)
    assert swarm.where(swarm.wait_running("shop_db", 1)) == [home]
    assert swarm.cli("exec", "shop_db.1", "cat", "/data/who") == "first\n"


def store_context(directory: Path) -> Path:
    """Return the build context of the example's store, with this machine's Redis instead of one installed during the
    build."""
    context = busybox_context(directory)
    root = context / "root"
    (root / "usr/local/bin").mkdir(parents=True)
    for name in ("redis-server", "redis-cli"):
        program = shutil.which(name)
        assert program, "the package redis-server is needed"
        shutil.copy(program, root / "usr/local/bin" / name)
        add_libraries(root, Path(program))
    for name in ("start", "ping"):
        shutil.copy(SHOP_EXAMPLE / "store" / name, root / "usr/local/bin" / name)
        (root / "usr/local/bin" / name).chmod(0o755)
    with (context / "Dockerfile").open("a") as file:
        file.write('COPY root /\nENV PATH=/usr/local/bin:/bin\nWORKDIR /data\nVOLUME /data\nCMD ["start"]\n')
    return context


@pytest.mark.extended
def test_the_examples_shop_keeps_its_products(swarm: LabCluster, tmp_path: Path) -> None:
    """The node that runs the example's store is drained."""
    swarm.build("shop-store", store_context(tmp_path))
    stack = yaml.safe_load((SHOP_EXAMPLE / "compose.yml").read_text())
    store = stack["services"]["store"]
    del store["build"]
    stack["services"], stack["configs"] = {"store": store}, {}
    stack["secrets"]["store_password"]["file"] = str(SHOP_EXAMPLE / "store_password.txt")
    (tmp_path / "compose.yml").write_text(yaml.safe_dump(stack))
    swarm.cli("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yml"), "example")

    def products(*command: str) -> str:
        words = " ".join(command)
        ask = f"REDISCLI_AUTH=$(cat /run/secrets/store_password) redis-cli {words}"
        return swarm.run_cli("exec", "example_store.1", "sh", "-c", ask).stdout

    (home,) = swarm.where(swarm.wait_running("example_store", 1))
    assert products("hset", "products", "1", "pot", "2", "spoon") == "2\n"
    try:
        swarm.cli("node", "update", "--availability", "drain", home)
        until(lambda: swarm.where(swarm.running("example_store")) not in ([], [home]), "the store has moved")
        assert products("hvals", "products") == "pot\nspoon\n"
    finally:
        swarm.cli("node", "update", "--availability", "active", home)
