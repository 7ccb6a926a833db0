"""Runs a real dockerd in its own directories, as the reference for pyswarm's Engine API."""

import contextlib
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import docker
from docker.errors import DockerException

from node_agent.storage.mounts import unmount_below
from tests.compose.differ import oracle
from tests.e2e.cluster import until

SHUTDOWN_TIMEOUT = 120
"""The seconds that dockerd's containers get to stop when it exits. Any that remain keep running without it."""


@contextlib.contextmanager
def dockerd(directory: Path, inside: Sequence[str] = (), more: Sequence[str] = ()) -> Iterator[str]:
    """Run a dockerd that touches neither the machine's networks nor another dockerd, and yield its address. It has no
    networks, unless it runs `inside` a network namespace from `namespace`. `more` adds flags."""
    program = oracle("dockerd")
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "config.json").write_text("{}")
    address = f"unix://{directory}/docker.sock"
    places = {"data-root": "data", "exec-root": "exec", "pidfile": "pid", "config-file": "config.json"}
    options = [f"--{name}={directory / place}" for name, place in places.items()]
    options += [f"--shutdown-timeout={SHUTDOWN_TIMEOUT}"]
    options += ["--cgroup-parent=/parity-docker", f"--init-path={Path(program).with_name('tini-static')}"]
    if not inside:
        options += ["--bridge=none", "--iptables=false", "--ip6tables=false"]
    elif shutil.which("iptables", path=f"{os.environ['PATH']}:/usr/sbin:/sbin") is None:
        raise SystemExit("dockerd needs iptables for its networks: apt-get install iptables")
    path = f"{Path(program).parent}:{os.environ['PATH']}:/usr/sbin:/sbin"
    with (directory / "log").open("wb") as log:
        daemon = subprocess.Popen(
            [*inside, program, "-H", address, *options, *more],
            stdout=log,
            stderr=log,
            env={**os.environ, "PATH": path},
        )
    try:
        until(lambda: _is_ready(address, daemon, directory / "log"), "dockerd answers", 60)
        yield address
    finally:
        daemon.terminate()
        daemon.wait(SHUTDOWN_TIMEOUT + 30)
        # dockerd leaves the host's network namespace mounted there once a container has used it
        unmount_below(directory)


@contextlib.contextmanager
def namespace(name: str) -> Iterator[Sequence[str]]:
    """Create a network namespace with only loopback, and yield the command prefix that enters it. (`ip netns exec`
    would hide the cgroups.)"""
    subprocess.run(["ip", "netns", "add", name], check=True)
    try:
        subprocess.run(["ip", "-n", name, "link", "set", "lo", "up"], check=True)
        yield ("nsenter", f"--net=/run/netns/{name}")
    finally:
        subprocess.run(["ip", "netns", "del", name], check=True)


def _is_ready(address: str, daemon: subprocess.Popen[bytes], log: Path) -> bool:
    assert daemon.poll() is None, f"dockerd exited: {log.read_text()[-2000:]}"
    with contextlib.suppress(DockerException, OSError), socket.socket(socket.AF_UNIX) as probe:
        probe.connect(address.removeprefix("unix://"))  # docker-py leaks the socket of a refused connection
        client = docker.DockerClient(base_url=address)
        client.close()
        return True
    return False
