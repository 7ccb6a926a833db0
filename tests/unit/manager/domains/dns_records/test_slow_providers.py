"""Providers that are slow or choose the TTL, in virtual time, and the obstacles to a challenge."""

import asyncio
from contextlib import nullcontext
from dataclasses import dataclass
from unittest.mock import AsyncMock, Mock

import pytest

from manager.domains.dns_records import steps
from manager.domains.dns_records.challenges import ChallengeRecords, NotPublished
from manager.domains.dns_records.provider import ProviderError
from manager.domains.dns_records.sync import Sync
from manager.domains.dns_records.zone import Record, Zone
from pyswarm.objects import DnsName
from pyswarm.rules.domains import dns_status
from pyswarm.specs import AcmeSettings, ClusterSpec, DnsSettings
from tests.sim.clock import run
from tests.unit.dns_cluster import MemoryProvider

ZONE, ADDRESSES = "example.com", ("192.0.2.1", "2001:db8::1")
NAMES = [DnsName(id=f"site{number}.{ZONE}", wanted=ADDRESSES) for number in range(10)]


def now() -> float:
    return asyncio.get_running_loop().time()


@dataclass
class SlowProvider(MemoryProvider):
    parallelism: int = 1
    locks_zone: bool = False
    busy: bool = False
    changed_at: float = 0.0

    async def list(self, zone):
        listing = Zone(zone, self.records, adapted=False)
        listing.parallelism = self.parallelism
        return listing

    async def apply(self, zone, change):
        if self.busy:
            raise ProviderError("the zone is locked")
        self.busy = self.locks_zone
        await asyncio.sleep(5)
        self.busy, self.changed_at = False, now()
        await super().apply(zone, change)

    async def served(self, zone, name, type):
        return {"ns1": {record.content for record in self.records if now() > self.changed_at + 1200}}

    async def served_ttl(self, zone, name, type):
        return 3600


async def visit(provider, names) -> tuple[list[DnsName], int]:
    began = now()
    outcomes = await Sync(provider, ZONE, steps.Writer("c1", ADDRESSES, 60), AsyncMock()).run(names)
    return [outcome.name for outcome in outcomes], round(now() - began)


@pytest.mark.parametrize(("parallelism", "expected"), [(1, 150), (10, 15)])
def test_record_sets_change_together_where_the_provider_allows_it(parallelism, expected):
    names, seconds = run(visit(SlowProvider(parallelism=parallelism), NAMES))
    assert ({name.published for name in names}, seconds) == ({ADDRESSES}, expected)


def test_changes_that_were_refused_together_are_retried_in_turn():
    provider = SlowProvider(parallelism=10, locks_zone=True)
    names, _ = run(visit(provider, NAMES))
    names, _ = run(visit(provider, names))
    assert {(name.published, name.reason) for name in names} == {(ADDRESSES, None)}


def test_a_ttl_that_is_not_listed_comes_from_the_name_servers():
    names, _ = run(visit(SlowProvider(), NAMES))
    assert {name.ttl for name in names} == {3600}
    assert dns_status.ttl_text(60, names) == "TTL 3600s (60s requested)"


@pytest.mark.parametrize(
    ("provider", "dns_wait", "seen"), [("gandi", 0, True), ("ddns", 0, False), ("ddns", 1000, True)]
)
def test_a_challenge_that_takes_twenty_minutes_to_be_served(provider, dns_wait, seen):
    spec = ClusterSpec(
        dns=DnsSettings(provider=provider, zones=(ZONE,)), acme=AcmeSettings(dns_wait=dns_wait)
    )
    view = Mock(settings=spec, cluster=None, by_name=lambda *_: None)
    controller = Mock(read=AsyncMock(side_effect=lambda query: query(view)))

    async def publish():
        challenges = ChallengeRecords(controller, bytes, SlowProvider().connect)
        async with challenges.published(f"_acme-challenge.{ZONE}", ["value"], must_see=True):
            pass

    with nullcontext() if seen else pytest.raises(NotPublished, match="has not reached"):
        run(publish())


@pytest.mark.parametrize(
    ("prefix", "urgent", "hidden"),
    [
        ("shop.", False, True),
        ("eu.shop.", False, True),
        ("shop.", True, False),
        ("", False, False),
        ("www.", False, False),
        ("eu.www.", False, False),
    ],
)
def test_a_challenge_hides_a_wildcard_only_from_a_name_that_it_answers_for(prefix, urgent, hidden):
    zone = Zone(ZONE, [Record(f"{label}.{ZONE}", "CNAME", "lb.test") for label in ("*", "www")], adapted=True)
    assert bool(steps.challenge_obstacle(f"_acme-challenge.{prefix}{ZONE}", zone, urgent=urgent)) == hidden
