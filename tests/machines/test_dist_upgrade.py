"""A manager with a stack, a domain and a volume goes from Debian 12 to 13, which replaces etcd, buildah and
HAProxy, and removes Python 3.11. apt's upgrade runs in a chroot on the guest's disk between two boots, because
emulating it is too slow.

The tests share their guest and run in this order."""

from collections.abc import Iterator

import pytest

from tests.machines import checks, images
from tests.machines.cluster import SITE, Cluster, server_pid
from tests.machines.debian import DEBIAN_12, DEBIAN_13
from tests.machines.guest import until

_DOMAIN = "    x-pyswarm: {domains: [{host: site.localhost, port: 80}]}\n"
STACK = {**SITE, "compose.yml": SITE["compose.yml"].replace("    deploy:", f"{_DOMAIN}    deploy:")}


@pytest.fixture(scope="module")
def upgraded(boot, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    (guest,) = boot(images.installed_server(DEBIAN_12))
    cluster = Cluster(guest)
    cluster.form()
    cluster.deploy("site", STACK)
    cluster.wait_for_site()
    guest.run(f"echo bookworm > /proc/{server_pid(guest)}/root/www/data/note")
    directory = tmp_path_factory.mktemp("upgraded")
    guest.shut_down_and_save(directory / "disk.raw")
    yield Cluster(*boot(images.upgrade_distribution(directory, DEBIAN_12, DEBIAN_13)))
    (directory / "disk.raw").unlink()


def wait_for_data(cluster: Cluster) -> None:
    cluster.wait_for_site()
    request = "curl -fsSk https://site.localhost/data/note"
    until(lambda: cluster.manager.run(request) == "bookworm", "the domain serves the volume's file")


def test_the_stack_returns_unattended(upgraded: Cluster) -> None:
    upgraded.manager.run("test ! -e /usr/bin/python3.11 && test ! -e /usr/lib/python3.11/os.py")
    wait_for_data(upgraded)
    assert upgraded.manager.run("cat /var/lib/pyswarm/etcd/version").startswith("3.5.")
    checks.check_pinned_python(upgraded.manager)


def test_builds_use_the_images_of_the_old_buildah(upgraded: Cluster) -> None:
    upgraded.deploy("site", {"Dockerfile": SITE["Dockerfile"].replace("echo built", "echo rebuilt")})
    until(lambda: upgraded.get(upgraded.manager) == "rebuilt", "the new image is served")


def test_setup_installs_what_the_new_distribution_needs(upgraded: Cluster) -> None:
    guest = upgraded.manager
    pid = server_pid(guest)
    upgraded.pyswarm("setup --yes")
    upgraded.pyswarm("setup --check")
    wait_for_data(upgraded)
    assert server_pid(guest) == pid
