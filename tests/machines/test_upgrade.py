"""Upgrades from each released version, installed with pip on each distribution's own Python."""

from __future__ import annotations

import pytest

from pyswarm import __version__
from tests.machines import checks, images, packages, registry
from tests.machines.cluster import PORT, Cluster, server_pid
from tests.machines.debian import SUPPORTED, Debian

# No `build`: the released versions cannot build on both distributions.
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
@pytest.mark.parametrize("version", packages.released_versions())
def test_an_upgrade_keeps_containers_running(boot, version: str, debian: Debian) -> None:
    (guest,) = boot(images.released_server(debian, version))
    cluster = Cluster(guest)
    assert version in cluster.pyswarm("--version")
    cluster.form()
    cluster.deploy("site", {"compose.yml": SITE})
    cluster.wait_for_site()
    pid = server_pid(guest)

    # 0.1.0 has no `upgrade` command, so the new version's runs from an environment of its own.
    command = "/opt/next/bin/pyswarm" if version == "0.1.0" else "pyswarm"
    guest.run(f"{command} upgrade ./pyswarm-*.whl")

    assert __version__ in cluster.pyswarm("--version")
    assert __version__ in cluster.pyswarm("node ls --format '{{.EngineVersion}}'")
    assert server_pid(guest) == pid
    cluster.wait_for_site()
    checks.check_reboot(cluster)
