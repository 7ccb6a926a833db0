"""Which differences between two listings count as lost records, and the access check's clean-up."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from manager.domains.dns_records import access_check
from manager.domains.dns_records.neighbours import RecordsLost, list_again
from manager.domains.dns_records.provider import Account, NoAnswer
from manager.domains.dns_records.zone import Record, Zone
from pyswarm.errors import Invalid
from pyswarm.specs import DnsSettings
from tests.unit.dns_cluster import MemoryProvider

MAIL, SHOP = (Record(f"{label}.example.com", "A", "192.0.2.1", 300) for label in ("mail", "shop"))


def zone(*records: Record) -> Zone:
    return Zone("example.com", records, adapted=True)


MARKER = zone().marker(SHOP.name, "c1")


@pytest.mark.parametrize(
    ("before", "after", "strays", "lost"),
    [
        ([MAIL], [], [], True),
        ([MAIL], [replace(MAIL, content="192.0.2.2")], [], True),
        ([MAIL], [replace(MAIL, ttl=60)], [], True),
        ([MAIL], [replace(MAIL, disabled=True)], [], True),
        ([MARKER, SHOP], [MARKER], [SHOP], True),
        ([MARKER, SHOP], [MARKER, replace(SHOP, ttl=60)], [SHOP], False),
        ([MARKER, SHOP], [MAIL], [], False),
        ([Record("example.com", type, "1") for type in ("SOA", "RRSIG", "NSEC")], [], [], False),
        ([Record("_acme-challenge.example.com", "TXT", "1")], [], [], False),
    ],
)
async def test_only_someone_elses_lasting_record_counts_as_lost(before, after, strays, lost):
    with pytest.raises(RecordsLost, match=r"300 A 192\.0\.2\.1") if lost else nullcontext():
        await list_again(MemoryProvider(set(after)), zone(*before), strays)


async def test_a_record_that_one_listing_misses_is_not_lost():
    session = AsyncMock(list=AsyncMock(side_effect=[zone(), zone(MAIL)]))
    assert (await list_again(session, zone(MAIL))).records == [MAIL]


@pytest.mark.parametrize("error", [NoAnswer("no answer"), asyncio.CancelledError()], ids=repr)
async def test_an_interrupted_access_check_cleans_up_in_a_new_session(error):
    provider = MemoryProvider()
    dying = AsyncMock(list=AsyncMock(side_effect=[zone(), error, error]), apply=provider.apply)
    sessions = iter((dying, provider))
    account = Account(DnsSettings(provider="ddns", zones=("example.com",)), b"")
    with pytest.raises((Invalid, asyncio.CancelledError)):
        await access_check.check(account, lambda _: nullcontext(next(sessions)))
    assert not provider.records
