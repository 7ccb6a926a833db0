"""Harmful and untested DNS providers, and the stop after a write that has cost someone else's record."""

import pytest

from manager.domains.dns_records import withdrawals
from manager.domains.dns_records.challenges import ChallengeRecords, NotPublished
from manager.domains.dns_records.zone import Record
from manager.notifications import watcher
from pyswarm.objects import Channel, Cluster
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ClusterSpec, DnsSettings
from tests.unit import dns_cluster
from tests.unit.dns_cluster import ADDRESSES, CONNECT, NODES, TOKEN, flat, site, stored
from tests.unit.leader_parts import call
from tests.unit.stack_releases import write

SHOP, MAIL = "shop.example.com", Record("mail.example.com", "A", ADDRESSES[1], 300)
OLD_VALUE = f"mail.example.com 300 A {ADDRESSES[1]}"


@pytest.fixture
def swarm(tmp_path, project):
    with dns_cluster.running(tmp_path / "run") as manager:
        yield manager


def connect(swarm, provider: str, *flags: str, code: int = 0) -> str:
    return flat(swarm("domain", "dns", provider, *CONNECT[3:], *flags, input=TOKEN, code=code).output)


def connected_earlier(tmp_path, provider: str, **more):
    settings = DnsSettings(provider=provider, secret="dns", zones=("example.com",), **more)
    return dns_cluster.running(tmp_path / "run", Cluster(id="c" * 25, spec=ClusterSpec(dns=settings)))


def deploy(swarm, project) -> None:
    write(project, {"web": site(SHOP)})
    swarm("stack", "deploy", "shop")


def assert_reported(swarm, monkeypatch, text: str) -> None:
    for result in (swarm("domain", "dns"), swarm("status"), swarm("why", code=1)):
        assert text in flat(result.output)
    monkeypatch.setattr(watcher, "OPEN_AFTER", 0.0)
    controller = swarm.parts.controller
    call(swarm, controller.submit(lambda tx: tx.put(Channel(id="all"))))
    call(swarm, watcher.Watcher(controller, SystemClock(), {}, None)._scan())
    assert (
        sum(text in notice.body for notice in swarm.objects(lambda view: view.get(Channel, "all").outbox))
        == 1
    )


async def refused_challenge(swarm) -> str:
    challenges = ChallengeRecords(swarm.parts.controller, bytes, swarm.provider.connect)
    with pytest.raises(NotPublished) as refusal:
        async with challenges.published(f"_acme-challenge.{SHOP}", ["value"], must_see=False):
            pass
    return str(refusal.value)


def test_a_harmful_provider_is_refused_without_a_call(swarm):
    swarm.provider.error = "it was called"
    for provider in ("namecheap", "duckdns", "scaleway"):
        assert "does not write" in connect(swarm, provider, "--certificates-only", code=1)
    for provider in ("Namecheap", "linode", "linode4", "netcup", "godaddy"):
        for flags in ((), ("--allow-untested",)):
            assert "does not write" in connect(swarm, provider, *flags, code=1)
    swarm.provider.error = ""
    connect(swarm, "linode", "--certificates-only")
    swarm("domain", "dns", "--records", code=1)


def test_an_untested_provider_gets_addresses_only_on_request(swarm):
    output = connect(swarm, "vultr")
    assert "only for certificates" in output and "--allow-untested" in output
    assert "cannot fail over" in flat(swarm("domain", "dns", "--records", code=1).stderr)
    assert "public addresses" in swarm("domain", "dns", "--allow-untested").stdout
    assert "only for certificates" in connect(swarm, "ovh")


def test_an_existing_untested_connection_keeps_working(tmp_path, project):
    with connected_earlier(tmp_path, "ovh") as swarm:
        deploy(swarm, project)
        stored(swarm, SHOP, lambda name: name.published == ADDRESSES)
        assert "public addresses" in connect(swarm, "ovh")


@pytest.mark.parametrize("certificates_only", [False, True])
def test_an_existing_harmful_connection_stops_writing(tmp_path, project, monkeypatch, certificates_only):
    with connected_earlier(tmp_path, "namecheap", certificates_only=certificates_only) as swarm:
        deploy(swarm, project)
        assert_reported(swarm, monkeypatch, "rewrites the whole zone")
        assert "rewrites the whole zone" in call(swarm, refused_challenge(swarm))
        assert not swarm.provider.records


def test_a_lost_neighbour_stops_all_writes_until_they_are_resumed(swarm, project, monkeypatch):
    connect(swarm, "cloudflare")
    deploy(swarm, project)
    stored(swarm, SHOP, lambda name: name.published == ADDRESSES)
    swarm.provider.records.add(MAIL)
    swarm.provider.drops = {MAIL}
    swarm("node", "update", "--availability", "drain", NODES[1].id)
    stored(swarm, SHOP, lambda name: name.reason)
    assert_reported(swarm, monkeypatch, OLD_VALUE)

    records = set(swarm.provider.records)
    write(project, {"web": site("www.example.com")})
    swarm("stack", "deploy", "shop")
    stored(swarm, "www.example.com", lambda name: name.reason)
    assert "--resume" in connect(swarm, "cloudflare", code=1)
    assert swarm.provider.records == records
    assert "www.example.com published" in flat(swarm("domain", "dns", "--resume").stdout)


def test_the_access_check_and_challenges_notice_a_lost_neighbour(swarm, monkeypatch):
    swarm.provider.records, swarm.provider.drops = {MAIL}, {MAIL}
    assert OLD_VALUE in connect(swarm, "cloudflare", code=1)
    assert not swarm.provider.records
    connect(swarm, "cloudflare", "--certificates-only")
    swarm.provider.records.add(MAIL)
    assert OLD_VALUE in call(swarm, refused_challenge(swarm))
    assert_reported(swarm, monkeypatch, OLD_VALUE)


def test_a_challenge_does_not_hide_a_wildcard(swarm):
    connect(swarm, "cloudflare", "--certificates-only")
    swarm.provider.records.add(Record("*.example.com", "A", "192.0.2.9"))
    assert f"*.example.com (A 192.0.2.9) would not answer for {SHOP}" in call(swarm, refused_challenge(swarm))


def test_an_address_stays_cached_for_its_earlier_ttl(swarm, project):
    connect(swarm, "cloudflare", "--ttl", "1h")
    deploy(swarm, project)
    stored(swarm, SHOP, lambda name: name.published == ADDRESSES)
    swarm("domain", "dns", "--ttl", "60s")
    stored(swarm, SHOP, lambda name: name.ttl == 60)
    swarm("node", "update", "--availability", "drain", NODES[1].id)
    stored(swarm, SHOP, lambda name: name.published == ADDRESSES[:1])
    now = SystemClock().now()
    needed, drained = swarm.objects(lambda view: [withdrawals.progress(view, n.id, now) for n in NODES])
    assert needed.seconds == 0 and drained.seconds > 3000
