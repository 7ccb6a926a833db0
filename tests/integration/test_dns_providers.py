"""The four adapted DNS providers, through the real child process: Knot, PowerDNS, and stand-ins for Cloudflare and
Hetzner. All run in a network namespace that has only loopback."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Generator
from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from manager.dns_records import access_check, provider
from manager.dns_records.provider import Account, NoAnswer, Provider, ProviderError, connect
from manager.dns_records.steps import Writer
from manager.dns_records.sync import Sync
from manager.dns_records.zone import Change, Record
from pyswarm.errors import Invalid
from pyswarm.host import node_proxy
from pyswarm.images.access import RegistryAccess
from pyswarm.objects import DnsName
from pyswarm.specs import DnsSettings
from pyswarm.status.codes import Code
from tests.dns_apis import Api, Cloudflare, Hetzner, stand_in
from tests.dns_servers import ZONE, DnsServer, Row, knot, powerdns
from tests.no_route_out import only_loopback

pytestmark = pytest.mark.root


class GoDaddy(Cloudflare):
    """Only refuses every request."""

    host = "api.godaddy.com"


SERVERS = {
    "ddns": knot,
    "powerdns": powerdns,
    "cloudflare": partial(stand_in, Cloudflare),
    "hetzner": partial(stand_in, Hetzner),
    "godaddy": partial(stand_in, GoDaddy),
}
ADAPTED = ("ddns", "powerdns", "cloudflare", "hetzner")
SHOP, OLD = f"shop.{ZONE}", "198.51.100.9"
ONE, TWO, THREE, SIX = "203.0.113.1", "203.0.113.2", "203.0.113.3", "2001:db8::1"


@pytest.fixture(autouse=True)
def no_route_out(monkeypatch: pytest.MonkeyPatch) -> Generator[None]:
    monkeypatch.setattr(provider, "WRITE_DEADLINE", 300.0)  # a busy machine must not count as stalled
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
        yield running


def at(*names: str):
    return pytest.mark.parametrize("server", names or ADAPTED, indirect=True)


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


@at()
async def test_names_are_published_fail_over_and_leave_the_zone_as_it_was(server: DnsServer) -> None:
    server.add(Row(f"{ZONE}.{ZONE}", "A", OLD))  # a common slip, which is not the zone's own name
    server.add(Row(f"workshop.{ZONE}", "A", ONE))  # a similar name with a node's address
    before = server.dump()
    await access_check.check(account(server))
    assert server.dump() == before

    async with connect(account(server)) as session:
        names = await visit(session, name(ZONE, ONE), name(f"*.{ZONE}", ONE), name(SHOP, SIX, ONE, TWO))
        assert [(each.reason, each.published) for each in names] == [(None, each.wanted) for each in names]
        marker = '"heritage=pyswarm,pyswarm/owner=series"'
        assert server.dump() ^ before == {
            *(Row(host, "A", ONE, 60) for host in (ZONE, f"*.{ZONE}", SHOP)),
            Row(SHOP, "A", TWO, 60),
            Row(SHOP, "AAAA", SIX, 60),
            *(Row(f"_pyswarm{label}.{ZONE}", "TXT", marker, 60) for label in ("", "-_wildcard", "-shop")),
        }
        names = await visit(session, *(replace(each, wanted=(TWO, THREE)) for each in names))
        assert [addresses(server, each.id) for each in names] == [{(TWO, 60), (THREE, 60)}] * 3

    async with connect(account(server, ttl=120)) as session:
        names = await visit(session, *names, ttl=120)
        assert [addresses(server, each.id) for each in names] == [{(TWO, 120), (THREE, 120)}] * 3
        names = await visit(
            session, *(replace(each, unused_since=1.0, removing=True) for each in names), ttl=120
        )
    assert [(each.reason, each.owned) for each in names] == [(None, False)] * 3
    assert server.dump() == before


@pytest.mark.parametrize(
    ("server", "size"),
    [
        *(("ddns", 1), ("powerdns", 1), ("hetzner", 120), ("cloudflare", 1100)),
        *(pytest.param(name, 2500, marks=pytest.mark.extended) for name in ADAPTED),
    ],
    indirect=["server"],
)
async def test_a_name_at_the_end_of_a_zone_is_taken_over_only_on_request(
    server: DnsServer, size: int
) -> None:
    server.add(*(Row(f"host{number}.{ZONE}", "A", OLD) for number in range(size)), Row(SHOP, "TXT", '"kept"'))
    kept = server.dump()
    server.add(Row(SHOP, "A", OLD), Row(SHOP, "AAAA", "2001:db8::9", 600))
    async with connect(account(server)) as session:
        [refused] = await visit(session, name(SHOP, ONE))
        assert refused.reason.code == Code.DNS_FOREIGN_RECORDS
        assert addresses(server, SHOP) == {(OLD, 3600), ("2001:db8::9", 600)}
        [taken] = await visit(session, replace(refused, take_over=True))
    assert (taken.reason, addresses(server, SHOP)) == (None, {(ONE, 60)})
    assert {row.name for row in server.dump() ^ kept} == {SHOP, f"_pyswarm-{SHOP}"} and kept < server.dump()


@at("ddns", "powerdns", "hetzner")
async def test_a_change_keeps_a_record_that_was_added_to_its_set_since_the_listing(server: DnsServer) -> None:
    ours = Record(f"_acme-challenge.{ZONE}", "TXT", "a; b")
    server.add(Row(ours.name, "TXT", '"first"', 600))
    async with connect(account(server)) as session:
        for action, other, expected in (("create", '"second"', {'"a; b"'}), ("delete", '"third"', set())):
            await session.list(ZONE)
            server.add(Row(ours.name, "TXT", other, 600))
            await session.apply(ZONE, Change(action, ours))
            assert server.contents(ours.name, "TXT") - {'"second"'} >= {'"first"', *expected}
    assert server.contents(ours.name, "TXT") == {'"first"', '"second"', '"third"'}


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


@pytest.mark.parametrize("raises_serial", [False, True])
@at("powerdns")
async def test_a_zone_with_secondaries_must_raise_its_serial(server, raises_serial: bool) -> None:
    with closing(sqlite3.connect(server.database)) as db, db:
        db.execute("UPDATE domains SET type = 'MASTER'")
        if raises_serial:
            db.execute(
                "INSERT INTO domainmetadata (domain_id, kind, content) VALUES (1, 'SOA-EDIT-API', 'DEFAULT')"
            )
    with nullcontext() if raises_serial else pytest.raises(Invalid, match="SOA-EDIT-API"):
        await access_check.check(account(server, f"{server.secret}pdns_disable_notify=true"))


@pytest.mark.parametrize("action", ["transfer", "update"])
async def test_a_key_needs_both_permissions(tmp_path: Path, action: str) -> None:
    with knot(tmp_path, actions=[action]) as server:
        text = await refusal(account(server))
    assert "allowed to transfer and update the zone" in text


@at()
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
    assert re.search(r"TTL .* 60", await refusal(account(server, ttl=10)))
    assert (server.dump(), server.hosts) == (before, {server.host})


async def test_a_signed_zone_is_connected_and_fails_over(tmp_path: Path) -> None:
    with knot(tmp_path, signed=True) as server:
        await access_check.check(account(server))
        assert not [row for row in server.dump() if row.name.startswith("pyswarm-check")]
        async with connect(account(server)) as session:
            [shop] = await visit(session, name(SHOP, ONE))
            [shop] = await visit(session, replace(shop, wanted=(TWO,)))
        assert (shop.reason, addresses(server, SHOP)) == (None, {(TWO, 60)})
        assert server.contents(SHOP, "RRSIG")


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
        assert "manager.dns_records.process" in visible and server.token not in visible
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
