"""The operator of one stack builds and deploys it, and the build has no access to the node."""

import socket
from pathlib import Path

import pytest

from node_agent.sandbox.jail import FIRST_ID
from tests.e2e.cluster import Cluster, busybox_context
from tests.e2e.contexts import context_of, remote_cli

pytestmark = [pytest.mark.e2e, pytest.mark.root]

STACK = """\
services:
  web:
    build: {context: ., extra_hosts: ["node:host-gateway"]}
    extra_hosts: ["node:host-gateway"]
    stop_grace_period: 100ms
"""
STEPS = """\
RUN cat /proc/self/uid_map > /uid_map && touch /owned && chown 100000:7 /owned
RUN grep -w node /etc/hosts > /gateway
RUN ip route > /routes; nc -w 5 127.0.0.1 {port} < /dev/null; echo $? > /loopback
"""


def test_an_operator_builds_in_a_sandbox(shared: Cluster, tmp_path: Path) -> None:
    shared.cli("user", "create", "ci", "--role", "operator=boxed")
    home, context = context_of(shared, "ci", tmp_path), busybox_context(tmp_path)
    (context / "compose.yml").write_text(STACK)
    with socket.create_server(("127.0.0.1", 0)) as on_the_node:
        with (context / "Dockerfile").open("a") as file:
            file.write(STEPS.format(port=on_the_node.getsockname()[1]))
        deployed = remote_cli(home, "stack", "deploy", "-c", str(context / "compose.yml"), "boxed")
        assert deployed.returncode == 0, deployed.stderr
        on_the_node.setblocking(False)
        with pytest.raises(BlockingIOError):
            on_the_node.accept()

    def inside(*command: str) -> list[str]:
        return shared.cli("exec", "boxed_web.1", *command).split()

    assert inside("cat", "/uid_map")[:2] == ["0", str(FIRST_ID)]
    assert inside("stat", "-c", "%u:%g", "/bin/busybox", "/owned") == ["0:0", "100000:7"]
    assert inside("cat", "/loopback") == ["1"] and "default" in inside("cat", "/routes")
    assert inside("cat", "/gateway") == inside("grep", "-w", "node", "/etc/hosts"), (
        "host-gateway resolves as in a container"
    )

    again = remote_cli(home, "build", "-t", "boxed-web", str(context))
    assert again.returncode == 0 and "Using cache" in again.stdout + again.stderr, again
    assert "may not build busybox" in remote_cli(home, "build", "-t", "busybox", str(context)).stderr

    with (context / "Dockerfile").open("w") as file:
        file.write('FROM scratch\nCOPY busybox /\nRUN ["/busybox", "false"]\n')
    failed = remote_cli(home, "build", "-t", "boxed-web", str(context))
    assert failed.returncode == 1 and "exit status 1" in failed.stderr, failed

    assert remote_cli(home, "stack", "rm", "boxed").returncode == 0
    shared.cli("user", "rm", "ci")
