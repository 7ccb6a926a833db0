"""Clusters of the previous release, on Debian's Python, move to the Python that pyswarm brings.

One was installed over SSH and is managed from a laptop. The other has the Debian package, and is managed on a node."""

import shlex
import shutil
from contextlib import closing, contextmanager

import pytest

from pyswarm import __version__
from tests import pinned
from tests.e2e import releases, versions
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import in_network
from tests.e2e.rolling_upgrade import Visitors
from tests.e2e.ssh_site import Site, address_of
from tests.e2e.versions import PREVIOUS_RELEASE

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(1500)]

STACK = """\
services:
  web:
    build: .
    init: true
    command: httpd -f -p 80
    ports: ["8080:80"]
    deploy: {mode: global}
  store:
    build: .
    init: true
    command: sleep 1000000
    volumes: [data:/data]
volumes: {data: {}}
"""
LOGIN_PATH = "PATH=/usr/local/bin:/usr/sbin:/usr/bin"


class OldCluster:
    def __init__(self, site, installation):
        self.site, self._installation = site, installation
        self.package = shutil.copy(releases.current_package(), site.share)
        if installation == "ssh":
            self._client = site.copy_to_laptop(releases.previous_client(), "client")
            self.pyswarm("init ssh://root@server1")
            for server in site.servers[1:]:
                self.pyswarm(f"node add ssh://root@{server.directory.name}")
        else:
            package = shutil.copy(releases.previous_package(), site.share)
            for server in site.servers:
                server.run("dpkg", "--force-unsafe-io", "--install", package)
            self.pyswarm(f"init --advertise-addr {address_of(1)}")
            token = self.pyswarm("join-token -q worker").strip()
            for server in site.servers[1:]:
                server.run("pyswarm", "join", "--token", token, f"{address_of(1)}:2377")
        project = busybox_context(site.share)
        (project / "compose.yml").write_text(STACK)
        self.pyswarm(f"stack deploy -c {project}/compose.yml shop")
        self.pyswarm("exec shop_store sh -c 'echo precious > /data/note; sync'")

    def command(self, line):
        """Return the command line that runs the user's pyswarm from the laptop."""
        if self._installation == "ssh":
            return (
                "env",
                "-u",
                "PYTHONPATH",
                self._client / "bin/python",
                "-m",
                "cli.main",
                *shlex.split(line),
            )
        return ("ssh", "-F", self.site.home / "config", "root@server1", f"pyswarm {line}")

    def pyswarm(self, line, code=0):
        return self.site.run(*self.command(line), code=code).removeprefix("Welcome\n")

    def versions(self):
        """Return the versions that the nodes report, and those of their `pyswarm` commands."""
        reported = self.pyswarm("node ls --format {{.EngineVersion}}", code=None).split()
        commands = (server.run("env", LOGIN_PATH, "pyswarm", "--version") for server in self.site.servers)
        return {*reported, *(output.split()[-1] for output in commands)}

    def pythons(self):
        """Return the names of the programs that run the daemons."""
        script = 'for pid in $(pgrep -f -- "-m (manager|node_agent).main"); do readlink /proc/$pid/exe; done'
        paths = (
            path for server in self.site.servers for path in server.run("sh", "-c", script, ok=False).split()
        )
        return {path.rpartition("/")[2] for path in paths if "python" in path}

    def wait_for_data(self):
        read = "exec shop_store cat /data/note"
        until(lambda: self.pyswarm(read, code=None) == "precious\n", "the volume has its file", 300)

    @contextmanager
    def undisturbed(self):
        """Check that no request fails during the block, and that no container is replaced."""
        tasks = self.pyswarm("stack ps -q shop")
        addresses = [f"{address_of(number + 1)}:8080" for number in range(len(self.site.servers))]
        with in_network(self.site.network), Visitors(addresses) as visitors:
            yield
        assert visitors.answers and not visitors.failures
        assert self.pyswarm("stack ps -q shop") == tasks
        self.wait_for_data()


@contextmanager
def old_cluster(installation, servers):
    with closing(Site()) as site:
        site.start(servers)
        yield OldCluster(site, installation)


@pytest.mark.parametrize("installation", ["ssh", "package"])
def test_one_command_upgrades_it_under_traffic(installation):
    with old_cluster(installation, servers=2) as cluster:
        site, manager = cluster.site, cluster.site.servers[0]
        broken = releases.with_crashing_agent(releases.current_package(), site.share / "broken")
        with cluster.undisturbed():
            refusal = site.pyswarm("-H ssh://root@server1 upgrade", code=1)
            assert f"run `pyswarm upgrade ./{broken.name}`" in refusal and "nothing was changed" in refusal

            failure = cluster.pyswarm(f"upgrade {broken}", code=1)
            assert f"was rolled back to {PREVIOUS_RELEASE}" in failure and "it is broken" in failure
            assert (cluster.versions(), cluster.pythons()) == ({PREVIOUS_RELEASE}, {"python3.11"})

            cluster.pyswarm(f"upgrade {cluster.package}")
            assert (cluster.versions(), cluster.pythons()) == ({__version__}, {"python3.15"})
        python, openssl = map(pinned.version_of, ("python", "openssl"))
        assert f"OpenSSL version:  {openssl}" in site.pyswarm("-H ssh://root@server1 version")
        checked = site.pyswarm("-H ssh://root@server1 doctor", code=None)
        assert f"server2 runs Python {python} with OpenSSL {openssl}" in checked

        # Nothing needs the old environment any more, and from now on a wheel is enough.
        for server in site.servers:
            server.run(
                "sh", "-c", "rm -rf /opt/pyswarm /usr/lib/pyswarm/python3.* /usr/lib/pyswarm/.python3.*"
            )
        if installation == "ssh":
            assert "Docker is not installed" in manager.run(
                "sh", "-c", "/usr/local/bin/docker 2>&1", ok=False
            )
        wheel = versions.current_wheel(site.share, f"{__version__}.1")
        with cluster.undisturbed():
            site.pyswarm(f"-H ssh://root@server1 upgrade {wheel} --node server1")
        manager.run("dpkg-reconfigure", "pyswarm")  # as when the package is installed again
        assert f"Version:          {__version__}.1" in site.pyswarm("-H ssh://root@server1 version")
        assert len(manager.run("ls", "/usr/lib/pyswarm/versions").split()) == 1


RESTORE_POINTS = {
    "unpacking": "ls -d /usr/lib/pyswarm/package/lib/python3.15/site-packages/botocore*",
    "activating": "ls /usr/lib/pyswarm/versions/*/bin",
    "unconfirmed": "grep trying /var/lib/pyswarm/program/progress.json",
}


@pytest.mark.parametrize("moment", RESTORE_POINTS)
@pytest.mark.parametrize("installation", ["ssh", "package"])
def test_a_power_cut_leaves_a_whole_version(installation, moment):
    with old_cluster(installation, servers=1) as cluster:
        site, (server,) = cluster.site, cluster.site.servers
        with site.popen(*cluster.command(f"upgrade {cluster.package}")) as command:
            server.run("sh", "-c", f"until {RESTORE_POINTS[moment]}; do sleep 0.02; done")
            site.cut_power(1)
            command.kill()
        site.cut_connections()
        site.power_on(1)
        cluster.wait_for_data()
        assert cluster.pythons() in ({"python3.11"}, {"python3.15"})

        cluster.pyswarm(f"upgrade {cluster.package}")
        assert (cluster.versions(), cluster.pythons()) == ({__version__}, {"python3.15"})
        assert server.run("dpkg", "--audit", "pyswarm") == ""
        cluster.wait_for_data()
