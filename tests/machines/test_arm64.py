"""An emulated arm64 worker, installed over SSH, in a cluster with an amd64 manager that is not emulated.

The tests share the cluster and run in this order."""

import os
import shutil
import subprocess
import termios
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

import pytest

from cli.machine.lab import Lab, Machine
from tests import lane, pinned
from tests.machines import arm64, images, registry
from tests.machines.checks import check_confinement, check_pinned_python
from tests.machines.debian import run
from tests.machines.guest import DEADLINE, Guest, Lan, until
from tests.machines.laptop import Laptop

MANAGER = images.address_of(2)
BASE = f"{registry.ADDRESS}/busybox:multi"
PLAIN_HTTP = f"--insecure-registry {registry.ADDRESS}"
SERVE = '["sh", "-c", "mkdir -p /www; uname -m > /www/machine; exec httpd -f -p 80 -h /www"]'
FILES = {
    "Dockerfile": f"FROM {BASE}\nRUN mkdir /www && uname -m > /www/builder\nCMD {SERVE}\n",
    "Dockerfile.cross": f"""\
FROM --platform=$BUILDPLATFORM {BASE} AS build
RUN uname -m > /builder
FROM {BASE}
COPY --from=build /builder /www/builder
CMD {SERVE}
""",
    "token": "s3cret",
    "compose.yml": f"""\
services:
  intel:
    build: .
    image: {registry.ADDRESS}/intel
    init: true
    ports: ["8081:80"]
    deploy: {{mode: global}}
  arm:
    build: {{context: ., dockerfile: Dockerfile.cross}}
    image: {registry.ADDRESS}/arm
    platform: linux/arm64
    init: true
    ports: ["8082:80"]
    secrets: [token]
    volumes: [data:/data]
    mem_limit: 64m
    cpus: 0.5
    pids_limit: 50
volumes:
  data:
secrets:
  token: {{file: token}}
""",
}
SKIPPED = "service site_intel does not run on guest1 (linux/arm64), because its image is only for linux/amd64"


@dataclass(frozen=True)
class MixedCluster:
    manager: Machine
    worker: Guest
    laptop: Laptop

    def shell(self, service: str, script: str) -> str:
        return self.manager.pyswarm("exec", f"site_{service}", "sh", "-c", script, timeout=DEADLINE).strip()


@contextmanager
def native_manager(lan: Lan, name: str, subnet: str) -> Iterator[Machine]:
    """Yield the manager of a new cluster: a lab's machine with a second interface on the guests' LAN."""
    lab = Lab.up(name=name, subnet=subnet, workers=0, join=False)
    try:
        (manager,) = lab.machines
        peer = ("peer", "eth1", "netns", manager.directory / "net")
        run("ip", "-n", lan.namespace, "link", "add", "manager", "up", "master", "lan", "type", "veth", *peer)
        run(*manager.argv(["ip", "address", "add", f"{MANAGER}/24", "dev", "eth1"]))
        run(*manager.argv(["ip", "link", "set", "eth1", "up"]))
        lab.init("--advertise-addr", MANAGER, *PLAIN_HTTP.split())
        manager.pyswarm("swarm", "update", "--dispatcher-heartbeat", "1m")
        yield manager
    finally:
        lab.down()


@pytest.fixture(scope="module")
def cluster(lan: Lan, laptop: Laptop, tmp_path_factory: pytest.TempPathFactory) -> Iterator[MixedCluster]:
    assert shutil.which("qemu-system-aarch64"), "install the package qemu-system-arm"
    directory = tmp_path_factory.mktemp("arm64")
    programs = {"amd64": "/bin/busybox", "arm64": arm64.unpacked_system() / "usr/bin/busybox"}
    registry.push_base_image(lan, directory / "upload", programs, "multi")
    pinned.fill_cache(laptop.home, "aarch64")
    for name, text in FILES.items():
        (laptop.home / name).write_text(text)
    with (
        arm64.Arm64Guest(lan, 1, arm64.bare_server(), directory) as worker,
        native_manager(lan, *lane.lab("t")) as manager,
    ):
        manager.pyswarm("context", "export", "--admin", "mixed", str(laptop.home / "mixed.context"))
        laptop.pyswarm("context import mixed mixed.context")
        laptop.pyswarm("context use mixed")
        worker.wait_for_boot()
        yield MixedCluster(manager, worker, laptop)


def test_node_add_installs_the_worker_with_the_files_for_its_architecture(cluster: MixedCluster) -> None:
    output = cluster.laptop.pyswarm(f"node add ssh://root@{cluster.worker.address} {PLAIN_HTTP}")
    assert f"It cannot download {len(pinned.files('aarch64'))} of the files" in output
    check_pinned_python(cluster.worker)
    assert "aarch64" in cluster.laptop.pyswarm("node inspect --pretty guest1")


def test_each_built_service_runs_only_on_its_architecture(cluster: MixedCluster) -> None:
    assert SKIPPED in cluster.laptop.pyswarm("stack plan -c compose.yml site")
    assert SKIPPED in cluster.laptop.pyswarm("stack deploy -c compose.yml site")
    tasks = cluster.laptop.pyswarm("stack ps site --filter desired-state=running --format {{.Node}}")
    assert sorted(tasks.split()) == ["guest1", "m1"]


def test_both_nodes_serve_both_services(cluster: MixedCluster, lan: Lan) -> None:
    for address in (MANAGER, cluster.worker.address):
        for port, machine in ((8081, "x86_64"), (8082, "aarch64")):
            url = f"http://{address}:{port}/machine"
            assert until(partial(lan.get, url), url) == machine


def test_containers_reach_each_other_by_name_across_the_overlay(cluster: MixedCluster) -> None:
    request = r"printf 'GET /machine HTTP/1.0\r\n\r\n' | nc $(nslookup -type=a {} | awk '/^Address: / {{print $2}}') 80"
    assert cluster.shell("arm", request.format("intel.")).endswith("x86_64")
    assert cluster.shell("intel", request.format("arm.")).endswith("aarch64")


def test_the_container_is_confined(cluster: MixedCluster) -> None:
    check_confinement(cluster.worker)
    # The kernel allows both calls to everyone. The filter refuses the first, and allows the second by its argument.
    assert "not permitted" in cluster.shell("arm", "unshare -U true 2>&1 || true")
    assert cluster.shell("arm", "linux32 uname -m") == "armv8l"
    assert cluster.shell("arm", "cat /run/secrets/token") == "s3cret"


def test_copying_and_logs_work(cluster: MixedCluster) -> None:
    cluster.laptop.pyswarm("cp token site_arm:/data/copied")
    assert cluster.shell("arm", "cat /data/copied") == "s3cret"
    cluster.shell("arm", "echo logged > /proc/1/fd/1")
    until(lambda: "logged" in cluster.laptop.pyswarm("service logs site_arm"), "the line is in the log")


def test_a_terminal_has_its_size(cluster: MixedCluster) -> None:
    master, slave = os.openpty()
    with os.fdopen(master, "rb", buffering=0) as screen, os.fdopen(slave) as terminal:
        termios.tcsetwinsize(terminal, (31, 97))
        command = cluster.manager.argv(["pyswarm", "exec", "-it", "site_arm", "stty", "size"])
        subprocess.run(
            command,
            stdin=terminal,
            stdout=terminal,
            env=cluster.manager.environment,
            timeout=DEADLINE,
            check=True,
        )
        os.set_blocking(master, False)
        assert screen.read(100) == b"31 97\r\n"


def test_the_worker_builds(cluster: MixedCluster) -> None:
    cluster.laptop.pyswarm(f"build --node guest1 -t {registry.ADDRESS}/native .")
    placement = "--constraint node.hostname==guest1 --no-resolve-image"
    cluster.laptop.pyswarm(f"service create --name site_native {placement} {registry.ADDRESS}/native")
    assert cluster.shell("native", "cat /www/builder") == "aarch64"
    cluster.laptop.pyswarm("service rm site_native")


def test_our_system_call_numbers_are_those_of_arm64(cluster: MixedCluster) -> None:
    script = """
import ctypes
from node_agent.archive import archive_helper
from node_agent.network import namespaces
from node_agent.network.tunnel import device
from node_agent.storage import confined, mounts
from pyswarm.host import syscalls
number = ctypes.CDLL("libseccomp.so.2").seccomp_syscall_resolve_name
for module in (namespaces, confined, mounts, syscalls):
    names = [name for name in vars(module) if name.startswith("_SYS_")]
    assert names, module
    for name in names:
        assert getattr(module, name) == number(name[5:].lower().encode()), name
assert device._PIDFD_GETFD == number(b"pidfd_getfd")
assert (archive_helper._OPEN_TREE, archive_helper._MOVE_MOUNT) == (number(b"open_tree"), number(b"move_mount"))
"""
    cluster.worker.run("/usr/lib/pyswarm/bin/python -", script)
