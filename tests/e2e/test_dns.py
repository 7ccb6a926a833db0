"""DNS records and failover with Knot and with PowerDNS, in a lab of three managers and a worker with no route out.

The lab's addresses are from a documentation range, which counts as public. The name server and pebble run on a fifth
machine, which is not in the cluster. Each test has its own lab, because a node's earlier failures delay its return."""

import itertools
import json
import os
import signal
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPException, HTTPResponse
from pathlib import Path

import dns.message
import dns.query
import pytest

from cli.machine.lab import Machine
from pyswarm import __version__
from tests import dns_servers, lane
from tests.dns_servers import ZONE, DnsServer, Row
from tests.e2e import versions
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import SERVE, LabCluster, web_context
from tests.e2e.manager_roles import leader
from tests.pebble import Pebble, pebble
from tests.suites import parameters

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(900)]

HOST, WILDCARD = f"shop.{ZONE}", f"*.apps.{ZONE}"
APP = f"a.apps.{ZONE}"
"""A name that only the wildcard covers."""
TTL, STABLE = 5, 30
WEB = {
    "image": "web",
    "command": SERVE,
    "init": True,
    "healthcheck": {
        "test": ["CMD", "/bin/sh", "-c", "netstat -ltn | grep -q :80"],
        "interval": "1m",
        "start_period": "2m",
        "start_interval": "200ms",
    },
    "deploy": {"mode": "global", "update_config": {"monitor": "1ms"}},
    "x-pyswarm": {"domains": [HOST, WILDCARD]},
}
SERVERS = {
    "knot": (dns_servers.knot, "d", "198.51.100"),
    "powerdns": (dns_servers.powerdns, "e", "203.0.113"),
}


@dataclass
class Site:
    swarm: LabCluster
    nodes: list[Machine]
    name_server: str
    zone: DnsServer
    foreign: set[Row]
    ca: Pebble
    tls: ssl.SSLContext
    deploy_output: str = ""
    first_visit: str = "no address"
    """The result of a `request` as soon as the deploy had returned."""

    @property
    def token(self) -> str:
        return self.zone.secret.splitlines()[0].removeprefix("auth_token=").split(":")[-1]

    def deploy(self) -> None:
        """Connect the provider, deploy, and wait until every node is in the records and serves both names."""
        connect = (
            "domain",
            "dns",
            self.zone.provider,
            "--zone",
            ZONE,
            "--ttl",
            f"{TTL}s",
            "--secret-file",
            "-",
        )
        self.swarm.cli(*connect, input=self.zone.secret)
        assert self.zone.dump() == self.foreign, "the access check leaves nothing"
        compose = json.dumps({"services": {"web": WEB}})
        self.deploy_output = self.swarm.cli("stack", "deploy", "-c", "-", "shop", input=compose)
        if addresses := self.resolve()[0]:
            self.first_visit = self.request(addresses[0])
        for host in (HOST, APP):
            self.wait_until_served(host)
        until(
            lambda: not [row for row in self.zone.dump() if "_acme" in row.name], "the challenge is removed"
        )
        self.wait_for()

    def resolve(self, host: str = HOST) -> tuple[list[str], int]:
        """Return the name server's addresses for a host, and their TTL."""
        answer = dns.query.udp(dns.message.make_query(host, "A"), self.name_server, timeout=30).answer
        return (sorted(record.address for record in answer[0]), answer[0].ttl) if answer else ([], 0)

    def wait_for(self, *absent: Machine) -> None:
        """Wait until the records have every node, except the absent ones."""
        wanted = sorted(node.address for node in self.nodes if node not in absent)
        until(lambda: self.resolve()[0] == wanted, f"the records are {wanted}", 300)

    def wait_until_withdrawn(self, node: Machine, since: float, fault: str) -> None:
        until(lambda: node.address not in self.resolve()[0], f"{node.name} leaves the zone after {fault}")
        print(
            f"\n{self.zone.provider}: {node.name} left the zone {time.monotonic() - since:.1f} s after {fault}"
        )
        assert self.resolve()[0], "the name keeps an address"

    def request(self, address: str, host: str = HOST) -> str:
        """Request a page over verified HTTPS. Returns "", or the failure."""
        try:
            with (
                socket.create_connection((address, 443), timeout=10) as plain,
                self.tls.wrap_socket(plain, server_hostname=host) as secure,
                HTTPResponse(secure) as response,
            ):
                secure.sendall(
                    f"GET /cgi-bin/who HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode()
                )
                response.begin()
                response.read()
                return "" if response.status == 200 else f"{address}: status {response.status}"
        except (OSError, HTTPException) as error:
            return f"{address}: {error!r}"

    def wait_until_served(self, host: str = HOST) -> None:
        until(
            lambda: not any(self.request(node.address, host) for node in self.nodes),
            f"all nodes serve {host}",
        )

    @contextmanager
    def visitor(self) -> Generator[list[str]]:
        """Keep making requests, each to one address, from records that are cached for their whole TTL.

        Yields the results of `request`. Before the block ends, every address that is still cached has been tried."""
        results: list[str] = []
        stop = threading.Event()

        def visit() -> None:
            addresses, expires_at = [], 0.0
            for number in itertools.takewhile(lambda _: not stop.wait(0.1), itertools.count()):
                if time.monotonic() >= expires_at:
                    addresses, ttl = self.resolve()
                    expires_at = time.monotonic() + ttl
                results.append(
                    self.request(addresses[number % len(addresses)]) if addresses else "no address"
                )

        def wait_for_requests() -> None:
            count = len(results) + 2 * len(self.nodes)
            until(lambda: len(results) >= count, "the visitor makes requests")

        thread = threading.Thread(target=visit)
        thread.start()
        try:
            wait_for_requests()
            yield results
            wait_for_requests()
        finally:
            stop.set()
            thread.join()

    @contextmanager
    def no_request_fails(self, what: str) -> Generator[None]:
        self.wait_for()
        self.wait_until_served()
        started_at = time.monotonic()
        with self.visitor() as results:
            yield
        failures = [result for result in results if result]
        seconds = time.monotonic() - started_at
        print(
            f"\n{self.zone.provider}: {len(failures)} of {len(results)} requests failed in {seconds:.0f} s of {what}"
        )
        assert not failures

    def check_foreign_records(self) -> None:
        ours = {HOST, WILDCARD, f"_pyswarm-{HOST}", f"_pyswarm-_wildcard.apps.{ZONE}"}
        assert {row for row in self.zone.dump() if row.name not in ours} == self.foreign

    def check_files_for_token(self) -> None:
        """The token is in no log, and nowhere on the worker. The name server's files show that the search works."""
        machines, configuration = self.swarm.lab.machines, self.swarm.directory / "zone"
        worker = self.swarm.lab.machine("w1")
        places = [*(machine.state / "log" for machine in machines), worker.state, worker.run, configuration]
        grep = ["grep", "-rlFs", "--devices=skip", "-e", self.token, *places]
        found = subprocess.run(grep, capture_output=True, text=True, check=False).stdout.split()
        assert found and all(path.startswith(f"{configuration}/") for path in found), found

    def check_events_for_token(self) -> None:
        events = self.swarm.cli("events", "--since", "2h", "--until", "0s", "--format", "{{json .}}")
        assert "shop_web" in events and self.token not in events


@contextmanager
def deployed_site(server: str, directory: Path, *, upgradable: bool = False) -> Generator[Site]:
    """After the block, other people's records must be the same, and the credentials must not have leaked."""
    serve, letter, network = SERVERS[server]
    swarm = LabCluster(letter, 3, 2, subnet=f"{network}.{lane.LANE * 16}/28")
    *nodes, outside = swarm.lab.machines
    there = {"address": outside.address, "enter": outside.argv(["env"])}
    try:
        with (
            pytest.MonkeyPatch.context() as patch,
            serve(swarm.directory / "zone", **there) as zone,
            pebble(swarm.directory / "pebble", name_server=f"{outside.address}:53", **there) as ca,
        ):
            patch.setenv("no_proxy", "*")  # the managers inherit it, and must reach both servers directly
            if upgradable:
                versions.install(nodes, versions.current_wheel(directory, __version__))
            swarm.init()
            for node in nodes[1:]:
                swarm.lab.join(node)
            swarm.build("web", web_context(directory))
            swarm.cli("domain", "acme", "--directory", ca.directory, "--cacert", str(ca.cacert))
            tls = ssl.create_default_context(cadata=ca.root())
            site = Site(swarm, nodes, outside.address, zone, zone.dump(), ca, tls)
            site.deploy()
            yield site
            site.check_foreign_records()
            site.check_files_for_token()
    finally:
        swarm.print_logs()
        swarm.leave()
    assert swarm.traces() == []


@pytest.fixture(params=parameters(SERVERS, extended=["powerdns"]))
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Site]:
    with deployed_site(request.param, tmp_path) as site:
        yield site


def test_a_visitor_is_served_after_the_leader_loses_power(site: Site) -> None:
    def served() -> bool:
        addresses = site.resolve()[0]
        return bool(addresses) and not any(map(site.request, addresses * 4))

    node = leader(site.swarm)
    cut_at = time.monotonic()
    node.kill()
    site.wait_until_withdrawn(node, cut_at, "a power cut of the leader")
    until(served, "every address in the records serves the visitor")
    print(f"the visitor was served again after {time.monotonic() - cut_at:.1f} s")


@pytest.mark.extended
def test_one_deploy_gives_a_name_and_a_wildcard_records_and_certificates(site: Site) -> None:
    assert f"https://{HOST}" in site.deploy_output
    assert site.first_visit == "", "the site works when the deploy returns"
    until(lambda: site.resolve(APP) == site.resolve(), "the wildcard has the same records")
    assert site.resolve()[1] == TTL
    assert site.ca.count(f"Attempting to validate w/ HTTP: http://{HOST}")
    assert site.ca.count("set INVALID") == 0
    site.check_events_for_token()


@pytest.mark.extended
def test_each_manager_in_turn_loses_power(site: Site) -> None:
    """The leader goes first, and then a follower."""
    remaining = site.nodes[:3]
    while remaining:
        site.wait_for()
        leading = leader(site.swarm)
        followers = [manager for manager in remaining if manager != leading]
        node = followers[0] if len(remaining) < 3 and followers else leading
        remaining.remove(node)
        with site.visitor() as results:
            cut_at = time.monotonic()
            node.kill()
            role = "the leader" if node == leading else "a follower"
            site.wait_until_withdrawn(node, cut_at, f"a power cut of {role}")
            until(lambda: any(results) and not any(results[-12:]), "the visitor is served again")
            print(f"the visitor had 12 good requests in a row after {time.monotonic() - cut_at:.1f} s")
            site.wait_for(node)
        booted_at = time.monotonic()
        node.start()
        site.wait_for()
        print(f"{node.name} returned {time.monotonic() - booted_at:.1f} s after its boot")
        assert time.monotonic() - booted_at >= STABLE
        assert site.request(node.address) == ""
    site.check_events_for_token()


@pytest.mark.extended
def test_a_stopped_proxy_and_a_firewall_withdraw_their_nodes(site: Site) -> None:
    stopped, blocked = leader(site.swarm), site.nodes[3]
    newest = max((stopped.run / "agent" / "proxy").glob("*.pid"), key=lambda path: int(path.stem))
    pid = int(newest.read_text())
    chain = "chain input { type filter hook input priority -10; iifname eth0 tcp dport { 80, 443 } drop; }"
    os.kill(pid, signal.SIGSTOP)
    try:
        site.wait_until_withdrawn(stopped, time.monotonic(), "SIGSTOP to its proxy")
        subprocess.run(blocked.argv(["nft", f"table inet firewall {{ {chain}; }}"]), check=True)
        site.wait_until_withdrawn(blocked, time.monotonic(), "a firewall closed its ports")
        print(site.swarm.cli("domain", "dns"))
    finally:
        blocked.exec("nft", "delete table inet firewall")
        if pid in stopped.processes():
            os.kill(pid, signal.SIGCONT)
    site.wait_for()


@pytest.mark.extended
def test_a_power_cut_after_a_drain_fails_no_request(site: Site) -> None:
    node = leader(site.swarm)
    with site.no_request_fails("a drain and a power cut of the leader"):
        node.pyswarm("node", "update", "--availability", "drain", "--wait", node.name)
        node.kill()
        leader(site.swarm)
    node.start()
    until(lambda: node.pyswarm("node", "update", "--availability", "active", node.name), "the node is active")
    site.wait_for()


@pytest.fixture(params=SERVERS)
def upgradable_site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Site]:
    with deployed_site(request.param, tmp_path, upgradable=True) as site:
        yield site


@pytest.mark.extended
def test_an_upgrade_fails_no_request_and_changes_no_record(upgradable_site: Site, tmp_path: Path) -> None:
    site = upgradable_site
    wheel, seen, done = versions.current_wheel(tmp_path), set(), threading.Event()

    def watch() -> None:
        while not done.wait(0.2):
            seen.add(tuple(site.resolve()[0]))

    watcher = threading.Thread(target=watch)
    with site.no_request_fails("an upgrade"):
        watcher.start()
        try:
            upgrade = site.swarm.run_cli("upgrade", str(wheel), seconds=600)
        finally:
            done.set()
            watcher.join()
        assert upgrade.returncode == 0, upgrade.stdout + upgrade.stderr
    assert all(f"{__version__}.1" in node.pyswarm("--version") for node in site.nodes)
    assert seen == {tuple(sorted(node.address for node in site.nodes))}


@pytest.mark.extended
def test_leaving_fails_no_request(site: Site) -> None:
    with site.no_request_fails("`leave` on the worker and on the leader"):
        for node in (site.nodes[3], leader(site.swarm)):
            left = node.exec("pyswarm", "leave", "--force")
            assert left.returncode == 0 and "DNS may still" not in left.stderr, left.stderr
            assert node.address not in site.resolve()[0]
            site.nodes.remove(node)
    site.wait_for()
