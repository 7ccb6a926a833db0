"""Runs the current code on the recorded state of each release, and on state from an unknown version."""

import asyncio
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cli.machine.lab import isolation_flags
from manager.keys.identity import node_tls
from manager.keys.sealer import Sealer
from manager.startup.voting import etcd_config
from manager.store import Put
from manager.store.etcd import EtcdStore
from pyswarm.host import nodeconfig, supervisor
from pyswarm.objects import SCHEMA_VERSION, Cluster
from tests.e2e.cluster import DEADLINE, busybox_context, until
from tests.e2e.lab_cluster import LabCluster, fetch
from tests.suites import parameters

pytestmark = [pytest.mark.e2e, pytest.mark.root]

ROOT = Path(__file__).parents[2]
RECORDED = sorted((ROOT / "tests/fixtures").glob("state-*.backup"))
WITH_VOLUMES = [path for path in RECORDED if path.with_suffix(".volumes.tar.xz").exists()]


@pytest.fixture(params=parameters(RECORDED, extended=RECORDED[1:]), ids=lambda path: path.stem)
def swarm(request: pytest.FixtureRequest) -> Iterator[LabCluster]:
    """One machine that starts from the recorded state. The image is built there, as it was when the state was
    recorded."""
    cluster = LabCluster("g", 1, 0)
    first = cluster.first
    place = ("--cgroup-parent", first.cgroup, "--link-prefix", first.link.replace("-", ""))
    try:
        restored = cluster.run_cli("restore", str(request.param), "--advertise-addr", first.address, *place)
        assert restored.returncode == 1 and "the cluster runs, but" in restored.stderr, restored
        cluster.build("busybox", busybox_context(cluster.directory))
        yield cluster
    finally:
        cluster.leave()


def test_recorded_state_starts(swarm: LabCluster, request: pytest.FixtureRequest) -> None:
    path: Path = request.node.callspec.params["swarm"]
    summary = json.loads(path.with_suffix(".json").read_text())
    assert sorted(swarm.cli("service", "ls", "--format", "{{.Name}}").split()) == summary["names"]["service"]
    swarm.cli(
        "service", "update", "-d", "--image", "busybox", "shop_web"
    )  # the state is pinned to the image that was built when it was recorded
    # its data was on the original machine, which is gone
    swarm.cli(
        "volume", "update", "--node", "", "--accept", "volume-starts-empty,home-may-still-write", "shop_data"
    )
    web = swarm.wait_running("shop_web", 3)
    swarm.wait_running("shop_everywhere", 1)
    assert swarm.cli("exec", web[0].id, "cat", "/run/secrets/pw").strip() == "hunter2", (
        "the recorded key decrypts the secret"
    )
    assert swarm.cli("exec", web[0].id, "cat", "/etc/settings").strip() == "a=1"
    until(lambda: _answers(f"{swarm.first.address}:18084"), "the published port answers")
    swarm.cli("service", "scale", "-d", "shop_web=1")
    swarm.wait_running("shop_web", 1)
    _newer_state_is_refused(swarm)


@pytest.mark.parametrize("path", WITH_VOLUMES, ids=lambda path: path.stem)
def test_a_recorded_node_keeps_its_restore_points(path: Path) -> None:
    """Each of them has a different text in the file `note`: see tests/fixtures/record_state.py."""
    with LabCluster("g", 1, 0) as swarm:
        machine = swarm.first
        swarm.init()
        swarm.build("busybox", busybox_context(swarm.directory))
        swarm.cli("leave", "--force")  # the machine keeps the image
        subprocess.run(["tar", "-xf", path.with_suffix(".volumes.tar.xz"), "-C", machine.state], check=True)
        swarm.cli("restore", str(path), "--advertise-addr", machine.address, *isolation_flags(machine))

        def read_note() -> str:
            swarm.wait_running("notes_app", 1)
            return swarm.cli("exec", "notes_app", "cat", "/data/note").strip()

        assert read_note() == "live"
        causes = swarm.cli("volume", "backups", "--format", "{{.Cause}}", "notes_data")
        assert causes.split() == ["replaced", "checkpoint"]
        assert ".kept-" not in swarm.cli("volume", "ls")
        swarm.cli("stack", "restore", "notes", "--undo", "--yes")
        assert read_note() == "replaced"
        swarm.cli("stack", "rollback", "--with-data", "--yes", "notes")
        assert read_note() == "checkpoint"

        swarm.cli("volume", "restore", "--from-volume", "scratch.1:/scratch", "notes_data")
        assert read_note() == "trashed"


def _answers(address: str) -> bool:
    """Return whether the web server answers. The recorded image serves only a "not found" page."""
    return "404" in fetch(address)


def _newer_state_is_refused(swarm: LabCluster) -> None:
    """Check that after a newer manager has raised the schema version, this manager refuses to lead and reports why."""
    asyncio.run(_raise_schema(nodeconfig.load(swarm.state)))
    os.kill(supervisor.holder(swarm.run / "manager.lock"), signal.SIGKILL)

    def summary() -> bool:
        return f"has schema {SCHEMA_VERSION + 1}" in swarm.run_cli("service", "ls").stderr

    until(summary, "the CLI reports the newer schema")


async def _raise_schema(config: nodeconfig.NodeConfig) -> None:
    """Raise the schema version, as the leader of a newer version would."""
    sealer = Sealer.load(config.state / nodeconfig.SEAL_KEY)
    store = EtcdStore.connect([etcd_config(config).client_endpoint], node_tls(config), seal=sealer)
    try:
        async with asyncio.timeout(DEADLINE):
            (cluster,) = (await store.list("cluster")).objects
            assert isinstance(cluster, Cluster)
            await store.commit([Put(replace(cluster, schema_version=SCHEMA_VERSION + 1))])
    finally:
        await store.close()
