"""docker run, cp, build and docker compose, unchanged, on a cluster of pyswarm's."""

import os
import subprocess
import tarfile
import urllib.request
from pathlib import Path

import docker
import pytest

from tests.compose.differ import oracle
from tests.e2e.cluster import SLEEPER, Cluster, until
from tests.e2e.conftest import Docker

pytestmark = pytest.mark.e2e


def _fetch(port: int) -> str | None:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=5) as answer:
            return answer.read().decode()
    except OSError:
        return None


def test_docker_run_passes_input_and_exit_codes(command: Docker) -> None:
    assert command("run", "--rm", "-i", "busybox", "wc", "-c", input="four") == "4"
    command("run", "--rm", "busybox", "sh", "-c", "exit 3", code=3)
    command("run", "--name", "bad", "busybox", "no-such-command", code=127)
    command("rm", "bad")


def test_leaving_attach_keeps_the_container_running(shared: Cluster, command: Docker) -> None:
    script = "(while echo .; do sleep 0.05; done) & read word || exit 3; exit 5"
    made = command("run", "-d", "-i", "--name", "held", "busybox", "sh", "-c", script)
    environment = {**os.environ, "DOCKER_HOST": f"unix://{shared.config.docker_socket}"}
    for arguments in ((), ("--no-stdin",), ()):
        with subprocess.Popen(
            [oracle("docker"), "attach", *arguments, "held"],
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as client:
            assert client.stdout is not None
            assert client.stdout.read(1) == b".", "the container is running"
            client.kill()
    assert command("ps", "-q", "--no-trunc", "--filter", "name=held") == made
    command("rm", "-f", "held")


def test_a_container_from_run_to_rm(shared: Cluster, command: Docker, tmp_path: Path) -> None:
    port = shared.config.ports.join + 8
    asked = ("--name", "own1", "-p", f"{port}:80", "-v", "own1:/www")
    made = command("run", "-d", *asked, "busybox", "httpd", "-f", "-h", "/www")
    (tmp_path / "index.html").write_text("copied in\n")
    command("cp", str(tmp_path / "index.html"), "own1:/www/")
    assert until(lambda: _fetch(port), "the published port answers") == "copied in\n"
    command("cp", "own1:/www/index.html", str(tmp_path / "out"))
    assert (tmp_path / "out").read_text() == "copied in\n"
    assert "httpd" in command("top", "own1")
    assert command("service", "ls", "-q", "--filter", "name=own1") == "", (
        "a standalone container is not listed as a service"
    )
    command("stop", "-t", "0", "own1")
    assert command("ps", "-a", "--filter", "name=own1", "--format", "{{.State}}") == "exited"
    command("rename", "own1", "own2")
    command("start", "own2")
    assert command("ps", "--no-trunc", "--filter", "name=own2", "--format", "{{.ID}}") == made, (
        "the container ID changed"
    )
    assert until(lambda: _fetch(port), "the volume and the port are unchanged") == "copied in\n"
    command("rm", "own2", code=1)
    command("rm", "-f", "own2")
    command("volume", "rm", "own1")
    assert command("ps", "-aq", "--filter", "name=own") == ""


PROJECT = """
services:
  web:
    image: busybox
    command: httpd -f -h /www
    ports: ["{port}:80"]
    environment: {{VERSION: "{version}"}}
    configs: [{{source: page, target: /www/index.html}}]
    stop_grace_period: 0s
  once:
    image: busybox
    command: wget -qO- http://site/
    links: ["web:site"]
    depends_on: [web]
configs: {{page: {{content: "version {version}"}}}}
"""


def test_docker_compose(shared: Cluster, command: Docker, tmp_path: Path) -> None:
    """The real Compose plugin creates the containers, recreates those that changed, prints their logs, and removes
    everything."""
    port, file = shared.config.ports.join + 9, tmp_path / "compose.yml"
    compose = ("compose", "--project-name", "plug", "--file", str(file))
    file.write_text(PROJECT.format(port=port, version=1))
    command(*compose, "up", "--detach", "web")
    assert until(lambda: _fetch(port), "the project answers") == "version 1"
    file.write_text(PROJECT.format(port=port, version=2))
    output = command(*compose, "up", "--abort-on-container-exit", "--no-color")
    assert "version 2" in output
    command(*compose, "down", "--volumes")
    assert command("ps", "-aq", "--filter", "label=com.docker.compose.project=plug") == ""
    assert command("network", "ls", "-q", "--filter", "name=plug") == ""


def test_inspecting_a_container_and_pausing_it(shared: Cluster, command: Docker) -> None:
    script = "echo new > /new; rm /bin/wc; mkdir /www/in; exec sleep 999"
    command("run", "--detach", "--name", "looked", "busybox", "sh", "-c", script)
    until(lambda: " sh -c " not in command("top", "looked"), "the script is done")
    assert command("diff", "looked").splitlines() == ["C /bin", "D /bin/wc", "A /new", "C /www", "A /www/in"]
    assert command("inspect", "-f", "{{.State.Pid}}", "looked").strip() in command("top", "looked").split()
    assert command("top", "looked", "-o", "pid,comm").split()[-1] == "sleep"
    use = command("stats", "--no-stream", "--format", "{{.Name}} {{.PIDs}}")
    assert use == "looked 1", "docker's client waits only two seconds for the first stats"
    command("pause", "looked")
    assert "(Paused)" in command("ps", "--filter", "status=paused", "--format", "{{.Status}}")
    assert command("info", "--format", "{{.ContainersPaused}} {{gt .Images 0}}") == "1 true"
    command("exec", "looked", "true", code=1)
    command("unpause", "looked")
    command("exec", "looked", "true")
    command("pause", "looked")
    command("stop", "--time", "0", "looked")
    command("rm", "looked")


@pytest.mark.extended
def test_a_paused_container_of_a_service(shared: Cluster) -> None:
    shared.cli("service", "create", "--name", "frozen", "busybox", *SLEEPER)
    shared.cli("pause", "frozen")
    assert "(Paused)" in shared.cli("ps", "--filter", "name=frozen", "--format", "{{.Status}}")
    shared.cli("unpause", "frozen")
    assert "sleep 1000" in shared.cli("top", "frozen")
    assert shared.cli("diff", "frozen") == ""
    shared.cli("pause", "frozen")
    shared.cli("kill", "frozen")
    shared.wait_running("frozen", 1)
    shared.cli("service", "rm", "frozen")


def test_disk_use(shared: Cluster, command: Docker) -> None:
    command("image", "prune", "--force")  # other modules leave untagged images and build cache
    command("builder", "prune", "--all", "--force")
    command(
        "run",
        "--detach",
        "--name",
        "sized",
        "busybox",
        "sh",
        "-c",
        "head -c 1000000 /dev/zero > /f; sleep 999",
    )
    until(lambda: command("ps", "--size", "--format", "{{.Size}}").startswith("1MB"), "the file is written")
    rows = dict(
        line.split(" ", 1)
        for line in command("system", "df", "--format", "{{.Type}} {{.Active}} {{.Size}}").splitlines()
    )
    size = command("images", "--format", "{{.Size}}", "busybox")
    active, total = rows["Images"].removesuffix("MB").split()
    assert active == "1"
    # `images` rounds to three digits, and `system df` to four.
    assert float(total) == pytest.approx(float(size.removesuffix("MB")), abs=0.01), "shared layers count once"
    assert rows["Containers"] == "1 1MB"
    command("rm", "--force", "sized")


@pytest.mark.extended
def test_a_container_is_committed_to_an_image(shared: Cluster, command: Docker) -> None:
    script = "echo new > /new; rm /bin/wc; rm -r /www; mkdir /www; touch /www/in; exec sleep 999"
    asked = ("--env", 'PRICE=5$ "net"', "--label", "a=b", "--workdir", "/tmp")
    command("run", "--detach", "--name", "made", *asked, "busybox", "sh", "-c", script)
    until(lambda: " sh -c " not in command("top", "made"), "the script is done")
    made = command(
        "commit", "--author", "me", "--message", "why", "--change", "ENV MORE=1", "made", "ofmade:1"
    )
    assert made == command("image", "inspect", "--format", "{{.Id}}", "ofmade:1")
    assert command("ps", "--filter", "name=made", "--format", "{{.State}}") == "running", (
        "the container keeps running"
    )
    inspect_script = 'cat /new; ls /www; test -e /bin/wc || echo gone; pwd; echo "$PRICE" $MORE'
    shown = command("run", "--rm", "ofmade:1", "sh", "-c", inspect_script)
    assert shown.splitlines() == ["new", "in", "gone", "/tmp", '5$ "net" 1']
    assert command("image", "inspect", "--format", "{{.Author}} {{.Config.Labels.a}}", "ofmade:1") == "me b"
    assert script in command("image", "inspect", "--format", '{{join .Config.Cmd " "}}', "ofmade:1")
    client = docker.APIClient(f"unix://{shared.config.docker_socket}", version="1.44")
    id = command("ps", "--no-trunc", "--quiet", "--filter", "name=made")
    assert client.inspect_image("ofmade:1")["Container"] == id, "older API versions get this field"
    client.close()
    command("rm", "--force", "made")
    command("rmi", "ofmade:1")


@pytest.mark.extended
def test_the_files_of_a_container_that_does_not_run(command: Docker, tmp_path: Path) -> None:
    """They exist from the container's creation until its removal, across all its runs."""
    (tmp_path / "in" / "empty").mkdir(parents=True)
    (tmp_path / "in" / "link").symlink_to("/etc/given")
    (tmp_path / "given").write_text("given\n")
    script = (
        "cat /in/link; ls -d /in/empty; echo $((`cat /runs 2>/dev/null`+1)) > /runs; echo kept > /data/kept"
    )
    command("create", "--name", "job", "-v", "job:/data", "busybox", "sh", "-c", script)
    command("cp", f"{tmp_path}/in", "job:/in")
    command("cp", f"{tmp_path}/given", "job:/etc/given")
    command("cp", "job:/bin/busybox", str(tmp_path))
    assert (tmp_path / "busybox").stat().st_size > 100_000
    for runs in ("1", "2"):
        assert command("start", "--attach", "job").splitlines() == ["given", "/in/empty"]
        command("cp", "job:/runs", str(tmp_path))
        assert (tmp_path / "runs").read_text().strip() == runs
    command("cp", "job:/data/kept", str(tmp_path))
    assert "A /runs" in command("diff", "job").splitlines()
    command("export", "--output", f"{tmp_path}/all.tar", "job")
    with tarfile.open(tmp_path / "all.tar") as tar:
        assert {"runs", "in/empty", "data"} <= set(tar.getnames()) and "data/kept" not in tar.getnames()
    command("commit", "job", "ofjob")
    assert command("run", "--rm", "ofjob", "cat", "/runs") == "2"
    command("volume", "rm", "job", code=1)
    command("rm", "--link", "job", code=1)
    command("rm", "job")
    command("volume", "rm", "job")
    command("rmi", "ofjob")


def test_a_large_upload_arrives_whole_or_is_refused_in_dockers_wording(
    shared: Cluster, command: Docker, tmp_path: Path
) -> None:
    large = tmp_path / "large"
    large.write_bytes(os.urandom(20_000_003))
    mounts = ("--read-only", "-v", "/open", "-v", "closed:/closed:ro")
    command("run", "--detach", "--name", "taker", *mounts, "busybox", "sleep", "1000")
    command("cp", str(large), "taker:/open")
    command("cp", "taker:/open/large", str(tmp_path / "back"))
    assert (tmp_path / "back").read_bytes() == large.read_bytes()
    for place, what in (("/", "container rootfs"), ("/closed", "mounted volume")):
        arguments = ("-H", f"unix://{shared.config.docker_socket}", "cp", large, f"taker:{place}")
        done = subprocess.run([oracle("docker"), *arguments], capture_output=True, text=True, check=False)
        assert done.returncode == 1 and f"{what} is marked read-only" in done.stderr
    command("rm", "--force", "--volumes", "taker")
    command("volume", "rm", "closed")


def test_a_completed_call_is_visible_to_the_next(shared: Cluster) -> None:
    engine = docker.DockerClient(base_url=f"unix://{shared.config.docker_socket}")
    container = engine.containers.run("busybox", SLEEPER, detach=True)
    container.pause()
    assert engine.containers.get(container.id).status == "paused"
    container.unpause()
    began = engine.containers.get(container.id).attrs["State"]["StartedAt"]
    container.restart(timeout=0)
    now = engine.containers.get(container.id).attrs["State"]
    assert (now["Status"], now["StartedAt"] != began) == ("running", True)
    container.kill()
    container.remove()
    assert container.id not in [each.id for each in engine.containers.list(all=True)]
    engine.close()


def test_a_custom_stop_signal(command: Docker) -> None:
    script = "trap 'echo asked; exit 5' INT; echo up; while :; do sleep 0.1; done"
    command("run", "--detach", "--name", "asked", "busybox", "sh", "-c", script)
    until(lambda: command("logs", "asked") == "up", "the signal handler is installed")
    command("stop", "--signal", "INT", "asked")
    assert command("inspect", "--format", "{{.State.ExitCode}}", "asked") == "5"
    command("rm", "asked")


def test_networks_and_limits_change_while_a_container_runs(shared: Cluster, command: Docker) -> None:
    port = shared.config.ports.join + 7
    command("network", "create", "moved1")
    command("network", "create", "moved2")
    command("run", "--detach", "--name", "peer", "--network", "moved1", "busybox", "sleep", "999")
    command(
        "run",
        "--detach",
        "--name",
        "mover",
        "--publish",
        f"{port}:80",
        "busybox",
        "httpd",
        "-f",
        "-h",
        "/www",
    )
    command("exec", "mover", "sh", "-c", "echo here > /www/index.html")
    command("network", "connect", "--alias", "me", "moved1", "mover")
    command("exec", "peer", "ping", "-c1", "-W60", "me")
    command("network", "disconnect", "bridge", "mover")
    command("network", "connect", "moved2", "mover")
    command("restart", "--time", "0", "mover")
    command("exec", "peer", "ping", "-c1", "-W60", "me")
    links = command("exec", "mover", "ip", "-4", "-o", "addr").splitlines()
    assert len(links) == 3, "loopback, plus one interface per network"
    assert until(lambda: _fetch(port), "the port is still published") == "here\n"
    command("network", "connect", "--ip", "203.0.113.1", "moved1", "peer", code=1)
    command("update", "--memory", "64m", "--restart", "unless-stopped", "mover")
    asked = "{{.HostConfig.Memory}} {{.HostConfig.RestartPolicy.Name}} {{.State.Running}}"
    assert command("inspect", "--format", asked, "mover") == f"{64 << 20} unless-stopped true"
    command("rm", "--force", "peer", "mover")
    command("network", "rm", "moved1", "moved2")


def test_container_actions_produce_events(shared: Cluster, command: Docker) -> None:
    engine = docker.DockerClient(base_url=f"unix://{shared.config.docker_socket}")
    stream = engine.events(decode=True, filters={"type": ["container", "volume"]})
    command("volume", "create", "told")
    command("run", "--name", "told1", "busybox", "true")
    command("rename", "told1", "told2")
    command("rm", "told2")
    actions = []
    while "destroy" not in actions:
        actions.append(next(stream)["Action"])
    assert actions == ["create", "create", "attach", "start", "die", "rename", "destroy"]
    stream.close()
    engine.close()
    command("volume", "rm", "told")


def test_a_container_that_cannot_start_is_reported_and_removed(shared: Cluster, command: Docker) -> None:
    port = shared.config.ports.join + 7
    command("run", "--detach", "--name", "first", "--publish", f"{port}:80", "busybox", "sleep", "999")
    command("run", "--rm", "--publish", f"{port}:80", "busybox", "true", code=125)
    command("run", "--rm", "--volume-driver", "nosuch", "--volume", "q:/x", "busybox", "true", code=125)
    assert command("ps", "--all", "--quiet").count("\n") == 0, "only the first container remains"
    command("rm", "--force", "first")
