"""Certificates from a real ACME CA: the leader's reconciler and worker against pebble, in a network namespace that has
only loopback. Rate limits and renewal information, which Debian 12's pebble lacks, come from a scripted CA."""

import asyncio
import base64
import json
import subprocess
import sys
import time
from collections.abc import AsyncGenerator, Generator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.verification import PolicyBuilder, Store

from manager.dispatcher.proxy_table import ProxyTracker, unsealed
from manager.domains.certificates import pem, schedule, status
from manager.domains.certificates.acme_client import AcmeClient
from manager.domains.certificates.served import proxy_challenges
from manager.domains.dns_records import challenges as challenge_records
from manager.domains.dns_records import provider
from node_agent.proxy.service import Proxy
from pyswarm.objects import Certificate, CertificateSource, Cluster, DnsAddress, DnsName, Issuer
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.specs import AcmeSettings, ClusterSpec, DnsSettings, Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport import node_proxy, pki
from tests.dns_servers import ZONE, Knot, Row, knot
from tests.memory_store import MemoryStore
from tests.no_route_out import only_loopback
from tests.pebble import Pebble, pebble
from tests.unit.certificate_leader import NODE, Certifying, certifying, cluster, secret, site
from tests.unit.leader import SEAL, unseal

pytestmark = pytest.mark.root
HOST = "shop.example.com"


@pytest.fixture(autouse=True)
def no_route_out() -> Generator[None]:
    with only_loopback():
        yield


@pytest.fixture
def ca(tmp_path: Path, no_route_out: None) -> Generator[Pebble]:
    with pebble(tmp_path, environment={"PEBBLE_WFE_NONCEREJECT": "15"}) as running:
        yield running


def settings(ca: Pebble, **more) -> AcmeSettings:
    return AcmeSettings(directory=ca.directory, roots=ca.cacert.read_text(), **more)


@asynccontextmanager
async def serving(port: int, handler, address: str = "127.0.0.1") -> AsyncGenerator[None]:
    runner = web.ServerRunner(web.Server(handler))
    await runner.setup()
    await web.TCPSite(runner, address, port).start()
    try:
        yield
    finally:
        await runner.cleanup()


@asynccontextmanager
async def leading(
    *objects, store: MemoryStore | None = None, address: str = "127.0.0.1"
) -> AsyncGenerator[Certifying]:
    """A leader whose challenges are answered on port 80."""

    async def answer(request: web.BaseRequest) -> web.Response:
        answers = {each.token: each.answer for each in await leader.controller.read(proxy_challenges)}
        token = request.path.removeprefix("/.well-known/acme-challenge/")
        return web.Response(text=answers[token]) if token in answers else web.Response(status=404)

    async with serving(80, answer, address), certifying(objects, store) as leader:
        yield leader


def verify(record: Certificate, ca: Pebble, host: str = HOST) -> None:
    assert record.reason is None, record.reason
    leaf, *rest = pki.load_certificates(record.chain)
    roots = Store(pki.load_certificates(ca.root()))
    PolicyBuilder().store(roots).build_server_verifier(x509.DNSName(host)).verify(leaf, rest)
    assert record.key.startswith(SEAL)
    pem.checked(record.chain.encode() + record.key, host, time.time())


async def test_many_hosts_share_one_account_and_get_one_order_each(ca: Pebble) -> None:
    hosts = [f"site{number}.example.com" for number in range(6)]
    async with leading(cluster(settings(ca, email="me@example.com")), site(*hosts)) as leader:
        for host in hosts:
            verify(await leader.settled(host), ca, host)
        assert await leader.controller.read(proxy_challenges) == ()
    assert (ca.orders(), ca.count("accounts in memory")) == (6, 1)


async def test_a_certificate_is_renewed_before_it_expires(tmp_path: Path) -> None:
    with pebble(tmp_path, settings={"certificateValidityPeriod": 3600}) as ca:
        async with leading(cluster(settings(ca)), site(HOST)) as leader:
            first = await leader.settled(HOST)
            assert first.renew_at == pytest.approx(first.not_after - 1800, abs=2)
            await leader.put(replace(first, renew_at=time.time() + 0.2))
            second = await leader.until(HOST, lambda each: each.chain != first.chain)
        verify(second, ca)
        assert second.key != first.key


async def test_the_next_leader_finishes_the_order(ca: Pebble) -> None:
    store = MemoryStore()
    async with leading(cluster(settings(ca)), store=store) as first:
        first.silent = True  # so the order waits for the proxy
        await first.put(site(HOST))
        begun = await first.until(HOST, lambda each: each.order and each.order.challenges)
    async with leading(store=store) as second:
        done = await second.settled(HOST)
    verify(done, ca)
    assert begun.order is not None and done.key == begun.order.key
    assert ca.orders() == 1


async def test_external_account_binding(tmp_path: Path) -> None:
    key = base64.urlsafe_b64encode(b"k" * 32).rstrip(b"=")
    required = {"externalAccountBindingRequired": True, "externalAccountMACKeys": {"kid-1": key.decode()}}
    with pebble(tmp_path, settings=required) as ca:
        async with leading(cluster(settings(ca)), site(HOST)) as leader:
            assert (await leader.settled(HOST)).reason.code == Code.CA_NEEDS_BINDING
            bound = cluster(settings(ca, eab_key_id="kid-1", eab_secret="eab"))
            await leader.put(bound, secret("eab", b"d3Jvbmc"))
            assert (await leader.settled(HOST)).reason.code == Code.CA_REFUSED
            await leader.put(
                secret("eab", key + b"\r\n"), cluster(replace(bound.spec.acme, email="me@example.com"))
            )
            verify(await leader.settled(HOST), ca)


async def log_in(directory: str, needs: str, **more) -> list[dict]:
    """Log in at a CA on port 8080 that refuses account requests without the field `needs`. Returns their bodies."""
    bodies = []

    async def answer(request: web.BaseRequest) -> web.Response:
        headers = {"Replay-Nonce": "bm9uY2U", "Location": f"{directory}/account"}
        if request.method != "POST":
            urls = dict.fromkeys(("newNonce", "newAccount"), directory)
            return web.json_response({**urls, "meta": {}}, headers=headers)
        bodies.append(body := json.loads(base64.urlsafe_b64decode((await request.json())["payload"] + "==")))
        if body.get(needs):
            return web.json_response({"status": "valid"}, headers=headers)
        code = "malformed" if needs == "contact" else "externalAccountRequired"
        problem = {"type": f"urn:ietf:params:acme:error:{code}"}
        return web.json_response(
            problem, status=400, headers=headers, content_type="application/problem+json"
        )

    key = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    client = AcmeClient(directory, AcmeSettings(email="me@example.com", **more), key)
    async with serving(8080, answer):
        try:
            await asyncio.to_thread(client.log_in, "a2V5")
        finally:
            client.close()
    return bodies


async def test_cas_that_refuse_a_bare_account_lookup() -> None:
    url, binding = "http://127.0.0.1:8080/acme", "externalAccountBinding"
    (lookup,) = await log_in(url, "contact", eab_key_id="kid")
    assert lookup["onlyReturnExisting"] and binding not in lookup
    assert [binding in body for body in await log_in(url, binding, eab_key_id="kid")] == [False, True]
    with pytest.raises(schedule.AttemptFailed) as failure:
        await log_in(url, binding)
    assert failure.value.reason.code == Code.CA_NEEDS_BINDING


async def test_the_ca_is_reached_through_the_nodes_proxy(monkeypatch) -> None:
    monkeypatch.setattr(node_proxy, "_current", node_proxy.current())
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    node_proxy.configure("http://127.0.0.1:8080", ())
    assert await log_in("http://ca.invalid/acme", "contact")
    node_proxy.configure("http://127.0.0.1:1", ())
    assert await log_in("http://127.0.0.1:8080/acme", "contact")


async def test_a_name_that_points_elsewhere_is_explained_and_backs_off(ca: Pebble) -> None:
    ca.resolve(HOST, "127.0.0.9")
    async with leading(cluster(settings(ca))) as leader:
        leader.addresses = ["127.0.0.9"]
        await leader.put(site(HOST))
        failed = await leader.settled(HOST)
    assert failed.reason.code == Code.CHALLENGE_FAILED
    assert (
        f"{HOST} resolves to an address that is not a node of this cluster (127.0.0.9)" in failed.reason.text
    )
    assert (failed.failures, failed.retry_at) == (1, failed.reason.since + 60)


async def test_the_next_leader_retries_when_the_dns_answer_has_changed(ca: Pebble) -> None:
    store = MemoryStore()
    ca.resolve(HOST, "127.0.0.9")
    async with leading(cluster(settings(ca)), store=store) as first:
        first.addresses = ["127.0.0.9"]
        await first.put(site(HOST))
        failed = await first.settled(HOST)
        assert failed.addresses == ("127.0.0.9",)
        await first.put(replace(failed, retry_at=time.time() + schedule.DAY))
    ca.resolve(HOST, "127.0.0.1")
    async with leading(store=store) as second:
        verify(await second.until(HOST, lambda record: record.chain), ca)
    assert ca.orders() == 2


@pytest.mark.needs("haproxy")
async def test_a_first_certificate_is_issued_when_a_cdn_redirects_to_https(
    ca: Pebble, tmp_path: Path
) -> None:
    states = set()

    async def cdn(request: web.BaseRequest) -> web.Response:
        (domain,) = status.domains(leader.controller.state.view, leader.reports, time.time(), lambda _: True)
        states.add(domain.state)
        return web.Response(status=301, headers={"Location": f"https://{HOST}{request.path}"})

    async def report() -> None:
        async for latest in proxy.reports():
            leader.reports[NODE.id] = latest

    def send_table(*_: object) -> None:
        proxy.take(unsealed(ProxyTracker(leader.controller.state.view).value, unseal))

    proxy = Proxy(tmp_path / "proxy", tmp_path / "access.log", lambda _: asyncio.sleep(0, {}), (8080, 443))
    try:
        async with (
            serving(80, cdn),
            certifying([cluster(settings(ca))]) as leader,
            run_concurrently(proxy.run(), report()),
        ):
            leader.silent = True
            leader.controller.observe(send_table)
            await leader.put(site(Route(host=HOST, redirect="https://example.com")))
            verify(await leader.settled(HOST), ca)
    finally:
        await proxy.remove()
    assert (states, ca.orders()) == ({"pending"}, 1)


async def test_the_ca_is_not_asked_to_validate_while_no_proxy_answers(ca: Pebble) -> None:
    async with leading(cluster(settings(ca))) as leader:
        leader.problems = (reason(Code.PROXY_PORT_HELD, port=80, holder="nginx"),)
        await leader.put(site(HOST))
        failed = await leader.settled(HOST)
        assert failed.reason.text == "no node's proxy answers the CA's challenge: port 80 is held by nginx"
        assert (failed.failures, ca.count("Attempting to validate")) == (0, 0)
        leader.problems = ()
        await leader.put(schedule.renewing_now(failed))
        verify(await leader.until(HOST, lambda each: each.chain), ca)
    assert ca.orders() == 1, "the next attempt continues the order"


async def test_a_ca_that_is_down_untrusted_or_refusing(tmp_path: Path) -> None:
    with pebble(tmp_path, settings={"domainBlocklist": [HOST]}) as ca:
        async with leading(cluster(settings(ca)), site(HOST)) as leader:
            refused = (await leader.settled(HOST)).reason
            assert refused.code == Code.CA_REFUSED and "forbidden" in refused.text
            await leader.put(cluster(AcmeSettings(directory=ca.directory)))
            assert (await leader.settled(HOST)).reason.code == Code.CA_UNTRUSTED
            await leader.put(cluster(replace(settings(ca), directory=ca.directory + "x")))
            assert "HTTP 404" in (await leader.settled(HOST)).reason.text
            await leader.put(cluster(AcmeSettings(directory="https://127.0.0.1:1/dir")))
            away = await leader.settled(HOST)
    assert away.reason.text == "the CA at https://127.0.0.1:1/dir cannot be reached: Connection refused"
    assert away.failures == 0


_DNS_COMMAND = f"""#!/usr/bin/env -S '{sys.executable}' -I
import json, sys, urllib.request
action, name, value = sys.argv[1:]
print(action, name, file=open(sys.argv[0] + ".log", "a"))
path = {{"present": "/set-txt", "cleanup": "/clear-txt"}}[action]
urllib.request.urlopen("http://127.0.0.1:8055" + path, json.dumps({{"host": name, "value": value}}).encode())
"""


async def test_a_wildcard_is_proved_through_the_dns_command(ca: Pebble, tmp_path: Path) -> None:
    wildcard, command, broken = "*.example.com", tmp_path / "dns", tmp_path / "broken"
    for path, text in ((command, _DNS_COMMAND), (broken, "#!/bin/sh\necho 'no such zone' >&2; exit 3\n")):
        path.write_text(text)
        path.chmod(0o755)
    async with certifying([cluster(settings(ca)), site(wildcard)]) as leader:
        assert (await leader.settled(wildcard)).reason.code == Code.WILDCARD_NEEDS_DNS
        await leader.put(cluster(settings(ca, dns_command=str(broken))))
        assert (await leader.settled(wildcard)).reason.text.endswith("failed: exit code 3: no such zone")
        await leader.put(cluster(settings(ca, dns_command=str(command))))
        verify(await leader.settled(wildcard), ca)
        await leader.put(cluster(settings(ca, dns_command=str(command), dns_always=True)), site(HOST))
        verify(await leader.settled(HOST), ca)
    assert (tmp_path / "dns.log").read_text().splitlines() == [
        f"{action} _acme-challenge.{name}."
        for name in ("example.com", HOST)
        for action in ("present", "cleanup")
    ]


@pytest.fixture
def name_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, no_route_out: None) -> Generator[Knot]:
    monkeypatch.setattr(challenge_records, "POLL", 0.05)
    monkeypatch.setattr(provider, "WRITE_DEADLINE", 300.0)  # a busy machine must not count as stalled
    with knot(tmp_path / "ns1") as running:
        yield running


@pytest.fixture
def lagging(tmp_path: Path, name_server: Knot) -> Generator[Knot]:
    """A second name server, at 127.0.0.2, that gets only the records which the test copies."""
    name_server.add(Row(ZONE, "NS", f"ns2.{ZONE}."), Row(f"ns2.{ZONE}", "A", "127.0.0.2"))
    with knot(tmp_path / "ns2", address="127.0.0.2") as running:
        yield running


@pytest.fixture
def look_ups(monkeypatch: pytest.MonkeyPatch) -> asyncio.Queue:
    """Gets the answers each time that the leader has asked the name servers."""
    queue, served = asyncio.Queue(), provider._Session.served

    async def observed(*arguments):
        queue.put_nowait(answers := await served(*arguments))
        return answers

    monkeypatch.setattr(provider._Session, "served", observed)
    return queue


def with_provider(acme: AcmeSettings, server: Knot) -> list:
    dns = DnsSettings(provider=server.provider, secret="dns", zones=(ZONE,))
    return [Cluster(id="c1", spec=ClusterSpec(acme=acme, dns=dns)), secret("dns", server.secret.encode())]


async def test_a_wildcard_and_its_base_name_wait_for_every_name_server(
    tmp_path: Path, name_server: Knot, lagging: Knot, look_ups: asyncio.Queue
) -> None:
    name = f"_acme-challenge.{ZONE}"
    name_server.add(Row(name, "TXT", '"of another client"', 60))
    before = name_server.dump()
    with pebble(tmp_path, name_server="127.0.0.2:53") as ca:
        async with certifying([*with_provider(settings(ca), name_server), site(ZONE, f"*.{ZONE}")]) as leader:
            while len((await look_ups.get())[f"ns1.{ZONE} (127.0.0.1)"]) < 3:
                pass
            lagging.add(*(name_server.dump() - before))
            verify(await leader.settled(ZONE), ca, ZONE)
            verify(await leader.settled(f"*.{ZONE}"), ca)
        assert ca.orders() == 2
    assert name_server.dump() == before and name_server.was_updated()


@pytest.mark.extended
async def test_a_challenge_that_the_name_servers_do_not_show_fails_and_is_removed(
    tmp_path: Path, name_server: Knot, lagging: Knot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(challenge_records, "PROPAGATION_TIMEOUT", 0.0)
    wildcard, before = f"*.{ZONE}", name_server.dump()
    with pebble(tmp_path, name_server="127.0.0.1:53") as ca:
        async with certifying([*with_provider(settings(ca), name_server), site(wildcard)]) as leader:
            failure = (await leader.settled(wildcard)).reason
    assert (failure.code, failure.argument("servers")) == (Code.DNS_NOT_PROPAGATED, f"ns2.{ZONE} (127.0.0.2)")
    assert name_server.dump() == before


async def test_unreachable_name_servers_need_a_fixed_wait(tmp_path: Path, name_server: Knot) -> None:
    name_server.control(f"zone-begin {ZONE}", f"zone-unset {ZONE} ns1 A", f"zone-commit {ZONE}")
    name_server.add(Row(f"ns1.{ZONE}", "A", "192.0.2.53"))
    wildcard, before = f"*.{ZONE}", name_server.dump()
    with pebble(tmp_path, name_server="127.0.0.1:53") as ca:
        async with certifying([*with_provider(settings(ca), name_server), site(wildcard)]) as leader:
            assert (await leader.settled(wildcard)).reason.code == Code.DNS_SERVERS_UNREACHABLE
            assert name_server.dump() == before
            await leader.put(with_provider(settings(ca, dns_wait=0.01), name_server)[0])
            verify(await leader.settled(wildcard), ca)
    assert name_server.dump() == before


async def test_the_dns_command_takes_precedence_over_the_provider(
    ca: Pebble, tmp_path: Path, name_server: Knot
) -> None:
    (command := tmp_path / "dns").write_text(_DNS_COMMAND)
    command.chmod(0o755)
    objects = with_provider(settings(ca, dns_command=str(command)), name_server)
    async with certifying([*objects, site(f"*.{ZONE}")]) as leader:
        verify(await leader.settled(f"*.{ZONE}"), ca)
    assert not name_server.was_updated()


async def test_the_http_challenge_waits_until_the_name_servers_have_the_new_address(
    tmp_path: Path, name_server: Knot, lagging: Knot, look_ups: asyncio.Queue
) -> None:
    address = "203.0.113.1"
    await asyncio.to_thread(subprocess.run, ["ip", "address", "add", address, "dev", "lo"], check=True)
    lagging.add(Row(f"*.{ZONE}", "A", "198.51.100.9"))
    name = DnsName(id=HOST, zone=ZONE, wanted=(address,))
    with pebble(tmp_path, name_server="127.0.0.2:53") as ca:
        objects = with_provider(settings(ca), name_server)
        async with leading(*objects, DnsAddress(id=address), name, site(HOST), address=address) as leader:
            await leader.until(HOST, lambda each: each.order)
            name_server.add(Row(HOST, "A", address))
            await leader.put(replace(name, owned=True, published=(address,), ttl=60))
            for _ in range(2):
                await asyncio.wait_for(look_ups.get(), 60)
            assert ca.orders() == 0
            lagging.add(Row(HOST, "A", address))
            verify(await leader.settled(HOST), ca)
    assert not name_server.was_updated()


async def test_the_cas_early_renewal_request_and_rate_limit_are_respected() -> None:
    base, now, orders = "http://127.0.0.1:14000", time.time(), []

    async def scripted(request: web.BaseRequest) -> web.Response:
        headers = {"Replay-Nonce": "bm9uY2U", "Location": f"{base}/account"}
        if request.path == "/dir":
            names = ("newNonce", "newAccount", "newOrder", "renewalInfo")
            return web.json_response({name: f"{base}/{name}" for name in names})
        if request.path.startswith("/renewalInfo/"):
            orders.append(request.path.rpartition("/")[2])
            window = {"start": rfc3339(int(now) - 20), "end": rfc3339(int(now) - 10)}
            return web.json_response({"suggestedWindow": window})
        if request.path == "/newOrder":
            orders.append(json.loads(base64.urlsafe_b64decode((await request.json())["payload"] + "==")))
            problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many\ncertificates"}
            return web.json_response(problem, status=429, headers={**headers, "Retry-After": "7200"})
        return web.json_response({}, headers=headers)

    source = CertificateSource(kind="acme", directory=f"{base}/dir")
    old = pem.sign(pki.create_root(now), HOST, now)
    record = replace(
        schedule.issued(Certificate(id=HOST, source=source), old, SEAL + old.key, now), ask_at=now
    )
    objects = [cluster(AcmeSettings(directory=source.directory)), site(HOST), record]
    async with serving(14000, scripted), certifying(objects) as leader:
        limited = await leader.until(HOST, lambda each: each.reason)
        (account,) = await leader.controller.read(lambda view: list(view.all(Issuer)))
    assert limited.reason.text == "the CA's rate limit was reached: too many certificates"
    assert limited.retry_at == pytest.approx(limited.reason.since + 7200, abs=60)
    assert limited.chain == old.chain and account.key.startswith(SEAL)
    asked, order = orders
    assert order == {"identifiers": [{"type": "dns", "value": HOST}], "replaces": asked}


@pytest.mark.parametrize("gone", ["domain", "provider", "leader"])
async def test_an_unfinished_challenges_record_stays_only_for_the_next_leader(
    ca: Pebble, name_server: Knot, look_ups: asyncio.Queue, gone: str
) -> None:
    def is_published() -> bool:
        return any(row.name.startswith("_acme-challenge") for row in name_server.dump())

    objects = with_provider(settings(ca, dns_wait=600), name_server)
    async with certifying([*objects, site(f"*.{ZONE}")]) as leader:
        await look_ups.get()
        assert is_published()
        if gone != "leader":
            await leader.put(site() if gone == "domain" else cluster(settings(ca)))
            async with asyncio.timeout(60):
                while is_published():  # noqa: ASYNC110 - the name server signals nothing
                    await asyncio.sleep(0.2)
    assert is_published() == (gone == "leader")
