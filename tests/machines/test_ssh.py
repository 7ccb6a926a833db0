"""The README's three commands, from an unprivileged client to Debian 12 and 13 guests that have no pyswarm.

ufw is active on both. The tests share the guests and run in this order. The client's clock is not slowed like the
guests', so its timeouts are short for them: run this on an idle machine."""

import pytest

from tests import pinned
from tests.machines import checks, images, registry
from tests.machines.cluster import SITE, Cluster
from tests.machines.debian import DEBIAN_12, DEBIAN_13
from tests.machines.guest import Guest
from tests.machines.laptop import Laptop

FLAGS = f"--open-firewall 10.60.0.0/24 --insecure-registry {registry.ADDRESS}"


@pytest.fixture(scope="module")
def cluster(boot) -> Cluster:
    manager, worker = guests = boot(images.bare_server(DEBIAN_13), images.bare_server(DEBIAN_12))
    for guest in guests:
        guest.run("ufw allow 22/tcp && ufw --force enable")
    return Cluster(manager, (worker,))


def install(laptop: Laptop, command: str, guest: Guest) -> None:
    """The guest's pip gets the libraries. It does not reach conda-forge, so the client sends Python."""
    output = laptop.pyswarm(f"{command} ssh://root@{guest.address} {FLAGS}")
    python_packages = sum(file.suffix == ".conda" for file in pinned.files())
    assert f"It cannot download {python_packages} of the files" in output
    checks.check_pinned_python(guest)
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
