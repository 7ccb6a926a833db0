"""The short round: one Debian 13 guest from `init` to purge. The tests run in this order."""

import platform

import pytest

from tests.machines import checks, images
from tests.machines.cluster import SITE, Cluster
from tests.machines.debian import DEBIAN_13
from tests.machines.laptop import Laptop

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.extended,
    pytest.mark.timeout(900),
    pytest.mark.skipif(platform.machine() != "x86_64", reason="the guest's disk is built in an amd64 chroot"),
]


@pytest.fixture(scope="module")
def cluster(boot) -> Cluster:
    (guest,) = boot(images.installed_server(DEBIAN_13))
    cluster = Cluster(guest)
    cluster.form()
    cluster.deploy("site", SITE)
    return cluster


@pytest.mark.timeout(1500)  # its setup may have to build the disk image
def test_a_stack_built_on_a_base_from_a_registry_answers(cluster: Cluster) -> None:
    checks.check_site(cluster)


def test_the_node_runs_on_the_pinned_python(cluster: Cluster) -> None:
    checks.check_pinned_python(cluster.manager)


def test_containers_are_limited_and_confined(cluster: Cluster) -> None:
    checks.check_confinement(cluster.manager)


def test_containers_run_under_crun(cluster: Cluster) -> None:
    assert "--runtime /usr/bin/crun " in cluster.manager.run("pgrep -ax conmon")


def test_an_oom_kill_is_reported(cluster: Cluster) -> None:
    checks.check_oom_kill_is_reported(cluster)


def test_killed_workers_are_reported(cluster: Cluster) -> None:
    checks.check_killed_workers_are_reported(cluster)


def test_published_ports_survive_an_nftables_restart(cluster: Cluster) -> None:
    checks.check_nftables_restart(cluster, cluster.manager)


def test_the_stack_returns_after_a_planned_reboot(cluster: Cluster, laptop: Laptop) -> None:
    checks.check_planned_reboot(cluster, laptop)


def test_purge_leaves_only_the_volumes(cluster: Cluster) -> None:
    checks.check_purge(cluster.manager)
