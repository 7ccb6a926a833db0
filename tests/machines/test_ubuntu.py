"""Installation over SSH on a guest that is set up as Ubuntu's cloud images are, and a domain that it keeps serving.

The tests share the guest and run in this order. The client's clock is not slowed like the guest's, so its timeouts are
short for the guest: run this on an idle machine."""

import json
from collections.abc import Iterator

import pytest

from tests.machines import checks, images, registry, ubuntu
from tests.machines.cluster import SITE, Cluster, server_pid
from tests.machines.guest import Guest, until
from tests.machines.laptop import Laptop

DOMAIN = "site.test"
INIT = (
    f"init ssh://{ubuntu.LOGIN}@{images.address_of(1)} --open-firewall 10.60.0.0/24 "
    f"--insecure-registry {registry.ADDRESS}"
)


@pytest.fixture(scope="module")
def cluster(boot, lan, tmp_path_factory) -> Iterator[Cluster]:
    with ubuntu.name_server(lan, tmp_path_factory.mktemp("dns")):
        (guest,) = boot(ubuntu.cloud_server())
        until(lambda: guest.run("test -e /run/cloud-init/result.json && echo done"), "cloud-init finishes")
        yield Cluster(guest)


def look_up(name: str) -> str:
    """Return a shell command that fails unless the provider's name server answers for the name."""
    return f"nslookup -type=a {name}.{ubuntu.SEARCH_DOMAIN} | grep -F 'Address: {images.GATEWAY}'"


def check_serving(cluster: Cluster, laptop: Laptop, name: str) -> None:
    """The published port and the domain answer, and the container resolves a name that no cache has yet."""
    guest = cluster.manager
    cluster.wait_for_site()
    https = ("--cacert", laptop.home / "ca.pem", "--resolve", f"{DOMAIN}:443:{guest.address}")
    until(lambda: guest.lan.get(f"https://{DOMAIN}/node", *https) == guest.name, "the domain answers")
    in_container = f"nsenter --target {server_pid(guest)} --net --mount --root /bin/sh"
    until(lambda: guest.run(in_container, look_up(name)), "the container resolves an external name")


def node_processes(guest: Guest) -> str:
    """Return the ids of the daemons, etcd, HAProxy and the container. Its httpd forks for each connection."""
    daemons = "systemctl show --value --property MainPID pyswarm-manager pyswarm-agent"
    return guest.run(f"{daemons} && pgrep -x etcd && pgrep -ox haproxy && pgrep -ox httpd")


def test_the_guest_is_set_up_as_a_cloud_image(cluster: Cluster) -> None:
    guest = cluster.manager
    assert '"errors": []' in guest.run("cat /run/cloud-init/result.json")
    assert guest.run("cat /run/cloud-init/cloud-id") == "nocloud"
    assert guest.run("grep ^nameserver /etc/resolv.conf") == "nameserver 127.0.0.53"
    assert "/run/systemd/network/10-netplan-eth0.network" in guest.run("networkctl status eth0")
    assert "Default: deny (incoming)" in guest.run("ufw status verbose")
    assert guest.run("aa-enabled") == "Yes"


def test_ubuntu_22_04_is_refused_before_anything_changes(cluster: Cluster, laptop: Laptop) -> None:
    guest = cluster.manager
    original = guest.run("cat /usr/lib/os-release")
    guest.write("/usr/lib", {"os-release": ubuntu.os_release("22.04", "jammy")})
    places = "/etc /opt /usr/local /usr/lib/pyswarm /var/lib/dpkg/status /var/lib/pyswarm*"
    snapshot = f"find {places} -printf '%p %C@\n' 2>&1 | sort"
    before = guest.run(snapshot)
    try:
        assert "22.04" in laptop.pyswarm(INIT, code=1)
        assert guest.run(snapshot) == before
    finally:
        guest.write("/usr/lib", {"os-release": f"{original}\n"})


def test_init_installs_through_sudo(cluster: Cluster, laptop: Laptop) -> None:
    output = laptop.pyswarm(INIT)
    assert all(package in output for package in ubuntu.LEFT_TO_INSTALL)
    assert "4789/udp" in cluster.manager.run("ufw status")
    cluster.wait_for_nodes()


def test_a_domain_is_served(cluster: Cluster, laptop: Laptop) -> None:
    cluster.manager.run("ufw allow 80,443/tcp")
    (laptop.home / "Dockerfile").write_text(f"{SITE['Dockerfile']}RUN {look_up('build')}\n")
    domain = f"    x-pyswarm: {{domains: [{DOMAIN}]}}\n    deploy:"
    (laptop.home / "compose.yml").write_text(SITE["compose.yml"].replace("    deploy:", domain))
    laptop.pyswarm("stack deploy -c compose.yml site")
    (laptop.home / "ca.pem").write_text(cluster.pyswarm("domain ca"))
    check_serving(cluster, laptop, "deployed")


def test_containers_are_limited_and_confined(cluster: Cluster) -> None:
    checks.check_confinement(cluster.manager)


def test_host_profiles_do_not_take_hold_of_build_steps(cluster: Cluster) -> None:
    checks.check_builds_ignore_host_profiles(cluster)


def test_port_53_is_left_to_systemd_resolved(cluster: Cluster, laptop: Laptop) -> None:
    """The deploy's advice, to publish the port on the node's address, works."""
    guest = cluster.manager

    def deploy(port: str, code: int) -> str:
        service = {
            "image": registry.BASE_IMAGE,
            "init": True,
            "command": "httpd -f -p 53 -h /etc",
            "ports": [port],
            "deploy": {"restart_policy": {"condition": "none"}},  # a guest's retries take ten minutes
        }
        (laptop.home / "dns.yml").write_text(json.dumps({"services": {"dns": service}}))
        return laptop.pyswarm("stack deploy -c dns.yml dns", code=code)

    assert "The node needs systemd-resolved" in deploy("53:53/udp", code=1)
    check_serving(cluster, laptop, "refused")
    deploy(f"{guest.address}:53:53", code=0)
    assert until(lambda: guest.lan.get(f"http://{guest.address}:53/hostname"), "port 53 answers")
    check_serving(cluster, laptop, "published")
    laptop.pyswarm("stack rm dns")
    until(lambda: not guest.run("pgrep -f '[h]ttpd -f -p 53' || true"), "the container stops")


@pytest.mark.parametrize(
    ("name", "command"),
    [
        ("netplan", "netplan apply"),
        ("networkd", "systemctl restart systemd-networkd"),
        ("resolved", "systemctl restart systemd-resolved"),
        ("ufw", "ufw reload"),
    ],
)
def test_the_site_survives_a_reload(cluster: Cluster, laptop: Laptop, name: str, command: str) -> None:
    guest = cluster.manager
    before = node_processes(guest)
    guest.run(f"{command} && /usr/lib/systemd/systemd-networkd-wait-online")
    check_serving(cluster, laptop, name)
    assert node_processes(guest) == before


def test_needrestart_restarts_other_services_but_not_the_node(cluster: Cluster, laptop: Laptop) -> None:
    guest = cluster.manager
    networkd = "systemctl show --value --property MainPID systemd-networkd"
    before, networkd_before = node_processes(guest), guest.run(networkd)
    output = guest.run("DEBIAN_FRONTEND=noninteractive apt-get install -y --reinstall libc6 2>&1")
    print(output)
    assert "systemctl restart pyswarm-agent.service" in output.partition("being deferred")[2]
    assert guest.run(networkd) != networkd_before
    check_serving(cluster, laptop, "needrestart")
    assert node_processes(guest) == before
    checks.check_confinement(guest)
    assert guest.run("systemctl --failed --no-legend") == ""


def test_the_site_returns_after_a_reboot(cluster: Cluster, laptop: Laptop) -> None:
    checks.check_reboot(cluster)
    check_serving(cluster, laptop, "rebooted")
    assert cluster.manager.name in laptop.pyswarm("node ls")
