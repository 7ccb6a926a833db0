"""The README's three commands, from an unprivileged client to Debian 12 and 13 guests that have no pyswarm.

ufw is active on both. The tests share the guests and run in this order. The client's clock is not slowed like the
guests', so its timeouts are short for them: run this on an idle machine."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import ssh_connections
from tests.machines import images, registry
from tests.machines.cluster import SITE, Cluster
from tests.machines.debian import CHECKOUT, DEBIAN_12, DEBIAN_13
from tests.machines.guest import DEADLINE, Guest, Lan

FLAGS = f"--open-firewall 10.60.0.0/24 --insecure-registry {registry.ADDRESS}"
_SSH_OPTIONS = (
    *("StrictHostKeyChecking=accept-new", "KexAlgorithms=curve25519-sha256"),
    *("ConnectTimeout=120", "ServerAliveCountMax=120"),
)


class Laptop:
    """Runs the checkout's command line on the guests' LAN, in a directory with the files of SITE."""

    def __init__(self, lan: Lan, home: Path) -> None:
        self._lan, self.home = lan, home
        for name, text in SITE.items():
            (home / name).write_text(text)
        shutil.copy(images.ssh_key(), home / "key")
        options = (f"-o{each}" for each in (*_SSH_OPTIONS, f"UserKnownHostsFile={home}/known_hosts"))
        self._environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "XDG_RUNTIME_DIR": str(home),
            "PYTHONPATH": str(CHECKOUT),
            "PYSWARM_SSH": shlex.join(("ssh", "-F", "none", "-i", f"{home}/key", *options)),
        }

    def pyswarm(self, line: str, *, code: int = 0) -> str:
        """Return a command's standard output and error, once it has exited with `code`."""
        # In this user namespace the client is nobody, without capabilities, and can still read the checkout.
        nobody = ("unshare", "--map-user=65534", "--map-group=65534")
        done = subprocess.run(
            self._lan.command(*nobody, sys.executable, "-m", "cli.main", *line.split()),
            cwd=self.home,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=4 * DEADLINE,  # an installation byte-compiles all of its Python packages
        )
        print(f"$ pyswarm {line}\n{done.stdout}")
        assert done.returncode == code, done.stdout
        return done.stdout

    def close_connections(self) -> None:
        ssh_connections.close_all(self.home)


@pytest.fixture(scope="module")
def cluster(boot) -> Cluster:
    manager, worker = guests = boot(images.bare_server(DEBIAN_13), images.bare_server(DEBIAN_12))
    for guest in guests:
        guest.run("ufw allow 22/tcp && ufw --force enable")
    return Cluster(manager, (worker,))


@pytest.fixture(scope="module")
def laptop(lan: Lan) -> Iterator[Laptop]:
    with tempfile.TemporaryDirectory() as home:  # short enough for the paths of ssh's sockets
        laptop = Laptop(lan, Path(home))
        yield laptop
        laptop.close_connections()


def install(laptop: Laptop, command: str, guest: Guest) -> None:
    """Only a guest with another Python than the client's needs a package index, for the compiled dependencies."""
    output = laptop.pyswarm(f"{command} ssh://root@{guest.address} {FLAGS}")
    other_python = guest.image.debian.python != f"3.{sys.version_info.minor}"
    assert ("Downloading the Python packages" in output) == other_python
    assert "4789/udp" in guest.run("ufw status")


def test_init_installs_the_manager(cluster: Cluster, laptop: Laptop) -> None:
    install(laptop, "init", cluster.manager)


def test_node_add_installs_a_worker(cluster: Cluster, laptop: Laptop) -> None:
    install(laptop, "node add", cluster.workers[0])
    cluster.wait_for_nodes()


def test_both_nodes_serve_a_deployed_page(cluster: Cluster, laptop: Laptop) -> None:
    laptop.pyswarm("stack deploy -c compose.yml site")
    cluster.wait_for_site()


def test_a_stacks_operator_builds_and_deploys_over_ssh(cluster: Cluster, laptop: Laptop) -> None:
    laptop.pyswarm("user create ci --role operator=site")
    laptop.pyswarm("context export ci ci.context --user ci")
    laptop.pyswarm("context import ci ci.context")
    laptop.pyswarm(f"context update ci --host ssh://root@{cluster.manager.address}")
    (laptop.home / "Dockerfile").write_text(SITE["Dockerfile"].replace("echo built", "echo sandboxed"))
    laptop.pyswarm("--context ci stack deploy -c compose.yml site")
    cluster.wait_for_site()
    assert cluster.get(cluster.workers[0]) == "sandboxed"


def test_the_operators_build_cannot_use_all_of_the_nodes_memory(cluster: Cluster, laptop: Laptop) -> None:
    (laptop.home / "Dockerfile").write_text(
        f"FROM {registry.BASE_IMAGE}\nRUN dd if=/dev/zero of=/dev/null bs=1100M count=1\n"
    )
    assert "ran out of memory" in laptop.pyswarm("--context ci build -t site-greedy .", code=1)
    cluster.wait_for_nodes()
