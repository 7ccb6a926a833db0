"""Certificates without an ACME CA: the reconciler's decisions, the cluster CA, secrets, and a domain's status."""

import subprocess
import sys
import time
from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.verification import PolicyBuilder, Store

from manager.domains.certificates import dns, pem, schedule, status
from manager.domains.certificates import reconciler as certificate_reconciler
from manager.domains.certificates.reconciler import CertificateReconciler, due_at
from manager.domains.certificates.schedule import DAY, AttemptFailed, Issued
from manager.domains.certificates.served import proxy_certificates
from manager.domains.routing import certificate_sources
from manager.store import backup
from pyswarm.api import Domain
from pyswarm.errors import Invalid
from pyswarm.objects import (
    Certificate,
    Issuer,
    NodeState,
    ProxyReport,
    Reason,
    RouteTraffic,
    Service,
)
from pyswarm.rules.domains.descriptions import problem
from pyswarm.specs import AcmeSettings, ProxySettings, Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport import pki
from tests.memory_store import MemoryStore
from tests.unit.certificate_leader import NODE, certifying, cluster, secret, site
from tests.unit.leader import SEAL
from tests.unit.rounds import NOW, Rounds

HOST = "shop.example.com"
PRIVATE = AcmeSettings(directory="https://ca.internal/directory")


@pytest.mark.parametrize(
    ("host", "by_default", "with_own_directory"),
    [
        ("shop.pyswarm.dev", "acme", "acme"),
        ("*.pyswarm.dev", "acme", "acme"),
        ("notlocalhost.com", "acme", "acme"),
        ("localhost", "cluster", "cluster"),
        ("*.shop.localhost", "cluster", "cluster"),
        ("db.internal", "cluster", "cluster"),
        ("shop.example.com", "cluster", "acme"),
        ("nas.home.arpa", "cluster", "acme"),
        ("shop.test", "cluster", "acme"),
        ("intranet", "cluster", "acme"),
    ],
)
def test_only_names_that_a_ca_may_sign_are_ordered(
    host: str, by_default: str, with_own_directory: str
) -> None:
    assert certificate_sources.source_of(Route(host=host), AcmeSettings()).kind == by_default
    assert certificate_sources.source_of(Route(host=host), PRIVATE).kind == with_own_directory
    assert certificate_sources.source_of(Route(host=host, tls="acme"), PRIVATE).kind == "acme"
    assert certificate_sources.source_of(Route(host=host, tls="cluster"), PRIVATE).kind == "cluster"


class Planning(Rounds):
    """Runs only the reconciler; the test acts as the worker."""

    def __init__(self, *domains: Route | str, settings: AcmeSettings = PRIVATE) -> None:
        super().__init__(CertificateReconciler())
        self.put(cluster(settings), NODE, site(*domains))

    def record(self, host: str = HOST) -> Certificate:
        return self.view.get(Certificate, host)

    def open_orders(self) -> list[str]:
        return [each.id for each in self.view.all(Certificate) if each.order is not None]

    def issue(self, host: str = HOST, life: float = 90 * DAY) -> None:
        new = Issued(f"chain of {self.now}", b"", "Test CA", self.now, self.now + life)
        self.put(schedule.issued(replace(self.record(host), ordered_at=self.now), new, b"key", self.now))

    def fail(self, code: Code = Code.CA_REFUSED, wait: float = 0.0) -> None:
        self.put(schedule.failed(self.record(), AttemptFailed(reason(code, detail="no"), wait), self.now))

    def next_order(self) -> float:
        """Let time pass until an order is open, and return the seconds that this took."""
        start = self.now
        while not self.open_orders():
            self.advance(min(self.wake.values()) - self.now)
        return self.now - start

    def domain(self, report: ProxyReport | None = None) -> Domain:
        traffic = RouteTraffic(service_id="web", host=HOST, requests=10, errors=1, latency=0.5)
        report = report or ProxyReport(routes=(traffic,), certificates=(HOST,))
        return status.domains(self.view, {NODE.id: report}, self.now, lambda service: True)[0]


@pytest.mark.parametrize(("life", "renewed_after"), [(90 * DAY, 60 * DAY), (6 * DAY, 3 * DAY)])
def test_renewal_starts_when_a_third_of_the_lifetime_is_left_or_half_of_a_short_one(
    life, renewed_after
) -> None:
    planning = Planning(HOST)
    assert planning.open_orders() == [HOST]
    planning.issue(life=life)
    assert planning.next_order() == renewed_after
    assert [each.names for each in proxy_certificates(planning.view)] == [(HOST,)]


@pytest.mark.parametrize(
    ("code", "waits"),
    [
        (Code.CHALLENGE_FAILED, [60, 600, 6000, DAY, DAY]),
        (Code.CA_UNREACHABLE, [5, 5, 10, 20, 40, 80, 160, 300, 300]),
    ],
)
def test_only_failures_that_count_against_the_cas_rate_limit_back_off_for_long(
    code: Code, waits: list[float]
) -> None:
    planning = Planning(HOST)
    for wait in waits:
        planning.fail(code)
        assert planning.next_order() == wait


@pytest.mark.parametrize(("code", "continued"), [(Code.CA_UNREACHABLE, True), (Code.CHALLENGE_FAILED, False)])
def test_the_next_attempt_continues_an_order_unless_the_ca_refused_it(code: Code, continued: bool) -> None:
    planning = Planning(HOST)
    placed = replace(planning.record().order, url="https://ca.internal/order/1", key=b"key")
    planning.put(replace(planning.record(), order=placed))
    planning.fail(code)
    planning.next_order()
    order = planning.record().order
    assert (order.url, order.key) == ((placed.url, placed.key) if continued else ("", b""))
    planning.issue()
    planning.next_order()
    assert not planning.record().order.url


def test_retries_become_more_frequent_as_the_certificate_nears_expiry() -> None:
    planning = Planning(HOST)
    planning.issue(life=2 * DAY)
    attempts = 0
    while planning.next_order() and planning.now < NOW + 2 * DAY:
        planning.fail()
        attempts += 1
    assert 12 < attempts < 25


def test_a_rate_limit_outlasts_a_redeploy_but_not_a_change_of_the_ca() -> None:
    planning = Planning(HOST)
    planning.fail(Code.CA_RATE_LIMITED, wait=3 * DAY)
    planning.delete(site(HOST))
    planning.put(site(HOST))
    assert planning.next_order() == 3 * DAY
    planning.fail(Code.CA_RATE_LIMITED, wait=3 * DAY)
    planning.put(cluster(replace(PRIVATE, directory="https://other.internal/")))
    assert planning.open_orders() == [HOST]


def fail_challenge(planning: Planning, *addresses: str) -> None:
    failure = AttemptFailed(reason(Code.CHALLENGE_FAILED, challenge="http-01", detail="no"))
    planning.put(schedule.failed(replace(planning.record(), addresses=addresses), failure, planning.now))


def retries_for(planning: Planning, *addresses: str) -> bool:
    if record := dns.early_retry(planning.view, HOST, addresses, planning.now):
        planning.put(record)
    return bool(planning.open_orders())


def test_a_changed_dns_answer_restarts_the_back_off_but_does_not_end_a_rate_limit() -> None:
    planning = Planning(HOST)
    for _ in range(4):
        planning.next_order()
        fail_challenge(planning, "192.0.2.1", "2001:db8::1")
    assert not retries_for(planning, "2001:db8::1", "192.0.2.1")
    assert not retries_for(planning)
    assert retries_for(planning, "192.0.2.1")
    fail_challenge(planning, "192.0.2.1")
    assert planning.next_order() == 60
    planning.fail(Code.CA_RATE_LIMITED, wait=DAY)
    assert not retries_for(planning, NODE.status.addr)


@pytest.mark.parametrize(("other", "most"), [("192.0.2.2", 16), (NODE.status.addr, 60)])
def test_rotating_answers_stay_within_the_cas_limits(other: str, most: int) -> None:
    planning, failures = Planning(HOST), []
    for minute in range(2 * 24 * 60):
        address = other if minute % 2 else "192.0.2.1"
        if retries_for(planning, address):
            fail_challenge(planning, address)
            failures.append(planning.now)
        planning.advance(60)
    assert 5 < len(failures) <= most
    assert all(sixth - first >= 3600 for first, sixth in zip(failures, failures[5:], strict=False))
    if other != NODE.status.addr:
        assert retries_for(planning, NODE.status.addr)


@pytest.mark.parametrize(
    ("node", "addresses", "error_type", "blamed"),
    [
        ("11.0.0.1", ["11.0.0.1", "11.0.0.2"], "unauthorized", "11.0.0.2"),
        ("10.0.0.1", ["10.0.0.2"], "connection", "10.0.0.2"),
        ("11.0.0.1", ["11.0.0.2"], "caa", None),
        ("11.0.0.1", ["11.0.0.1", "2001:db8::1"], "connection", None),
        ("10.0.0.1", ["11.0.0.2"], "connection", None),
        ("11.0.0.1", ["192.0.2.7"], "unauthorized", None),
        ("11.0.0.1", [], "connection", None),
    ],
)
def test_the_hint_blames_only_addresses_that_explain_the_error(node, addresses, error_type, blamed) -> None:
    planning, stored = Planning(HOST), cluster(PRIVATE)
    behind_cdn = replace(stored.spec, proxy=ProxySettings(trusted_proxies=("192.0.2.0/24",)))
    planning.put(replace(stored, spec=behind_cdn), replace(NODE, status=replace(NODE.status, addr=node)))
    hint = dns.hint(planning.view, HOST, addresses, error_type)
    assert (hint.argument("address") if hint else None) == blamed


def test_a_certificate_outlives_its_service_until_it_expires() -> None:
    planning = Planning(HOST)
    planning.issue()
    served = proxy_certificates(planning.view)
    planning.put(replace(site(HOST), pending_delete=True))
    assert proxy_certificates(planning.view) == ()
    planning.advance(DAY)
    planning.put(site(HOST))
    assert (proxy_certificates(planning.view), planning.open_orders()) == (served, [])
    planning.delete(site(HOST))
    planning.advance(88 * DAY)
    assert planning.record() is not None and not planning.open_orders()
    planning.advance(DAY)
    assert planning.record() is None


def test_routes_of_one_host_share_a_certificate_and_plain_http_has_none() -> None:
    planning = Planning(HOST, Route(host=HOST, path="/a", tls="cluster"), Route(host="plain.test", tls="off"))
    assert [(each.id, each.source.kind) for each in planning.view.all(Certificate)] == [(HOST, "cluster")]


def test_orders_to_lets_encrypt_are_limited_in_concurrency_and_rate() -> None:
    planning = Planning(*(f"site{number}.pyswarm.dev" for number in range(260)), settings=AcmeSettings())
    ordered = 0
    while hosts := planning.open_orders():
        assert len(hosts) <= certificate_reconciler.MAX_OPEN_ORDERS
        planning.issue(hosts[0])
        ordered += 1
    assert ordered == certificate_reconciler.PACE_ORDERS
    assert planning.next_order() == certificate_reconciler.PACE_PERIOD


def test_the_ca_cannot_postpone_a_renewal_until_expiry() -> None:
    planning = Planning(HOST)
    planning.issue()
    planning.put(schedule.with_suggested_renewal(planning.record(), NOW + 100 * DAY, NOW))
    assert planning.next_order() == 75 * DAY


def test_the_status_follows_a_certificate_from_its_order_to_its_expiry() -> None:
    def state(report: ProxyReport | None = None) -> tuple[str, ...]:
        found = planning.domain(report)
        return found.state, *(each.code for each in found.reasons)

    planning = Planning(Route(host=HOST, redirect="https://example.com"))
    assert state() == ("pending", Code.CERTIFICATE_PENDING)
    planning.fail()
    assert state() == ("failed", Code.CA_REFUSED)
    planning.next_order()
    planning.issue()
    assert state() == ("ready",)
    assert (planning.domain().requests, planning.domain().errors, planning.domain().latency) == (10, 1, 0.5)
    assert state(ProxyReport()) == ("pending", Code.PROXY_PENDING)
    held = planning.domain(ProxyReport(problems=(reason(Code.PROXY_PORT_HELD, port=443, holder="nginx"),)))
    assert (held.state, held.reasons[0].text) == ("failed", "on n1, port 443 is held by nginx")
    planning.next_order()
    planning.fail()
    assert state() == ("warning", Code.RENEWAL_FAILED)
    planning.advance(20 * DAY)
    assert state() == ("warning", Code.CERTIFICATE_EXPIRING)
    planning.advance(10 * DAY)
    planning.put(site(HOST))
    assert state() == ("failed", Code.CERTIFICATE_EXPIRED, Code.NO_HEALTHY_TASK)


def plain_http(host: str, **options) -> Route:
    return Route(host=host, tls="off", redirect="https://example.com", **options)


def served(planning: Planning, service_id: str, *problems: Reason) -> dict[str, tuple[str, str]]:
    """Return each domain's state and problems, by `service@host`, while the proxy serves one service's routes."""
    routes = planning.view.get(Service, service_id).spec.domains
    traffic = tuple(RouteTraffic(service_id=service_id, host=each.host) for each in routes)
    reports = {NODE.id: ProxyReport(routes=traffic, problems=problems)}
    found = status.domains(planning.view, reports, planning.now, lambda service: True)
    return {f"{each.service}@{each.host}": (each.state, problem(each)) for each in found}


def test_a_proxy_problem_is_shown_only_for_the_domains_that_it_affects() -> None:
    planning = Planning(plain_http("open.test"), plain_http("staff.test", basic_auth="users"))
    problems = (
        reason(Code.PROXY_PASSWORDS_INVALID, secret="users", detail="it is empty"),
        reason(Code.PROXY_CERTIFICATE_INVALID, host="other.test"),
        reason(Code.PROXY_PORT_HELD, port=443),
    )
    assert served(planning, "web", *problems) == {
        "web@open.test": ("ready", ""),
        "web@staff.test": ("failed", f"on n1, {problems[0].text}"),
    }


def test_an_address_that_another_service_still_serves_is_not_ready() -> None:
    planning = Planning(plain_http(HOST))
    planning.put(site(plain_http(HOST), name="new"))
    assert served(planning, "new") == {
        f"new@{HOST}": ("ready", ""),
        f"web@{HOST}": ("failed", "its requests go to service new, which has the same host and path"),
    }


async def test_the_cluster_ca_signs_local_names_and_survives_a_backup() -> None:
    store, long = MemoryStore(), f"{'a' * 60}.{'b' * 60}.internal"
    async with certifying([site("*.shop.localhost", long)], store) as leader:
        records = {
            "a.shop.localhost": await leader.settled("*.shop.localhost"),
            long: await leader.settled(long),
        }
        (issuer,) = await leader.controller.read(lambda view: list(view.all(Issuer)))
    roots = PolicyBuilder().store(Store(pki.load_certificates(issuer.root)))
    for name, record in records.items():
        roots.build_server_verifier(x509.DNSName(name)).verify(pki.load_certificates(record.chain)[0], [])
        assert record.key.startswith(SEAL) and issuer.key.startswith(SEAL)
    restored = backup.unpack(backup.pack(await backup.take(store, NOW))).objects
    assert {each.key for each in restored if isinstance(each, (Certificate, Issuer))} == {
        each.key for each in (issuer, *records.values())
    }


def own(host: str = HOST, age: float = 0.0) -> Issued:
    return pem.sign(pki.create_root(time.time() - age), host, time.time() - age)


async def test_a_bad_secret_leaves_the_previous_certificate_in_use() -> None:
    first, second = own(), own()
    route = Route(host=HOST, tls="secret", certificate="cert", key="key")
    async with certifying([site(route), secret("cert", first.chain.encode())]) as leader:
        assert (await leader.settled(HOST)).reason.text == "the secret key does not exist"
        await leader.put(secret("key", first.key))
        assert (await leader.settled(HOST)).chain == first.chain
        await leader.put(secret("cert2", second.chain.encode()), site(replace(route, certificate="cert2")))
        kept = await leader.settled(HOST)
        assert (kept.chain, kept.reason.code) == (first.chain, Code.CERTIFICATE_UNUSABLE)
        await leader.put(secret("key2", second.key), site(replace(route, certificate="cert2", key="key2")))
        done = await leader.settled(HOST)
        assert (done.chain, done.reason, due_at(done)) == (second.chain, None, None)


def test_certificates_are_accepted_in_the_formats_that_users_save() -> None:
    mine, root = own("*.example.com"), pki.create_root(NOW).cert
    key = serialization.load_pem_private_key(mine.key, None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
    text = b"\xef\xbb\xbf" + key + b"\nBag Attributes\n" + root + mine.chain.encode().rstrip()
    read = pem.checked(text.replace(b"\n", b"\r\n"), HOST, time.time())
    assert (read.chain, read.key) == (mine.chain + root.decode(), mine.key)


def test_an_unusable_certificate_is_refused_with_its_cause() -> None:
    good, other, old = own(), own("other.example.com"), own(age=100 * DAY)
    locked = serialization.load_pem_private_key(good.key, None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"x"),
    )
    for chain, key, cause in [
        ("", good.key, "no certificate"),
        (good.chain, b"", "no private key"),
        (good.chain, locked, "has a passphrase"),
        (good.chain, other.key, "does not belong"),
        (other.chain, other.key, "is for other.example.com, not for shop.example.com"),
        (old.chain, old.key, "expired at"),
    ]:
        with pytest.raises(Invalid, match=cause):
            pem.checked(chain.encode() + key, HOST, time.time())


def test_a_manager_does_not_import_the_acme_library_without_need() -> None:
    code = "import sys, manager.main; print(sorted({'acme', 'josepy', 'requests'} & set(sys.modules)))"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True).stdout == "[]\n"


async def test_a_certificate_replaces_a_valid_one_only_once_it_is_valid(monkeypatch) -> None:
    first, early = own(), own(age=-3 * DAY)
    route = Route(host=HOST, tls="secret", certificate="first")
    async with certifying([site(route), secret("first", first.chain.encode() + first.key)]) as leader:
        await leader.settled(HOST)
        await leader.put(
            secret("early", early.chain.encode() + early.key), site(replace(route, certificate="early"))
        )
        kept = await leader.settled(HOST)
        assert kept.chain == first.chain and "not valid before" in kept.reason.text
        assert due_at(kept) <= early.not_before
        monkeypatch.setattr("pyswarm.plumbing.clock.SystemClock.now", lambda _: early.not_before)
        await leader.put(replace(kept, retry_at=early.not_before))
        await leader.until(HOST, lambda record: record.chain == early.chain)


def test_a_chain_that_the_nodes_would_reject_is_refused() -> None:
    command = "openssl req -x509 -newkey rsa:1024 -nodes -keyout - -subj /CN=weak"
    good, weak = own(), subprocess.run(command.split(), capture_output=True, check=True).stdout
    with pytest.raises(Invalid, match="OpenSSL refuses"):
        pem.checked(good.chain.encode() + good.key + weak, HOST, time.time())


def test_a_guarded_domain_names_the_nodes_that_may_lack_its_guard() -> None:
    planning = Planning(HOST)
    planning.issue()
    planning.put(replace(NODE, id="away", status=replace(NODE.status, state=NodeState.DOWN)))
    assert planning.domain().state == "idle"
    planning.put(site(Route(host=HOST, allow=("10.0.0.0/8",))))
    assert planning.domain().reasons[0].code == Code.GUARD_UNCONFIRMED


def test_a_renewal_that_clients_would_refuse_replaces_nothing(tmp_path) -> None:
    def issue(name: str, signer: str = "", days: int = 9, curve: str = "P-256") -> bytes:
        command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout -"
        command += f" -subj /CN={name} -days {days} -addext subjectAltName=DNS:{HOST}"
        command += f" -CA {signer}" if signer else ""
        text = subprocess.check_output(command.split(), cwd=tmp_path)
        (tmp_path / name).write_bytes(text)
        return text

    issue("root")
    middle, leaf = issue("middle", "root", days=1), issue("leaf", "middle")
    odd, direct, now = issue("odd", curve="secp256k1"), issue("direct", "root"), time.time()
    full = pem.checked(leaf + middle, HOST, now)
    old = Certificate(id=HOST, chain=full.chain, issuer=full.issuer)
    for text in (leaf + middle, direct):
        pem.check_replacement(old, pem.checked(text, HOST, now), now)
    for text, days, cause in ((leaf, 0, "missing"), (leaf + middle, 2, "expired"), (odd, 0, "curve")):
        with pytest.raises(Invalid, match=cause):
            pem.check_replacement(old, pem.checked(text, HOST, now), now + days * DAY)
    lower, deep = issue("lower", "middle"), issue("deep", "lower")
    rekeyed, now = issue("middle", "root"), time.time()
    pem.check_replacement(old, pem.checked(deep + middle + lower, HOST, now), now)
    for text in (deep + middle, deep + lower, leaf + rekeyed):
        with pytest.raises(Invalid, match="missing"):
            pem.check_replacement(old, pem.checked(text, HOST, now), now)
