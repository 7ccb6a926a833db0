"""Upgrades with the Debian package from the previous release, which pip installed on the distribution's Python."""

import pytest

from pyswarm import __version__
from tests.e2e.versions import PREVIOUS_RELEASE
from tests.machines import checks, images, registry
from tests.machines.cluster import PORT, Cluster, server_pid
from tests.machines.debian import SUPPORTED, Debian

SITE = f"""\
services:
  web:
    image: {registry.BASE_IMAGE}
    init: true
    command: sh -c "echo guest1 > /www/node; exec httpd -f -p 80 -h /www"
    ports: ["{PORT}:80"]
    volumes: [data:/www/data]
volumes:
  data:
"""


@pytest.mark.parametrize("debian", SUPPORTED, ids=str)
def test_an_upgrade_keeps_containers_running(boot, debian: Debian) -> None:
    (guest,) = boot(images.released_server(debian))
    cluster = Cluster(guest)
    assert PREVIOUS_RELEASE in cluster.pyswarm("--version")
    cluster.form()
    cluster.deploy("site", {"compose.yml": SITE})
    cluster.wait_for_site()
    pid = server_pid(guest)

    guest.run("pyswarm upgrade ./pyswarm_*.deb")

    assert __version__ in cluster.pyswarm("--version")
    assert __version__ in cluster.pyswarm("node ls --format '{{.EngineVersion}}'")
    checks.check_pinned_python(guest)
    assert server_pid(guest) == pid
    cluster.wait_for_site()
    checks.check_reboot(cluster)
