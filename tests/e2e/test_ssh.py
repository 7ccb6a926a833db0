"""From a laptop without root to a page that two servers serve, with nothing but SSH."""

import re
import shutil
from collections.abc import Iterator
from contextlib import closing

import pytest

from pyswarm import __version__
from tests import pinned
from tests.compose.differ import oracle
from tests.e2e.cluster import busybox_context, until
from tests.e2e.ssh_site import PASSWORD, Site, address_of, traces
from tests.unit.answers import check_output

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

ADD = "node add ssh://ann@server2 --sudo-password-stdin"
STACK = """\
services:
  web:
    build: .
    init: true
    command: sh -c "echo $$NODE | tee /www/index.html; exec httpd -f -p 80 -h /www"
    environment: {NODE: "{{.Node.Hostname}}"}
    ports: ["8080:80"]
    deploy: {mode: global}
"""


@pytest.fixture
def site() -> Iterator[Site]:
    with closing(Site()) as made:
        made.start(servers=2)
        yield made


def test_three_commands_lead_from_an_ssh_key_to_a_served_page(site: Site) -> None:
    first, second = site.servers
    before = traces(second)
    assert "Host key verification failed" in site.pyswarm("init ssh://root@stranger", code=7)

    cut = site.cut_at("Installing pyswarm", "init ssh://root@server1")
    assert "run this command again" in cut
    assert "already manages a cluster" in site.pyswarm("init ssh://root@server1")
    assert first.run("/usr/local/bin/pyswarm", "--version").split()[-1] == __version__
    assert site.pyswarm("context show") == "server1\n"

    assert "sudo refused ann" in site.pyswarm(ADD, input="wrong\n", code=5)
    assert traces(second) == before
    added = site.pyswarm(f"{ADD} --format json", input=f"{PASSWORD}\n")
    (answer,) = (line for line in added.splitlines() if line.startswith("{"))  # among the progress lines
    assert [node["host"] for node in check_output("node add", answer, 0)["nodes"]] == ["server2"]
    assert "joined the cluster as a worker" in added
    assert "pyswarm" in second.run("id", "-nG", "ann").split()

    context = busybox_context(site.directory)
    (context / "compose.yml").write_text(STACK)
    site.pyswarm(f"stack deploy -c {context}/compose.yml shop")
    for name in ("server1", "server2"):
        until(lambda name=name: site.get(f"http://{address_of(2)}:8080") == name, f"{name} serves the page")

    task = site.pyswarm("service ps -q shop_web").split()[0]
    assert site.pyswarm(f"exec -i {task} tr a-z A-Z", input="through ssh") == "THROUGH SSH"
    with site.popen("pyswarm", "logs", "-f", "shop_web") as following:
        try:
            assert following.stdout is not None and "server" in following.stdout.readline()
        finally:
            following.kill()

    # Docker's client runs `ssh` from the PATH, and `docker` on the server.
    (site.home / "ssh").write_text(f'#!/bin/sh\nexec /usr/bin/ssh -F {site.home}/config "$@"\n')
    (site.home / "ssh").chmod(0o755)
    shutil.copy(oracle("docker"), site.home / "docker")
    (site.home / "docker").chmod(0o755)
    first.run("rm", "/root/.bashrc")  # its greeting would break Docker's protocol
    listed = site.run("docker", "-H", "ssh://root@server1", "node", "ls", "--format", "{{.Hostname}}")
    assert sorted(listed.split()) == ["server1", "server2"]
    assert first.run("readlink", "/var/run/docker.sock") == "/run/pyswarm/docker.sock\n"


@pytest.mark.parametrize("reaches_conda_forge", [False, True])
def test_a_server_downloads_what_it_can_and_the_client_sends_the_rest(reaches_conda_forge):
    with closing(Site()) as site:
        site.start(servers=1)
        (server,) = site.servers
        server.run("ln", "-s", "/opt/pyswarm/bin/pyswarm", "/usr/local/bin")  # left by a deleted installation
        site.give_mirrors(server, conda_forge=reaches_conda_forge)
        output = site.pyswarm("init ssh://root@server1")
        packages = sum(file.suffix == ".conda" for file in pinned.files())
        assert re.findall(r"cannot download (\d+)", output) == (
            [] if reaches_conda_forge else [str(packages)]
        )
        assert "Ready" in server.run("/usr/local/bin/pyswarm", "node", "ls")
