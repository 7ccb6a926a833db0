"""Docker's unmodified CLI and Python library work against a pyswarm cluster."""

import urllib.request
from pathlib import Path
from typing import Any

import pytest
from docker.errors import APIError, NotFound
from docker.types import SecretReference

from tests.e2e.cluster import SLEEPER, Cluster, until
from tests.e2e.conftest import Docker

pytestmark = pytest.mark.e2e

QUICK = ("--update-monitor", "10ms", "--rollback-monitor", "10ms", "--stop-grace-period", "1s")
"""Shortens the time for which Docker's client monitors a running service, which is five seconds by default."""


def test_a_service_is_managed_with_the_docker_cli(shared: Cluster, command: Docker) -> None:
    assert command("node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}") == "Ready Leader"
    command(
        "service",
        "create",
        "--quiet",
        "--name",
        "own",
        *QUICK,
        "busybox",
        "sh",
        "-c",
        "echo hello; exec sleep 999",
    )
    tasks = shared.wait_running("own", 1)
    command("service", "scale", "own=2")
    assert command("service", "ls", "--filter", "name=own", "--format", "{{.Replicas}}") == "2/2"
    assert tasks[0].id in {task.id for task in shared.running("own")}, "scaling replaced the running task"
    command("service", "update", "--quiet", "--env-add", "COLOUR=blue", "own")
    environment = ("service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Env}}", "own")
    assert command(*environment) == "[COLOUR=blue]"
    command("service", "rollback", "--quiet", "own")
    assert command(*environment) == "[]"
    until(lambda: command("service", "logs", "--raw", "own").count("hello") >= 2, "the log has both tasks")
    assert "own.1." in command("service", "logs", "own")
    assert command("service", "ps", "--filter", "desired-state=running", "-q", "own").count("\n") == 1
    command("service", "rm", "own")
    shared.wait_running("own", 0)


STACK = """
services:
  web:
    image: busybox
    command: httpd -f -h /www
    ports: ["{port}:80"]
    configs: [{{source: page, target: /www/index.html}}]
    secrets: [token]
    networks: [front]
    stop_grace_period: 1s
networks: {{front: {{}}}}
configs: {{page: {{file: ./page}}}}
secrets: {{token: {{file: ./page}}}}
"""


def test_a_stack_is_managed_with_the_docker_cli(shared: Cluster, command: Docker, tmp_path: Path) -> None:
    port = shared.config.ports.join + 7
    (tmp_path / "page").write_text("from a config\n")
    (tmp_path / "compose.yml").write_text(STACK.format(port=port))
    command("stack", "deploy", "--detach=true", "-c", str(tmp_path / "compose.yml"), "theirs")
    shared.wait_running("theirs_web", 1)

    def page() -> str | None:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=5) as answer:
                return answer.read().decode()
        except OSError:
            return None

    assert until(page, "the stack answers") == "from a config\n"
    assert command("stack", "services", "theirs", "--format", "{{.Name}} {{.Replicas}}") == "theirs_web 1/1"
    command("stack", "deploy", "--detach=true", "-c", str(tmp_path / "compose.yml"), "theirs")
    assert command("stack", "ps", "theirs", "-q").count("\n") == 0, "the same file again replaced a task"
    command("stack", "rm", "theirs")
    until(
        lambda: command("stack", "ls", "--format", "{{.Name}}") == "" and not shared.tasks("theirs_web"),
        "the stack is gone",
    )


def test_dockers_library(shared: Cluster, library: Any) -> None:
    assert library.info()["Swarm"]["LocalNodeState"] == "active"
    library.swarm.reload()
    assert library.swarm.attrs["JoinTokens"]["Worker"].startswith("SWMTKN-1-")
    assert [node.attrs["Spec"]["Role"] for node in library.nodes.list()] == ["manager"]
    secret = library.secrets.create(name="theirs", data=b"hunter2", labels={"a": "b"})
    network = library.networks.create("theirs", driver="overlay", attachable=True)
    events = library.events(decode=True, filters={"type": "service", "event": "create"})
    reference = SecretReference(secret.id, "theirs")
    service = library.services.create(
        "busybox", command=list(SLEEPER), name="py", secrets=[reference], networks=[network.id], env=["A=1"]
    )
    assert next(events)["Actor"]["Attributes"]["name"] == "py"
    events.close()
    shared.wait_running("py", 1)
    assert service.scale(2)
    shared.wait_running("py", 2)
    service.reload()
    assert service.update(env=["A=2"], fetch_current_spec=True)
    service.reload()
    assert service.attrs["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"] == ["A=2"]
    with pytest.raises(APIError, match="secret"):
        secret.remove()
    service.remove()
    shared.wait_running("py", 0)
    until(lambda: not library.services.list(filters={"name": "py"}), "the service is gone")
    secret.remove()
    network.remove()
    with pytest.raises(NotFound):
        library.services.get("py")
