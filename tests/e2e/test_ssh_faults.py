"""Installation over SSH under faults, and failover between real managers."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from pyswarm import __version__
from tests.e2e import versions
from tests.e2e.cluster import until
from tests.e2e.ssh_site import PASSWORD, Site, address_of, traces
from tests.e2e.systemd_machine import SystemdMachine

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(900)]

_WITHOUT_A_PACKAGE = r"""
set -e
dpkg --purge --force-depends wireguard-tools
mkdir -p /srv/repository /srv/package/DEBIAN
cd /srv/repository
printf '%s\n' 'Package: wireguard-tools' 'Version: 1' 'Architecture: all' 'Maintainer: tests' 'Description: empty' \
    > ../package/DEBIAN/control
dpkg-deb --build ../package p.deb
{ cat ../package/DEBIAN/control; echo Filename: ./p.deb; echo "Size: $(stat -c %s p.deb)"; } > Packages
echo "SHA256: $(sha256sum < p.deb | cut -d' ' -f1)" >> Packages
rm -f /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] file:/srv/repository ./' > /etc/apt/sources.list
"""
"""Makes apt install one of pyswarm's packages, from a repository on the server."""
_BUSY_APT = r"""
set -e
sed -i s/wireguard-tools/unattended/ /srv/package/DEBIAN/control
dpkg-deb --build /srv/package /srv/unattended.deb
echo 'APT::Update::Post-Invoke { "dpkg -i /srv/unattended.deb"; };' > /etc/apt/apt.conf.d/unattended
hold='import fcntl, signal; f = open("/var/lib/apt/lists/lock", "w"); fcntl.lockf(f, fcntl.LOCK_EX); signal.pause()'
systemd-run --unit=holder /usr/bin/python3 -c "$hold"
"""
"""Like unattended-upgrades: holds a lock of apt's, and later installs a package while pyswarm's are installed."""


@pytest.fixture
def site() -> Iterator[Site]:
    with closing(Site()) as made:
        yield made


def leave(site: Site, server: SystemdMachine, url: str) -> None:
    site.pyswarm(f"-H {url} leave --force --purge")
    assert server.run("ls", "/run/docker.sock", ok=False) == ""


def test_a_failure_leaves_the_server_as_it_was(site: Site) -> None:
    site.start(servers=1)
    (server,) = site.servers
    server.run("bash", "-c", _WITHOUT_A_PACKAGE)
    before = traces(server)
    init = "init ssh://ann@server1 --sudo-password-stdin"
    assert "listens on port 22" in site.pyswarm(f"{init} --api-port 22", input=PASSWORD, code=1)
    failed = site.pyswarm(f"{init} --default-addr-pool nonsense", input=PASSWORD, code=1)
    assert "Installing packages: wireguard-tools" in failed and "--default-addr-pool nonsense" in failed
    assert traces(server) == before
    assert site.pyswarm("context ls -q") == "default\n"


def test_another_package_installation_is_awaited_and_not_undone(site: Site) -> None:
    site.start(servers=1)
    (server,) = site.servers
    server.run("bash", "-c", _WITHOUT_A_PACKAGE + _BUSY_APT)
    until(lambda: "/var/lib/apt/lists/lock" in server.run("lslocks", "--notruncate"), "the lock is held")
    before = traces(server)
    with site.popen("pyswarm", "init", "ssh://root@server1", "--default-addr-pool", "nonsense") as init:
        assert init.stderr is not None
        assert any("Waiting for another package installation" in line for line in init.stderr)
        server.run("systemctl", "stop", "holder")
        assert "--default-addr-pool nonsense" in init.stderr.read()
    assert set(traces(server)) ^ set(before) == {"installed unattended"}


@pytest.mark.parametrize(
    "step",
    [
        "Checked",
        "Sending",
        "Installing packages",
        "Sending those",
        "Installing pyswarm",
        "Adding ann",
        "Creating the",
    ],
)
def test_init_continues_after_a_cut_connection(site: Site, step: str) -> None:
    site.start(servers=1)
    site.servers[0].run("bash", "-c", _WITHOUT_A_PACKAGE)
    init = "init ssh://ann@server1 --sudo-password-stdin"
    site.cut_at(step, init)
    site.pyswarm(init, input=PASSWORD)
    until(lambda: site.pyswarm("node ls --format {{.Status}}") == "Ready\n", "the node is ready")
    assert ".pyswarm-install" not in site.servers[0].run("ls", "-A", "/usr/lib")


def test_managers_are_added_once_and_the_context_fails_over_to_them(site: Site) -> None:
    site.start(servers=3)
    site.pyswarm("init ssh://root@server1")
    site.pyswarm("context export direct direct.context --admin")
    add = "node add --role manager ssh://ann@server2 ssh://root@server3 --sudo-password-stdin"
    site.cut_at("Joining", add)
    assert "already in the cluster" in site.pyswarm(add, input=PASSWORD)
    assert len(site.pyswarm("node ls -q --filter role=manager").split()) == 3

    # A context without SSH, created before the other managers were added
    def direct(*arguments: str) -> str:
        return site.servers[1].run("/usr/local/bin/pyswarm", *arguments, ok=False)

    (site.servers[1].directory / "state/direct").write_bytes((site.home / "direct.context").read_bytes())
    direct("context", "import", "direct", "/var/lib/pyswarm/direct")
    assert "server3" in direct("--context", "direct", "node", "ls")

    with site.popen("pyswarm", "ui", "--no-open") as ui:
        try:
            assert ui.stdout is not None and "<html" in site.get(ui.stdout.readline().split()[-1], 60).lower()
        finally:
            ui.terminate()

    (site.home / "passphrase").write_text("open sesame\n")
    site.pyswarm("backup saved --passphrase-file passphrase")
    assert (site.home / "saved").stat().st_size > 1000

    # A limited user's certificate, sent through an unprivileged SSH login
    site.servers[0].run("useradd", "--shell", "/bin/sh", "--password", "*", "ci")
    assert "no access" in site.pyswarm("-H ssh://ci@server1 node ls", code=1)
    site.pyswarm("user create ci --role operator=shop")
    site.pyswarm("context export ci ci.context --user ci")
    site.pyswarm("context import ci ci.context")
    site.pyswarm("context update ci --host ssh://ci@server1")
    assert "User: ci" in site.pyswarm("-c ci info")

    site.servers[0].cut_power()
    until(lambda: "Unreachable" in site.pyswarm("node ls", code=None), "another manager answers", 180)
    assert address_of(1) not in site.pyswarm("info --format {{.Swarm.NodeAddr}}")
    until(lambda: "server3" in direct("--context", "direct", "node", "ls"), "the context fails over")
    leave(site, site.servers[2], "ssh://root@server3")


OTHER_VERSION = f"{__version__}.9"


def test_init_repairs_a_node_in_the_nodes_own_version(site: Site) -> None:
    site.start(servers=1)
    (server,) = site.servers
    server.run("mkdir", "-p", "/etc/needrestart/conf.d")
    site.pyswarm("init ssh://root@server1")
    site.pyswarm("config create kept -", input="text")
    site.pyswarm(f"upgrade {versions.current_wheel(site.share, OTHER_VERSION)}")
    server.run("sh", "-c", "rm -r /usr/lib/pyswarm/versions/*/lib/python3.15/site-packages/click")
    assert "repair it with pyswarm init" in site.pyswarm("-H ssh://root@server1 start", code=1)

    assert f"Repairing pyswarm {OTHER_VERSION}" in site.pyswarm("init ssh://root@server1")
    until(
        lambda: OTHER_VERSION in site.pyswarm("node ls --format {{.EngineVersion}}"),
        "the node runs its version",
    )
    assert "kept" in site.pyswarm("config ls")
    server.run("test", "-x", "/usr/local/bin/docker")
    assert "Repairing" not in site.pyswarm("node add ssh://root@server1")

    exemptions = 'do $ARGV[0]; print grep { "pyswarm-manager.service" =~ $_ } keys %{$nrconf{override_rc}}'
    assert server.run("perl", "-e", exemptions, "/etc/needrestart/conf.d/pyswarm.conf")
    leave(site, server, "ssh://root@server1")
    assert "pyswarm" not in server.run("ls", "/etc/needrestart/conf.d")
