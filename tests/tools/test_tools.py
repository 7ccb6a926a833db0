"""Third-party tools do their everyday jobs on a manager and a worker (`make test-tools`).

The tools run inside the lab, which has no route to the internet.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from string import Template
from urllib.parse import urlencode

import pytest

from cli.machine.lab import Machine
from pyswarm.objects import NodeState
from tests.clients.play import Engine, expected, play
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import WEB, LabCluster, web_context

pytestmark = [pytest.mark.root, pytest.mark.e2e]

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def cluster() -> Iterator[LabCluster]:
    with LabCluster("t", managers=1, workers=1) as cluster:
        cluster.lab.init("--metrics-addr", cluster.first.address)
        cluster.lab.join_all()
        cluster.build(WEB, web_context(cluster.directory))
        yield cluster


def docker_host(cluster: LabCluster) -> str:
    return f"unix://{cluster.config.docker_socket}"


def get(cluster: LabCluster, port: int, path: str, host: str = "localhost") -> str:
    """Fetch a page from the manager, on the manager. Returns "" if the request fails."""
    url = f"http://{cluster.first.address}:{port}{path}"
    return cluster.first.exec("curl", "-sf", "-m", "2", "--noproxy", "*", "-H", f"Host: {host}", url).stdout


def wait_for_answers(cluster: LabCluster, names: set[str], port: int, host: str = "localhost") -> None:
    """Wait until eight requests in a row succeed, and reach exactly the containers with these values of NODE."""
    until(
        lambda: {get(cluster, port, "/cgi-bin/who", host).partition(" ")[0] for _ in range(8)} == names,
        f"{host}:{port} is served by {sorted(names)}",
    )


@contextmanager
def running(machine: Machine, *command: str) -> Iterator[None]:
    with subprocess.Popen(machine.argv(command), env={"PATH": os.environ["PATH"]}) as process:
        try:
            yield
        finally:
            process.kill()


@pytest.mark.needs("tofu")
def test_opentofu_plans_nothing_after_an_apply(cluster: LabCluster, tmp_path: Path) -> None:
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path),
        "DOCKER_HOST": docker_host(cluster),
        "CHECKPOINT_DISABLE": "1",
    }

    def tofu(*arguments: str) -> None:
        command = cluster.first.argv(["tofu", *arguments, "-no-color", "-input=false"])
        subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=120)

    shutil.copy(HERE / "main.tf", tmp_path)
    tofu("init", f"-plugin-dir={Path(shutil.which('tofu')).parents[1] / 'plugins'}")
    for release in ("1", "2"):
        environment["TF_VAR_release"] = release
        tofu("apply", "-auto-approve")
        wait_for_answers(cluster, {f"container-{release}"}, 8081)
        wait_for_answers(cluster, {f"m1-{release}", f"w1-{release}"}, 8082)
        tofu("plan", "-detailed-exitcode")

    tofu("destroy", "-auto-approve")
    for kind in ("service", "container", "network", "volume", "secret", "config"):
        assert "tofu-" not in cluster.cli(kind, "ls")


@pytest.mark.needs("prometheus", "prometheus-node-exporter")
def test_prometheus_joins_the_node_exporters_series(cluster: LabCluster, tmp_path: Path) -> None:
    def label_values(label: str, query: str) -> list[str]:
        body = get(cluster, 9090, f"/api/v1/query?{urlencode({'query': query})}")
        series = json.loads(body)["data"]["result"] if body else []
        return sorted(sample["metric"][label] for sample in series)

    config = tmp_path / "prometheus.yml"
    template = Template((HERE / config.name).read_text())
    config.write_text(template.substitute(manager=cluster.first.address, docker_host=docker_host(cluster)))
    cluster.cli("run", "--detach", "--name", "measured", WEB)
    with ExitStack() as stack:
        stack.callback(cluster.cli, "container", "rm", "--force", "measured")
        collectors = ("--collector.disable-defaults", "--collector.uname", "--collector.meminfo")
        for machine in cluster.lab.machines:
            stack.enter_context(running(machine, "prometheus-node-exporter", *collectors))
        flags = (f"--config.file={config}", f"--storage.tsdb.path={tmp_path / 'data'}")
        stack.enter_context(running(cluster.first, "prometheus", *flags))
        until(lambda: label_values("job", "up == 1") == ["node", "node", "pyswarm"], "all targets are up")

        join = "node_memory_MemAvailable_bytes * on(instance) group_left(nodename) node_uname_info"
        assert label_values("nodename", join) == ["m1", "w1"]
        until(
            lambda: "measured" in label_values("name", "container_memory_usage_bytes"),
            "the container has metrics under its name",
        )


@pytest.mark.needs("traefik")
def test_traefik_follows_an_update_and_a_dead_worker(
    cluster: LabCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def wait_for_both_providers(*names: str) -> None:
        for host in ("swarm.test", "docker.test"):
            wait_for_answers(cluster, set(names), 8080, host)

    monkeypatch.setenv("TRAEFIK", shutil.which("traefik"))
    for release in ("1", "2"):
        monkeypatch.setenv("RELEASE", release)
        cluster.cli("stack", "deploy", "-c", str(HERE / "traefik.yml"), "proxied")
        wait_for_both_providers(f"m1-{release}", f"w1-{release}")

    worker = cluster.lab.machine("w1")
    worker.kill()
    try:
        cluster.wait_node("w1", NodeState.DOWN)
        wait_for_both_providers("m1-2")
    finally:
        worker.start()
    wait_for_both_providers("m1-2", "w1-2")
    cluster.cli("stack", "rm", "proxied")


@pytest.mark.parametrize("session", ["testcontainers_python", "testcontainers_node", "ansible_short"])
def test_session_prints_the_same_as_with_dockerd(cluster: LabCluster, session: str, tmp_path: Path) -> None:
    """Ansible's session runs its playbook twice, and the second run changes nothing."""
    engine = Engine(docker_host(cluster), 8083, inside=cluster.first.argv(["env"]))
    assert play(session, engine, tmp_path / session) == expected(session).read_text()
