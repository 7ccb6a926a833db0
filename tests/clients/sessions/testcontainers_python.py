"""A Testcontainers for Python session: tests create the containers that they need and leave none behind.

Needs DOCKER_HOST, and both `busybox` and the reaper's image in the engine. Prints the results.
"""

import time
import urllib.request
from pathlib import Path

import docker
from testcontainers.compose import DockerCompose
from testcontainers.core.container import DockerContainer, Reaper
from testcontainers.core.image import DockerImage
from testcontainers.core.labels import LABEL_SESSION_ID, SESSION_ID
from testcontainers.core.network import Network
from testcontainers.core.wait_strategies import (
    CompositeWaitStrategy,
    ContainerStatusWaitStrategy,
    ExecWaitStrategy,
    HealthcheckWaitStrategy,
    HttpWaitStrategy,
    LogMessageWaitStrategy,
    PortWaitStrategy,
)
from testcontainers.core.waiting_utils import wait_for_logs

SERVER = ["sh", "-c", 'mkdir -p /www; echo "$TITLE" > /www/index.html; echo ready; exec httpd -f -h /www']


def fetch(container: DockerContainer) -> str:
    address = f"http://{container.get_container_host_ip()}:{container.get_exposed_port(80)}/"
    with urllib.request.urlopen(address, timeout=60) as answer:
        return answer.read().decode().strip()


def servers() -> None:
    with (
        DockerContainer("busybox", ports=[80], env={"TITLE": "first"})
        .with_command(SERVER)
        .waiting_for(
            CompositeWaitStrategy(
                ContainerStatusWaitStrategy(),
                LogMessageWaitStrategy("ready"),
                PortWaitStrategy(80),
                HttpWaitStrategy(80),
            )
        ) as first
    ):
        print("page:", fetch(first))
        print("exec:", first.exec("cat /www/index.html"), first.exec(["sh", "-c", "echo no >&2; exit 3"]))
        print("logs:", first.get_logs())
        info = first.get_container_info()
        print("info:", info.State.Status, info.Config.Image, info.NetworkSettings is not None)
        first.get_wrapped_container().stop(timeout=0)
        first.reload()
        print("status:", first.status)


def together(folder: Path) -> None:
    (folder / "given").write_text("given to it\n")
    with Network() as network:
        database = (
            DockerContainer("busybox")
            .with_command(["sh", "-c", "nc -ll -p 5432 -e echo row"])
            .with_network(network)
            .with_network_aliases("db", "store")
            .waiting_for(ExecWaitStrategy(["sh", "-c", "nc 127.0.0.1 5432 < /dev/null | grep row"]))
        )
        with database:
            client = (
                DockerContainer("busybox")
                .with_command(
                    [
                        "sh",
                        "-c",
                        "nc db 5432 < /dev/null; nc store 5432 < /dev/null; cat /in/given /copied; df /t | tail -1",
                    ]
                )
                .with_network(network)
                .with_volume_mapping(folder, "/in")
                .with_tmpfs_mount("/t", "size=1m")
                .with_copy_into_container(b"copied into it\n", "/copied")
            )
            with client:
                print("client:", client.wait(), client.get_logs()[0].decode().split("tmpfs")[0].split("\n"))


def built(folder: Path) -> None:
    (folder / "Dockerfile").write_text(
        "FROM busybox\nARG WORD\nENV WORD=$WORD\nHEALTHCHECK --interval=100ms CMD true\nCMD echo $WORD; sleep 100\n"
    )
    with DockerImage(path=folder, tag="tc-built:1", buildargs={"WORD": "built"}) as image:
        with DockerContainer(str(image)).waiting_for(HealthcheckWaitStrategy()) as container:
            wait_for_logs(container, "built", timeout=60)
            print("image:", image.tag, container.get_logs()[0])
    print("image gone:", not docker.from_env().images.list("tc-built"))


def composed(folder: Path) -> None:
    (folder / "compose.yaml").write_text(
        """services:
  web:
    image: busybox
    command: sh -c 'mkdir /www; echo composed > /www/index.html; httpd -f -h /www'
    ports: ["80"]
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 100ms, retries: 600}
    stop_grace_period: 0s
"""
    )
    with DockerCompose(folder, wait=True) as compose:
        host, port = compose.get_service_host_and_port("web", 80)
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=60) as answer:
            print("compose:", answer.read().decode().strip(), host)
        print("exec:", compose.exec_in_container(["cat", "/www/index.html"], "web")[0].strip())
        print("state:", compose.get_container("web").State, compose.get_container("web").Health)


def left_behind() -> None:
    """The reaper removes the containers that a session leaves behind."""
    engine = docker.from_env()
    mine = {"label": f"{LABEL_SESSION_ID}={SESSION_ID}"}
    forgotten = DockerContainer("busybox", command="sleep 1000", name="tc-forgotten").start()
    print("forgotten:", forgotten.status, len(engine.containers.list(filters=mine)) >= 1)
    Reaper._socket.close()
    deadline = time.monotonic() + 60
    while engine.containers.list(all=True, filters=mine, ignore_removed=True) and time.monotonic() < deadline:
        time.sleep(0.1)
    print("reaped:", engine.containers.list(all=True, filters=mine, ignore_removed=True) == [])
    Reaper._container = None


if __name__ == "__main__":
    here = Path.cwd()
    servers()
    together(here)
    built(here)
    composed(here)
    left_behind()
