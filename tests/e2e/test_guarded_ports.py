"""A container can reach services at its node's address, but not the manager's ports."""

import socket
from dataclasses import astuple

import pytest

from tests.e2e.cluster import SLEEPER, Cluster, until

pytestmark = pytest.mark.e2e


def test_a_container_does_not_reach_the_manager(shared: Cluster) -> None:
    host = ("--host", "node:host-gateway")
    shared.cli("service", "create", "-d", "--name", "curious", *host, "busybox", *SLEEPER)
    (task,) = shared.wait_running("curious", 1)

    def reaches(port: int) -> bool:
        asked = shared.run_cli("exec", task.id, "timeout", "2", "nc", "-w", "2", "node", str(port))
        return "Connection refused" not in asked.stderr

    with socket.create_server(("0.0.0.0", 0)) as other:
        assert reaches(other.getsockname()[1])
    for port in astuple(shared.config.ports):
        with socket.create_connection(("127.0.0.1", port), timeout=5):
            until(lambda port=port: not reaches(port), f"port {port} is closed")
    shared.cli("service", "rm", "curious")
