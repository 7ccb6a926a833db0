"""A fresh Debian 12 guest that runs Docker and a fresh Debian 13 guest, each once as manager and once as worker.

The tests share the guests and run in this order. After each of them, Docker's container must be undisturbed.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from ipaddress import ip_address, ip_network

import pytest

from tests.machines import checks, images, registry
from tests.machines.cluster import SITE, Cluster, install_package, server_pid
from tests.machines.debian import DEBIAN_12, DEBIAN_13, SUPPORTED
from tests.machines.guest import Guest, until

ENCRYPTED = f"""\
services:
  web:
    image: {registry.BASE_IMAGE}
    init: true
    command: sh -c "echo confidential > /index.html; exec httpd -f -p 81 -h /"
    deploy: {{mode: global}}
networks:
  default:
    driver_opts: {{encrypted: "true"}}
"""
IPVLAN_RANGE = "10.60.0.128/28"
IPVLAN = f"""\
services:
  web:
    image: {registry.BASE_IMAGE}
    init: true
    command: sh -c "echo direct > /index.html; exec httpd -f -p 82 -h /"
    deploy: {{mode: global}}
networks:
  default:
    driver: ipvlan
    driver_opts: {{parent: eth0}}
    ipam:
      config: [{{subnet: 10.60.0.0/24, gateway: {images.GATEWAY}, ip_range: {IPVLAN_RANGE}}}]
"""
UFW_OPENINGS = ("22/tcp", "2377:2380/tcp", "4789", "4790/udp")


class DockerContainer:
    """A web server that the guest's own dockerd runs, since before pyswarm was installed."""

    def __init__(self, guest: Guest) -> None:
        self.guest = guest
        guest.write("/etc/docker", {"daemon.json": f'{{"insecure-registries": ["{registry.ADDRESS}"]}}'})
        guest.run("systemctl restart docker")
        guest.run(
            f"docker run --detach --init --name own --restart always --publish 9090:90 {registry.BASE_IMAGE} "
            "sh -c 'echo docker > /index.html; exec httpd -f -p 90 -h /'"
        )
        self.note_boot()

    def note_boot(self) -> None:
        until(self._get, "Docker's container answers")
        self._started = self._start_time()

    def check_undisturbed(self) -> None:
        assert self._start_time() == self._started
        assert self._get() == "docker"

    def _get(self) -> str:
        return self.guest.lan.get(f"http://{self.guest.address}:9090/")

    def _start_time(self) -> str:
        return self.guest.run("docker inspect --format '{{.State.Running}} {{.State.StartedAt}}' own")


@pytest.fixture(scope="module")
def guests(boot) -> list[Guest]:
    return boot(images.fresh_server(DEBIAN_12, docker=True), images.fresh_server(DEBIAN_13))


@pytest.fixture(scope="module")
def docker(guests: list[Guest]) -> DockerContainer:
    return DockerContainer(guests[0])


@pytest.fixture(scope="module")
def installed(guests: list[Guest], docker: DockerContainer) -> list[Guest]:
    with ThreadPoolExecutor() as pool:
        list(pool.map(install_package, guests))
    return guests


@pytest.fixture(scope="module", params=SUPPORTED, ids="{}-manager".format)
def cluster(request: pytest.FixtureRequest, installed: list[Guest]) -> Cluster:
    manager, worker = sorted(installed, key=lambda guest: guest.image.debian != request.param)
    cluster = Cluster(manager, (worker,))
    for guest in installed:
        guest.run("[ ! -e /var/lib/pyswarm/node.json ] || pyswarm leave --force --purge")
    cluster.form()
    cluster.deploy("site", SITE)
    return cluster


@pytest.fixture(autouse=True)
def docker_is_undisturbed(docker: DockerContainer) -> Iterator[None]:
    yield
    docker.check_undisturbed()


def test_the_package_installs_beside_docker(installed: list[Guest]) -> None:
    for guest in installed:
        assert guest.run("pyswarm --version").startswith("pyswarm")
        assert guest.run("systemctl is-active etcd || true") == "inactive", (
            "Debian's etcd service would take the managers' ports"
        )


def test_a_stack_built_on_a_base_from_a_registry_answers_on_both_nodes(cluster: Cluster) -> None:
    checks.check_site(cluster)


def test_the_stack_returns_after_a_reboot(cluster: Cluster, docker: DockerContainer) -> None:
    checks.check_reboot(cluster)
    docker.note_boot()


def test_containers_are_limited_and_confined(cluster: Cluster) -> None:
    for node in cluster.nodes:
        checks.check_confinement(node)


def test_an_oom_kill_is_reported(cluster: Cluster) -> None:
    checks.check_oom_kill_is_reported(cluster)


def test_an_encrypted_network_hides_its_traffic(cluster: Cluster) -> None:
    cluster.deploy("vault", {"compose.yml": ENCRYPTED})
    manager, worker = cluster.nodes
    url = f"http://{_container_address(worker, 81)}:81/"
    fetch = f"nsenter --net --target {server_pid(manager, 81)} curl -fsS --max-time 20 {url}"
    assert until(lambda: manager.run(fetch), "the task on the other node answers") == "confidential"
    cluster.wait_for_site()
    packets = manager.packets.read_bytes()
    assert b"GET /node" in packets, "the capture shows unencrypted requests"
    assert b"confidential" not in packets
    cluster.pyswarm("stack rm vault")


def test_tasks_on_an_ipvlan_network_have_addresses_of_the_lan(cluster: Cluster) -> None:
    cluster.deploy("direct", {"compose.yml": IPVLAN})
    for node in cluster.nodes:
        address = _container_address(node, 82)
        assert ip_address(address) in ip_network(IPVLAN_RANGE)
        assert until(partial(node.lan.get, f"http://{address}:82/"), f"{address} answers") == "direct"
    cluster.pyswarm("stack rm direct")


def _container_address(node: Guest, port: int) -> str:
    shown = node.run(f"nsenter --net --target {server_pid(node, port)} ip -4 -brief address show eth0")
    return shown.split()[2].partition("/")[0]


def test_published_ports_survive_an_nftables_restart(cluster: Cluster, docker: DockerContainer) -> None:
    # Only on the guest without Docker, which does not restore its own rules.
    (node,) = (node for node in cluster.nodes if node is not docker.guest)
    checks.check_nftables_restart(cluster, node)


def test_published_ports_answer_behind_ufw(cluster: Cluster) -> None:
    openings = " && ".join(f"ufw allow {port}" for port in UFW_OPENINGS)
    for node in cluster.nodes:
        node.run(f"{openings} && ufw --force enable")
        assert "deny (routed)" in node.run("ufw status verbose")
    cluster.wait_for_site()
    cluster.wait_for_nodes()
    for node in cluster.nodes:
        node.run("ufw disable")


def test_the_stack_returns_after_a_power_cut(cluster: Cluster, docker: DockerContainer) -> None:
    checks.check_power_cut(cluster)
    docker.note_boot()


def test_purge_leaves_only_the_volumes(installed: list[Guest]) -> None:
    for guest in installed:
        checks.check_purge(guest)
