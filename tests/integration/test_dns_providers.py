"""The tested DNS providers, through the real child process: Knot, PowerDNS, moto, and stand-ins for the others. All
run in a network namespace that has only loopback."""

import asyncio
import re
import sqlite3
import time
from collections.abc import Generator
from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from manager.domains.dns_records import access_check, provider
from manager.domains.dns_records.provider import Account, NoAnswer, Provider, ProviderError, connect
from manager.domains.dns_records.steps import Writer
from manager.domains.dns_records.sync import Sync
from manager.domains.dns_records.zone import Change, Record
from pyswarm.errors import Invalid
from pyswarm.images.access import RegistryAccess
from pyswarm.objects import DnsName
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.domains.dns_providers import TESTED
from pyswarm.rules.domains.dns_status import record_type
from pyswarm.specs import DnsSettings
from pyswarm.status.codes import Code
from pyswarm.transport import node_proxy
from tests.dns_apis import Api, Cloudflare, Desec, DigitalOcean, Gandi, Hetzner, Porkbun, stand_in
from tests.dns_route53 import Route53
from tests.dns_servers import ZONE, DnsServer, Row, knot, powerdns
from tests.no_route_out import only_loopback

pytestmark = pytest.mark.root


class GoDaddy(Cloudflare):
    """Only refuses every request."""

    host = "api.godaddy.com"


class Vultr(Cloudflare):
    """Only refuses every request."""

    host = "api.vultr.com"


CONTRACT = {
    "ddns": partial(knot, signed=True),
    "powerdns": partial(powerdns, signed=True),
    **{
        api.__name__.lower(): partial(stand_in, api)
        for api in (Cloudflare, Desec, DigitalOcean, Gandi, Hetzner, Porkbun, Route53)
    },
}
SERVERS = {
    **CONTRACT,
    "unsigned-ddns": knot,
    "unsigned-powerdns": powerdns,
    "godaddy": partial(stand_in, GoDaddy),
    "vultr": partial(stand_in, Vultr),
}
OWNER = '"heritage=pyswarm,pyswarm/owner=series"'
SHOP, OLD = f"shop.{ZONE}", "198.51.100.9"
ONE, TWO, THREE, SIX = "203.0.113.1", "203.0.113.2", "203.0.113.3", "2001:db8::1"


@pytest.fixture(autouse=True)
def no_route_out(monkeypatch: pytest.MonkeyPatch) -> Generator[None]:
    monkeypatch.setattr(provider, "WRITE_DEADLINE", 300.0)  # a busy machine must not count as stalled
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with only_loopback():
        yield


@pytest.fixture
def server(
    request, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, no_route_out: None
) -> Generator[DnsServer]:
    with SERVERS[request.param](tmp_path) as running:
        if isinstance(running, Api):
            monkeypatch.setattr(node_proxy, "_current", RegistryAccess(proxy=running.proxy))
            monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(running.cacert))
            monkeypatch.setenv("AWS_CA_BUNDLE", str(running.cacert))
        yield running


def at(*names):
    return pytest.mark.parametrize("server", names, indirect=True)


def account(server: DnsServer, secret: str = "", **settings) -> Account:
    settings = {"provider": server.provider, "zones": (ZONE,), **settings}
    return Account(DnsSettings(**settings), (secret or server.secret).encode())


def name(host: str, *wanted: str, **more) -> DnsName:
    return DnsName(id=host, zone=ZONE, wanted=wanted, **more)


async def visit(session: Provider, *names: DnsName, ttl: int = 60) -> list[DnsName]:
    async def is_current(_: DnsName) -> bool:
        return True

    outcomes = await Sync(session, ZONE, Writer("series", {ONE, TWO, THREE, SIX}, ttl), is_current).run(names)
    assert all(outcome.finished for outcome in outcomes)
    return [outcome.name for outcome in outcomes]


def addresses(server: DnsServer, host: str) -> set[tuple[str, int]]:
    return {(row.content, row.ttl) for row in server.dump() if row.name == host and row.type in ("A", "AAAA")}


async def refusal(account: Account) -> str:
    with pytest.raises(Invalid) as raised:
        await access_check.check(account)
    return str(raised.value)


def test_exactly_the_providers_under_the_contract_count_as_tested() -> None:
    assert {*CONTRACT} == {*TESTED}


@at(
    *CONTRACT,
    *(pytest.param(f"unsigned-{name}", marks=pytest.mark.extended) for name in ("ddns", "powerdns")),
)
async def test_the_contract(server: DnsServer) -> None:
    """What a provider must do to get address records. Each step compares the whole zone."""
    # Neighbours with similar names and the nodes' addresses. The zone's name doubled is a common slip.
    labels = ("workshop", "shop2", "eu.shop", "*.shop", ZONE)
    server.add(*(Row(f"{label}.{ZONE}", "A", address) for label in labels for address in (ONE, TWO)))
    server.add(Row(SHOP, "TXT", '"kept"'), Row(f"www.{ZONE}", "CNAME", f"{ZONE}."))
    before = server.dump()
    markers = [f"_pyswarm{label}.{ZONE}" for label in ("", "-_wildcard", "-shop")]
    names = [name(host) for host in (ZONE, f"*.{ZONE}", SHOP)]
    low, high = 10, 7200
    raised = max(low, server.min_ttl)

    def expect(ttl: int) -> None:
        assert [(name.reason, name.published, name.ttl) for name in names] == [
            (None, name.wanted, ttl) for name in names
        ]
        assert server.dump() == {
            *before,
            *(Row(marker, "TXT", OWNER, raised) for marker in markers),
            *(Row(name.id, record_type(ip), ip, ttl) for name in names for ip in name.wanted),
        }

    async with connect(account(server, ttl=low)) as session:
        await access_check.check(account(server), lambda _: nullcontext(session))
        assert server.dump() == before
        for wanted in ((SIX, ONE, TWO), (TWO, THREE)):
            names = await visit(session, *(replace(name, wanted=wanted) for name in names), ttl=low)
            expect(raised)
        [www] = await visit(session, name(f"www.{ZONE}", TWO), ttl=low)
        assert www.alias_of == ZONE

    async with connect(account(server, ttl=high)) as session:
        names = await visit(session, *names, ttl=high)
        expect(high)
        names = await visit(
            session, *(replace(name, unused_since=1.0, removing=True) for name in names), ttl=high
        )
        assert [(name.reason, name.owned) for name in names] == [(None, False)] * 3
        assert server.dump() == before
        await share_a_record_set(server, session)
        await take_over_a_late_name(server, session, after=server.page_size, ttl=high)


@at("ddns")
async def test_a_new_record_keeps_the_ttl_of_its_set(server: DnsServer) -> None:
    async with connect(account(server, ttl=10)) as session:
        await share_a_record_set(server, session)


async def share_a_record_set(server: DnsServer, session: Provider) -> None:
    """Check that a change keeps a record that was added to its set since the listing."""
    ours = Record(f"_acme-challenge.{ZONE}", "TXT", "a; b")
    server.add(Row(ours.name, "TXT", '"first"', 7200))
    for action, other in (("create", '"second"'), ("delete", '"third"')):
        await session.list(ZONE)
        server.add(Row(ours.name, "TXT", other, 7200))
        before = server.dump()
        await session.apply(ZONE, Change(action, ours))
        assert server.dump() ^ before == {Row(ours.name, "TXT", '"a; b"', 7200)}


async def take_over_a_late_name(server: DnsServer, session: Provider, *, after: int, ttl: int) -> None:
    """Check that a name that is listed after this many records is seen, and is taken over only on request."""
    foreign = {Row(SHOP, "A", OLD), Row(SHOP, "AAAA", "2001:db8::9")}
    server.add(*(Row(f"host{number}.{ZONE}", "A", OLD) for number in range(after)), *foreign)
    before = server.dump()
    [refused] = await visit(session, name(SHOP, ONE), ttl=ttl)
    assert (refused.reason.code, server.dump()) == (Code.DNS_FOREIGN_RECORDS, before)
    [taken] = await visit(session, replace(refused, take_over=True), ttl=ttl)
    ours = {Row(SHOP, "A", ONE, ttl), Row(f"_pyswarm-{SHOP}", "TXT", OWNER, ttl)}
    assert (taken.reason, server.dump()) == (None, before - foreign | ours)


@pytest.mark.extended
@at(*TESTED)
async def test_a_large_zone_is_listed_whole(server: DnsServer) -> None:
    async with connect(account(server, ttl=7200)) as session:
        await take_over_a_late_name(server, session, after=2500, ttl=7200)


@at("route53")
async def test_an_alias_or_a_routing_policy_blocks_its_name(server: Route53) -> None:
    alias = {"HostedZoneId": "Z1", "DNSName": "balancer.example.net.", "EvaluateTargetHealth": False}
    weighted = {"SetIdentifier": "blue", "Weight": 1, "TTL": 60, "ResourceRecords": [{"Value": OLD}]}
    server.put({"Name": ZONE, "Type": "A", "AliasTarget": alias}, {"Name": SHOP, "Type": "A", **weighted})
    before = server.dump()
    async with connect(account(server)) as session:
        names = await visit(session, *(name(host, ONE, take_over=True) for host in (ZONE, SHOP)))
    assert ([name.reason.code for name in names], server.dump()) == ([Code.DNS_BLOCKED] * 2, before)


@at("desec")
async def test_a_change_waits_for_a_short_rate_limit(server: Api) -> None:
    async with connect(account(server)) as session:
        await session.list(ZONE)
        server.fault = "busy"
        await session.apply(ZONE, Change("create", Record(SHOP, "A", ONE)))
    assert addresses(server, SHOP) == {(ONE, server.min_ttl)}


@at("cloudflare")
async def test_cloudflares_settings_survive_a_take_over_and_a_failover(server: Cloudflare) -> None:
    settings = {"proxied": True, "comment": "the shop", "tags": ["team:web"], "ttl": 1}
    server.add(Row(SHOP, "A", OLD), **settings)
    shop = name(SHOP, take_over=True)
    async with connect(account(server)) as session:
        for wanted in ((ONE,), (SIX, TWO)):
            [shop] = await visit(session, replace(shop, wanted=wanted))
            records = [each for each in server.records if each["name"] == SHOP]
            assert (shop.reason, sorted(each["content"] for each in records)) == (None, [*wanted])
            assert all(settings.items() <= each.items() for each in records)


@at("powerdns")
async def test_a_disabled_record_blocks_its_name(server) -> None:
    server.add(Row(SHOP, "A", OLD), disabled=True)
    before = server.dump()
    async with connect(account(server)) as session:
        [shop] = await visit(session, name(SHOP, ONE, take_over=True))
    assert (shop.reason.code, server.dump()) == (Code.DNS_BLOCKED, before)


@pytest.mark.parametrize(("raises_serial", "silent"), [(False, True), (True, True), (True, False)])
@at("powerdns")
async def test_a_zone_with_secondaries_must_raise_its_serial(
    server, raises_serial: bool, silent: bool
) -> None:
    with closing(sqlite3.connect(server.database)) as db, db:
        db.execute("UPDATE domains SET type = 'MASTER'")
        if raises_serial:
            db.execute(
                "INSERT INTO domainmetadata (domain_id, kind, content) VALUES (1, 'SOA-EDIT-API', 'DEFAULT')"
            )
    with nullcontext() if raises_serial else pytest.raises(Invalid, match="SOA-EDIT-API"):
        await access_check.check(account(server, f"{server.secret}pdns_disable_notify={silent}"))
    assert ("/notify" in server.database.with_name("pdns_server.log").read_text()) != silent


@pytest.mark.parametrize("action", ["transfer", "update"])
async def test_a_key_needs_both_permissions(tmp_path: Path, action: str) -> None:
    with knot(tmp_path, actions=[action]) as server:
        text = await refusal(account(server))
    assert "allowed to transfer and update the zone" in text


@at("ddns", "powerdns", "cloudflare", "hetzner", "desec")
async def test_wrong_credentials_are_named_as_the_cause_and_not_shown(server: DnsServer) -> None:
    wrong = "WrongWrong" * 4
    text = await refusal(account(server, re.sub(r"[^:=\n]{32,}=?", wrong, server.secret)))
    assert text.startswith(
        f"the DNS provider {server.provider} cannot be used for zone {ZONE}: it refuses the cred"
    )
    assert "Wrong" not in text and "{" not in text


@at("cloudflare", "hetzner")
async def test_an_apis_failures_become_the_names_reason(server: Api) -> None:
    faults = {
        "rate limit": "HTTP status 429: ",
        "read only": "it refuses the credentials (HTTP status 403: ",
        "ignore": f"it accepted the change `create _pyswarm-{SHOP} TXT",
        **({"fail": "Action failed"} if server.provider == "hetzner" else {}),
    }
    before = server.dump()
    async with connect(account(server)) as session:
        for server.fault, message in faults.items():
            [shop] = await visit(session, name(SHOP, ONE))
            assert shop.reason.code == Code.DNS_PROVIDER_FAILED and message in shop.reason.text
        server.fault = ""
        with pytest.raises(ProviderError, match=r"no zone example\.org"):
            await session.list("example.org")
    assert (server.dump(), server.hosts) == (before, {server.host})


@at("cloudflare")
async def test_the_check_refuses_a_provider_that_ignores_changes(server: Api, monkeypatch) -> None:
    monkeypatch.setattr(access_check, "_LISTING_PAUSES", ())
    server.fault = "ignore"
    assert "does not list the records that it has accepted" in await refusal(account(server))


@at("cloudflare")
async def test_a_hanging_provider_ends_the_session_and_its_process(server: Api, monkeypatch) -> None:
    monkeypatch.setattr(provider, "LIST_TIMEOUT", 0.2)
    server.fault = "hang"
    async with connect(account(server, f"{server.secret}zone_id=z")) as session:
        process = Path(f"/proc/{session._process.pid}")
        visible = (process / "cmdline").read_text() + (process / "environ").read_text()
        assert "manager.domains.dns_records.process" in visible and server.token not in visible
        for message in ("no answer within 0.2 s", "an earlier call got no answer"):
            with pytest.raises(NoAnswer, match=message):
                await session.list(ZONE)
    assert not process.exists()


@at("ddns")
async def test_a_change_past_its_deadline_is_not_sent(server: DnsServer, monkeypatch) -> None:
    monkeypatch.setattr(provider, "WRITE_DEADLINE", -1.0)
    before = server.dump()
    assert "this machine has stalled" in await refusal(account(server))
    assert server.dump() == before


@at("godaddy")
async def test_no_provider_downloads_the_public_suffix_list(server: Api, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("TLDEXTRACT_CACHE", str(tmp_path / "cache"))
    assert "refuses the credentials" in await refusal(
        account(server, "auth_key=abcdef\nauth_secret=ghijkl", certificates_only=True)
    )
    assert server.hosts == {server.host}


@pytest.mark.parametrize(
    ("kind", "secret", "message"),
    [
        ("ddns", "hmac-sha256:key:c2VjcmV0\nddns_server=127.0.0.1", "to TCP port 53 of 127.0.0.1: "),
        ("powerdns", "auth_token=c2VjcmV0\npdns_server=http://me:c2VjcmV0@127.0.0.1:1", "Connection refused"),
    ],
)
async def test_an_unreachable_server_is_reported(kind: str, secret: str, message: str) -> None:
    text = await refusal(Account(DnsSettings(provider=kind, zones=(ZONE,)), secret.encode()))
    assert "cannot connect" in text and message in text and "c2VjcmV0" not in text


@at("ddns")
async def test_the_name_servers_give_a_records_ttl(server: DnsServer) -> None:
    server.add(Row(SHOP, "A", OLD, 600))
    async with connect(account(server)) as session:
        await session.list(ZONE)
        assert [await session.served_ttl(ZONE, SHOP, type) for type in ("A", "AAAA")] == [600, 0]


@at("cloudflare")
async def test_a_hanging_change_delays_no_other_and_ends_with_the_process(server: Api, monkeypatch) -> None:
    change = Change("create", Record(SHOP, "A", ONE))
    async with connect(account(server)) as session:
        await session.list(ZONE)
        server.fault = "hang"
        async with run_concurrently(session.apply(ZONE, change)) as (hanging,):
            await asyncio.sleep(0)
            monkeypatch.setattr(provider, "WRITE_DEADLINE", -1.0)
            with pytest.raises(ProviderError, match="was not sent"):
                await session.apply(ZONE, change)
            session._process.kill()
            with pytest.raises(NoAnswer, match="has failed"):
                await hanging


@at("desec")
async def test_many_names_are_published_and_fail_over_within_the_quota(server: Api) -> None:
    server.clock = time.monotonic
    names = [name(f"app{number}.{ZONE}") for number in range(15)]
    async with connect(account(server)) as session:
        for wanted in ((SIX, ONE, TWO), (ONE,)):
            names = await visit(session, *(replace(name, wanted=wanted) for name in names))
            assert {(name.reason, name.published) for name in names} == {(None, wanted)}


@at("desec")
async def test_a_refused_change_fails_only_its_own_name(server: Api) -> None:
    async with connect(account(server)) as session:
        refused, shop = await visit(session, name(f"a+b.{ZONE}", ONE), name(SHOP, ONE))
    assert "invalid name" in refused.reason.text
    assert (shop.reason, shop.published) == (None, (ONE,))


@at("porkbun")
async def test_porkbuns_limit_per_second_is_waited_for(server: Api) -> None:
    server.clock = time.monotonic
    async with connect(account(server)) as session:
        await session.list(ZONE)
        await session.apply(ZONE, Change("create", Record(SHOP, "A", ONE)))
    assert addresses(server, SHOP) == {(ONE, server.min_ttl)}


@at("desec", "route53", "vultr")
async def test_no_session_sends_a_request_before_retry_after(server: Api, monkeypatch) -> None:
    monkeypatch.setattr(provider, "_opens_at", {})

    def throttle(method, *_):
        server.requests.append(method)
        return 429, {"Retry-After": "3600"}, b""

    monkeypatch.setattr(server, "reply", throttle)
    limited = account(server, certificates_only=True)
    for _ in range(2):
        assert "no requests until" in await refusal(limited)
    assert server.requests == ["GET"]


@at("desec")
async def test_a_batch_past_its_deadline_is_not_sent(server: Api, monkeypatch) -> None:
    async with connect(account(server)) as session:
        await session.list(ZONE)
        await session.apply(ZONE, Change("create", Record(SHOP, "A", ONE), batched=True))
        monkeypatch.setattr(provider, "WRITE_DEADLINE", -1.0)
        with pytest.raises(ProviderError, match="was not sent"):
            await session.apply(ZONE, Change("create", Record(SHOP, "A", TWO), batched=True))
        await session.list(ZONE)
    assert "PUT" not in server.requests
