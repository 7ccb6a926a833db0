"""Providers' quotas, and zones that they do not serve."""

import asyncio
from dataclasses import replace

import dns.name
import pytest

from manager.domains.dns_records import access_check
from manager.domains.dns_records.pacing import Pacing
from manager.domains.dns_records.process import name_servers, retry_after
from manager.domains.dns_records.provider import Account
from manager.domains.dns_records.quotas import QUOTAS
from manager.domains.dns_records.steps import Writer, next_step
from manager.domains.dns_records.zone import Zone
from pyswarm.objects import DnsName
from pyswarm.specs import DnsSettings
from pyswarm.status.codes import Code
from tests.dns_apis import Desec, Limit
from tests.sim.clock import run
from tests.unit.dns_cluster import MemoryProvider

NAME, DESEC = DnsName(id="example.com", wanted=("203.0.113.1",)), QUOTAS["desec"]


def test_the_stand_in_enforces_the_declared_quota():
    assert {Limit(DESEC.reads_per_minute, 60, "GET"), Limit(DESEC.requests_per_day, 86_400)} <= {
        *Desec.limits
    }


@pytest.mark.parametrize(("zones", "ttl", "period"), [(1, 60, 600), (1, 7200, 3600), (50, 3600, 8640)])
def test_idle_checks_slow_down_with_the_ttl_and_the_zones(zones, ttl, period):
    pacing = Pacing(0.0, (), DESEC, zones)
    pacing.finished(replace(NAME, ttl=ttl), 100.0)
    assert pacing.due_at([NAME]) == 100 + period


@pytest.mark.parametrize(
    ("provider", "zones", "seconds"), [("desec", 4, 0), ("desec", 9, 120), ("ddns", 9, 0)]
)
def test_the_access_check_waits_for_the_quota(provider, zones, seconds):
    async def time_check():
        now = asyncio.get_running_loop().time
        settings = DnsSettings(provider=provider, zones=tuple(f"z{n}.example" for n in range(zones)))
        began = now()
        await access_check.check(Account(settings, b""), MemoryProvider().connect)
        return round(now() - began)

    assert run(time_check()) == seconds


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("80000", 80_000), ("Thu, 01 Jan 1970 00:01:00 GMT", 60), ("9" * 30, 86_400), ("soon", 0), ("", 0)],
)
def test_forms_of_retry_after(header, seconds, monkeypatch):
    monkeypatch.setattr(retry_after, "_now", lambda: 0.0)
    assert retry_after.parse_pause(header) == seconds


@pytest.mark.parametrize(
    ("own", "code"), [(["ns.old.test."], Code.DNS_DELEGATED), (["NS.new.test"], None), ([], None)]
)
def test_a_zone_that_is_delegated_elsewhere_is_reported_and_still_written(own, code, monkeypatch):
    monkeypatch.setattr("dns.resolver.resolve", lambda *_, **__: [dns.name.from_text("ns.new.test")])
    marker = Zone(NAME.id, (), adapted=True).marker(NAME.id, "c1")
    zone = Zone(NAME.id, [marker], adapted=True, delegated_to=name_servers.find_other_servers(NAME.id, own))
    step = next_step(NAME, zone, Writer("c1", NAME.wanted, 60))
    assert (step.name.reason and step.name.reason.code) == code
    assert [change.action for group in step.groups for change in group] == ["create"]
