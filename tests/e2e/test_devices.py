"""GPUs and other CDI devices, from the vendor's spec on the node to the containers of a stack."""

import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, busybox_context, until

pytestmark = [pytest.mark.e2e, pytest.mark.extended]

DESCRIPTION = {
    "cdiVersion": "0.6.0",
    "kind": "pyswarm.test/gpu",
    "devices": [
        {"name": name, "containerEdits": {"deviceNodes": [{"path": f"/dev/gpu{name}", "hostPath": source}]}}
        for name, source in (("0", "/dev/zero"), ("1", "/dev/full"))
    ],
}
STACK = """
x-base: &base
  image: busybox
  command: [sh, -c, "ls /dev | grep gpu | tr '\\n' ' '; exec sleep 1000"]
  stop_signal: KILL
services:
  all: {<<: *base, gpus: all}
  one: {<<: *base, deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: 1}]}}}}
  named: {<<: *base, devices: ["pyswarm.test/gpu=1"]}
  own:
    <<: *base
    deploy:
      replicas: 2
      resources:
        reservations:
          generic_resources: [{discrete_resource_spec: {kind: pyswarm.test/gpu, value: 1}}]
"""


@pytest.fixture
def described(shared: Cluster) -> Iterator[Cluster]:
    """A node whose agent has read a description of two devices."""
    file = Path(f"/var/run/cdi/pyswarm-test-{os.getpid()}.json")
    there = file.parent.exists()
    file.parent.mkdir(exist_ok=True)
    try:
        file.write_text(json.dumps(DESCRIPTION))
        os.kill(shared.pid("agent"), signal.SIGKILL)
        until(
            lambda: "pyswarm.test/gpu" in shared.cli("node", "inspect", "self"), "the node offers its devices"
        )
        yield shared
    finally:
        file.unlink()
        if not there:
            file.parent.rmdir()


def test_services_share_devices_or_get_them_exclusively(described: Cluster, tmp_path: Path) -> None:
    described.build("busybox", busybox_context(tmp_path))
    (tmp_path / "compose.yml").write_text(STACK)
    described.cli("stack", "deploy", "-q", "-c", str(tmp_path / "compose.yml"), "--timeout", "60s", "d")
    try:

        def seen(service: str) -> list[str]:
            return sorted(
                line.strip()
                for line in described.cli("service", "logs", "--raw", f"d_{service}").splitlines()
            )

        until(
            lambda: all(map(seen, ("all", "one", "named"))) and len(seen("own")) > 1, "all tasks have logged"
        )
        assert seen("all") == ["gpu0 gpu1"]
        assert seen("one") == ["gpu0"]
        assert seen("named") == ["gpu1"]
        assert seen("own") == ["gpu0", "gpu1"]
        described.cli("service", "scale", "-d", "d_own=3")
        until(
            lambda: "insufficient pyswarm.test/gpu" in described.cli("service", "ps", "--no-trunc", "d_own"),
            "the third task is pending",
        )
    finally:
        described.cli("stack", "rm", "d")
