"""Certificates and canary releases in a lab of three managers with no route out. pebble is the CA and name server."""

import hmac
import json
import os
import signal
import socket
import ssl
import sys
import threading
from collections import Counter
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from pyswarm.host import supervisor
from tests import dns_servers, git_server
from tests.e2e import ui_domain
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import SERVE, LabCluster
from tests.e2e.manager_roles import leader
from tests.pebble import Pebble, pebble

pytestmark = [pytest.mark.e2e, pytest.mark.root]

PAGE = '#!/bin/sh\nprintf "Status: ${STATUS:-200} X\\r\\nContent-Length: 2\\r\\n\\r\\n$VERSION"\n'
GATED_DNS_COMMAND = f"""#!/usr/bin/env -S '{sys.executable}' -I
import json, os, sys, time, urllib.request
open(sys.argv[0] + ".called", "w").close()
while not os.path.exists(sys.argv[0] + ".open"):
    time.sleep(0.1)
if sys.argv[1] == "present":
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({{}}))
    opener.open("http://ADDRESS:8055/set-txt", json.dumps({{"host": sys.argv[2], "value": sys.argv[3]}}).encode())
"""


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabCluster]:
    with LabCluster("a", 3, 0) as cluster:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("no_proxy", "*")  # the managers inherit it, and must reach pebble directly
            cluster.init()
            cluster.lab.join_all()
        context = busybox_context(tmp_path_factory.mktemp("site"), "COPY page /www/cgi-bin/page\n")
        (context / "page").write_text(PAGE)
        (context / "page").chmod(0o755)
        cluster.build("site", context)
        yield cluster
    assert cluster.traces() == []


@pytest.fixture(scope="module")
def ca(swarm: LabCluster) -> Iterator[Pebble]:
    with pebble(
        swarm.directory / "pebble", address=swarm.first.address, enter=swarm.first.argv(["env"])
    ) as running:
        swarm.cli("domain", "acme", "--directory", running.directory, "--cacert", str(running.cacert))
        yield running


def deploy(swarm: LabCluster, stack: str, *domains: str, flags=(), canary=None, **environment: str):
    web = {
        "image": "site",
        "command": SERVE,
        "init": True,
        "environment": {"VERSION": "v1", **environment},
        "healthcheck": {
            "test": ["CMD", "/bin/sh", "-c", "netstat -ltn | grep -q :80"],
            "interval": "1m",
            "start_period": "2m",
            "start_interval": "200ms",
        },
        "deploy": {"update_config": {"monitor": "1ms"}, "rollback_config": {"monitor": "1ms"}},
        "x-pyswarm": {"domains": domains, **({"canary": canary} if canary else {})},
    }
    return swarm.run_cli(
        "stack", "deploy", *flags, "-c", "-", stack, input=json.dumps({"services": {"web": web}})
    )


def get(machine: Machine, host: str, root: str) -> tuple[int, str, str]:
    """Return the status, the body and the certificate's serial number, having verified it with `root`."""
    context = ssl.create_default_context(cadata=root)
    with (
        socket.create_connection((machine.address, 443), timeout=60) as plain,
        context.wrap_socket(plain, server_hostname=host) as secure,
        HTTPResponse(secure) as response,
    ):
        serial = secure.getpeercert()["serialNumber"]
        secure.sendall(f"GET /cgi-bin/page HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
        response.begin()
        return response.status, response.read().decode(), serial


def serials(swarm: LabCluster, host: str, root: str) -> set[str]:
    """Wait until every node returns the page, and return the serial numbers of their certificates."""

    def served() -> set[str] | None:
        try:
            found = [get(machine, host, root) for machine in swarm.lab.machines]
        except OSError:
            return None
        return {serial for _, _, serial in found} if all(status == 200 for status, _, _ in found) else None

    return until(served, f"every node serves {host}")


@contextmanager
def load(swarm: LabCluster, host: str, root: str) -> Generator[list[tuple[int, str, str]]]:
    """Keep opening connections to all nodes, and collect the results; status 0 is an exception."""
    results: list[tuple[int, str, str]] = []
    stop = threading.Event()

    def work() -> None:
        while not stop.wait(0.02):
            for machine in swarm.lab.machines:
                try:
                    results.append(get(machine, host, root))
                except Exception as error:
                    results.append((0, repr(error), ""))

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield results
    finally:
        stop.set()
        thread.join()


@pytest.mark.extended
def test_the_web_ui_and_webhooks_are_served_on_a_domain(swarm: LabCluster, ca: Pebble) -> None:
    host, root, machines = ui_domain.HOST, ca.root(), swarm.lab.machines
    assert f"web UI is at https://{host}\n" in swarm.cli("swarm", "update", "--ui-domain", host.upper())
    assert f"https://{host}" in swarm.cli("domain", "ls", "-q").split()
    swarm.cli("user", "create", "ann", "--role", "admin", "--password-stdin", input=ui_domain.PASSWORD)

    def sign_in(machine: Machine, password: str = ui_domain.PASSWORD, origin: str = host) -> int:
        headers = {"Origin": f"https://{origin}", "X-Real-IP": "192.0.2.9", "X-Forwarded-For": "192.0.2.9"}
        body = json.dumps({"name": "ann", "password": password}).encode()
        return ui_domain.post(machine, root, "/api/session", body, headers)

    assert [sign_in(machine) for machine in machines] == [200] * 3
    assert (sign_in(machines[1], origin="shop.example.com"), sign_in(machines[1], "wrong")) == (403, 403)
    logs = "".join((machine.state / "log" / "manager.log").read_text() for machine in machines)
    assert f"failed sign-in for 'ann' from {swarm.lab.gateway}" in logs
    direct = HTTPSConnection(machines[0].address, 2381, context=ssl._create_unverified_context(), timeout=60)
    with closing(direct), pytest.raises((ssl.SSLError, ConnectionError)):  # only proxies are admitted
        direct.request("GET", "/")
        direct.getresponse()

    with git_server.serving(swarm.directory / "hooked", swarm.lab.gateway) as repository:
        web = {"image": "site", "command": SERVE, "init": True}
        repository.push("Start", {"compose.yml": json.dumps({"services": {"web": web}})})
        swarm.cli("stack", "deploy", "--git", repository.url, "--follow", "--poll", "0s", "hooked")
        task = swarm.cli("service", "ps", "-q", "--no-trunc", "hooked_web").strip()
        ui_domain.browse(machines[2], machines[1], root, task, swarm.directory)
        _, url, _, secret = swarm.cli("stack", "git", "webhook", "hooked").split()
        assert url == f"https://{host}/hooks/git/hooked"
        commit = repository.push("Announced", {"README": "new"})
        for key, status in (("wrong", 403), (secret, 202)):
            signed = {"X-Hub-Signature-256": "sha256=" + hmac.new(key.encode(), b"{}", "sha256").hexdigest()}
            assert ui_domain.post(machines[2], root, "/hooks/git/hooked", b"{}", signed) == status
        until(lambda: commit[:7] in swarm.cli("stack", "git", "ls"), "the announced commit is fetched")
        swarm.cli("stack", "rm", "hooked")

    follower = next(machine for machine in machines[1:] if machine.address != leader(swarm).address)
    os.kill(supervisor.holder(follower.run / "manager.lock"), signal.SIGKILL)
    until(lambda: sign_in(follower) == 200, "another manager answers")
    assert [sign_in(follower) for _ in machines] == [200] * 3
    until(lambda: follower.exec("pyswarm", "node", "ls").returncode == 0, "the manager is back")
    swarm.cli("swarm", "update", "--ui-domain", "")
    assert host not in swarm.cli("domain", "ls")


def test_one_certificate_is_served_by_every_node_renewed_under_load_and_kept(
    swarm: LabCluster, ca: Pebble
) -> None:
    host, root, before = "shop.example.com", ca.root(), ca.orders()
    ca.resolve(host, swarm.lab.machines[2].address)
    deployed = deploy(swarm, "shop", host)
    assert deployed.stdout.endswith(f"shop_web is at https://{host}\n"), deployed
    (first,) = {get(machine, host, root)[2] for machine in swarm.lab.machines}
    assert serials(swarm, host, root) == {first}

    ca.resolve(host, swarm.lab.machines[1].address)
    with load(swarm, host, root) as results:
        until(lambda: results, "the load has begun")
        swarm.cli("domain", "renew", host)
        until(lambda: results[-1][2] != first, "the load sees the new certificate")
    assert {result[:2] for result in results} == {(200, "v1")}
    until(lambda: first not in serials(swarm, host, root), "no node has the old certificate")
    (second,) = serials(swarm, host, root)

    swarm.cli("stack", "rm", "shop")
    assert deploy(swarm, "shop", host).returncode == 0
    assert serials(swarm, host, root) == {second}
    assert ca.orders() == before + 2


@pytest.mark.extended
def test_an_order_is_finished_after_the_leader_is_killed(swarm: LabCluster, ca: Pebble) -> None:
    command, before = swarm.directory / "dns", ca.orders()
    command.write_text(GATED_DNS_COMMAND.replace("ADDRESS", ca.address))
    command.chmod(0o755)
    swarm.cli("domain", "acme", "--dns-command", str(command))
    assert deploy(swarm, "wild", "*.wild.example.com", flags=["--detach"]).returncode == 0
    called = Path(f"{command}.called")
    until(called.exists, "the order waits for its DNS record")
    called.unlink()
    manager = supervisor.holder(leader(swarm).run / "manager.lock")
    assert manager
    os.kill(manager, signal.SIGKILL)
    until(called.exists, "the next leader continues the order")
    Path(f"{command}.open").touch()
    assert len(serials(swarm, "a.wild.example.com", ca.root())) == 1
    assert ca.orders() == before + 1
    until(
        lambda: all(each.exec("pyswarm", "node", "ls").returncode == 0 for each in swarm.lab.machines),
        "every node answers `node ls`",
    )


def test_a_bad_canary_is_rolled_back_and_a_good_one_is_promoted(swarm: LabCluster) -> None:
    host, root = "app.internal", swarm.cli("domain", "ca")
    canary = {"weight": "25%", "for": "1h", "max_error_rate": "1%"}
    assert deploy(swarm, "app", host, canary=canary).returncode == 0
    serials(swarm, host, root)
    with load(swarm, host, root) as results:
        bad = deploy(swarm, "app", host, canary=canary, VERSION="v2", STATUS="500")
    assert bad.returncode == 1 and "rolled back: the canary failed" in " ".join(bad.stderr.split()), bad
    assert {result[:2] for result in results} == {(200, "v1"), (500, "v2")}

    assert deploy(swarm, "app", host, flags=["--detach"], canary=canary, VERSION="v3").returncode == 0
    until(lambda: get(swarm.first, host, root)[1] == "v3", "the canary answers")
    shares = Counter(get(swarm.first, host, root)[1] for _ in range(60))
    assert 5 <= shares["v3"] <= 25 and shares["v1"] == 60 - shares["v3"], shares
    swarm.cli("service", "promote", "app_web")
    until(
        lambda: {get(swarm.first, host, root)[1] for _ in range(8)} == {"v3"}, "only the new version answers"
    )


@pytest.mark.extended
def test_a_dns_provider_gets_private_records_and_challenges_and_loses_a_drained_node(
    swarm: LabCluster,
) -> None:
    host, machines = "intranet.example.org", swarm.lab.machines
    beside = {"address": machines[1].address, "enter": machines[1].argv(["env"])}
    with (
        dns_servers.knot(swarm.directory / "knot", zone="example.org", **beside) as zone,
        pebble(swarm.directory / "second-ca", name_server=f"{machines[1].address}:53", **beside) as ca,
    ):
        foreign = zone.dump()
        swarm.cli(
            "domain", "acme", "--directory", ca.directory, "--cacert", str(ca.cacert), "--dns-command", ""
        )
        connect = ("domain", "dns", zone.provider, "--zone", zone.zone, "--secret-file", "-")
        swarm.cli(*connect, "--private-addresses", "--ttl", "1s", input=zone.secret)
        assert deploy(swarm, "intranet", host, flags=["--detach"]).returncode == 0
        assert len(serials(swarm, host, ca.root())) == 1
        addresses = {machine.address for machine in machines}
        until(lambda: zone.contents(host, "A") == addresses, "every node is published", 240)

        swarm.cli("node", "update", "--availability", "drain", "--wait", machines[2].name)
        addresses.remove(machines[2].address)
        until(lambda: zone.contents(host, "A") == addresses, "only the drained node is withdrawn", 240)
        swarm.cli("domain", "dns", "--off")
        assert foreign <= zone.dump()
