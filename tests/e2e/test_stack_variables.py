"""Generated and SOPS-encrypted values reach real containers, and a plan leaves those containers alone."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster
from tests.sops_files import encrypted_to

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(900)]

STACK = "variables"
GENERATED = """
x-pyswarm:
  generate: [DB_PASSWORD]
x-service: &service
  image: busybox
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1ms}}
services:
  web:
    <<: *service
    environment: {RELEASE: first, PASSWORD: "${DB_PASSWORD}"}
  db:
    <<: *service
    environment: {RELEASE: first}
    secrets: [password]
secrets:
  password: {environment: DB_PASSWORD}
"""
ENCRYPTED = """
services:
  web:
    image: busybox
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 1ms}}
    environment: {PASSWORD: "${PASSWORD}"}
    secrets: [key]
secrets:
  key: {file: key.der}
"""


@pytest.fixture
def cluster(shared: Cluster) -> Iterator[Cluster]:
    yield shared
    shared.cli("stack", "rm", STACK, ok=False)
    shared.cli("stack", "env", "unset", STACK, "--all", ok=False)


def stack(cluster: Cluster, project: Path, *arguments: str, code: int = 0) -> str:
    """Run `pyswarm stack ARGUMENTS` on the project, and return all that it prints."""
    done = cluster.run_cli("stack", *arguments, "-p", STACK, cwd=project)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def shell(cluster: Cluster, service: str, script: str) -> list[str]:
    """Return the words that a script prints in the service's container."""
    (task,) = cluster.wait_running(f"{STACK}_{service}", 1)
    return cluster.cli("exec", task.id, "sh", "-c", script).split()


def test_a_generated_password_outlasts_a_plan_and_a_deploy(cluster: Cluster, tmp_path: Path) -> None:
    def seen() -> list[list[str]]:
        """Return the release and the password of each container."""
        return [
            shell(cluster, "web", "echo $RELEASE $PASSWORD"),
            shell(cluster, "db", "echo $RELEASE; cat /run/secrets/password"),
        ]

    (tmp_path / "compose.yml").write_text(GENERATED)
    output = stack(cluster, tmp_path, "deploy")
    web, db = seen()
    password = web[-1]
    assert re.fullmatch("[A-Za-z0-9]{32}", password)
    assert web == db == ["first", password]

    (tmp_path / "compose.yml").write_text(GENERATED.replace("first", "second"))
    specs = {name: cluster.service(name).spec for name in (f"{STACK}_web", f"{STACK}_db")}
    plan = stack(cluster, tmp_path, "plan", "--reveal", "--detailed-exitcode", code=3)
    assert len(re.findall("RELEASE.*first.*second", plan)) == 2 and all(name in plan for name in specs), plan
    assert seen() == [["first", password]] * 2
    assert {name: cluster.service(name).spec for name in specs} == specs, "no update is on its way"

    output += plan + stack(cluster, tmp_path, "deploy")
    assert seen() == [["second", password]] * 2
    assert password not in output


def test_the_cluster_decrypts_files_for_the_stacks_key(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("SOPS_AGE_KEY", "SOPS_AGE_KEY_FILE"):
        monkeypatch.delenv(name, raising=False)
    key = cluster.cli("stack", "key", STACK).strip()
    (tmp_path / "compose.yml").write_text(ENCRYPTED)
    for name in ("app.env", "key.der"):
        (tmp_path / name).write_text(encrypted_to(key, name))

    output = stack(cluster, tmp_path, "deploy", "--env-file", "app.env")
    variable, secret = shell(cluster, "web", "echo $PASSWORD; xxd -p /run/secrets/key")
    assert (variable, bytes.fromhex(secret)) == ("opensesame", b"opensesame\0\xff\r\n")
    assert "opensesame" not in output
