"""Tries a DNS provider before the cluster relies on it."""

import asyncio
import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress

from manager.domains.dns_records import provider
from manager.domains.dns_records.neighbours import RecordsLost, list_again
from manager.domains.dns_records.provider import Account, Connect, Provider, ProviderError
from manager.domains.dns_records.quotas import DEFAULT_QUOTA, QUOTAS
from manager.domains.dns_records.zone import CHECK_PREFIX, Change, Record, Zone
from pyswarm.errors import Invalid
from pyswarm.plumbing.concurrency import unbroken
from pyswarm.rules.domains.dns_providers import harm
from pyswarm.status.wording import advice

_LISTING_PAUSES = (1.0, 2.0, 4.0)
"""Seconds to wait for a provider whose listing lags behind its changes."""
_READS_PER_ZONE = 12


async def check(account: Account, connect: Connect = provider.connect) -> None:
    """Raise Invalid unless the account can add and remove single records in each zone.

    Some of lexicon's providers replace or delete all of a name's records at once, which would cut visitors off."""
    settings, zone = account.settings, ""
    if refusal := harm(settings, addresses=not settings.certificates_only):
        raise Invalid(f"{refusal}. {advice(refusal)}")
    written: list[Record] = []
    reads = QUOTAS.get(settings.provider, DEFAULT_QUOTA).reads_per_minute
    try:
        async with connect(account) as session:
            for checked, zone in enumerate(settings.zones):
                if checked and reads is not None and checked % (reads // _READS_PER_ZONE) == 0:
                    await asyncio.sleep(60)
                await _try_zone(
                    session, zone, addresses=not settings.certificates_only, on_write=written.append
                )
                written.clear()
    except (ProviderError, RecordsLost) as error:
        where = f" for zone {zone}" if zone else ""
        is_clean = await unbroken(_clean_up(account, connect, zone, written))
        left = "" if is_clean else f". Remove any test records that are left at {written[0].name}"
        raise Invalid(f"the DNS provider {settings.provider} cannot be used{where}: {error}{left}") from None
    except asyncio.CancelledError:
        await unbroken(_clean_up(account, connect, zone, written))
        raise


async def _try_zone(
    session: Provider, zone: str, *, addresses: bool, on_write: Callable[[Record], None] = lambda _: None
) -> None:
    name = f"{CHECK_PREFIX}{secrets.token_hex(4)}.{zone}"
    text = Record(name, "TXT", "pyswarm-check")
    pair = ("A", "192.0.2.1", "192.0.2.2") if addresses else ("TXT", "first", "second")
    records = [text, Record(name, pair[0], pair[1]), Record(name, pair[0], pair[2])]
    before = await session.list(zone)
    for record in records:
        on_write(record)
        await session.apply(zone, Change("create", record, batched=True))
    await _expect(session, before, name, records, "it does not list the records that it has accepted")
    while records:
        await session.apply(zone, Change("delete", records.pop()))
        await _expect(
            session, before, name, records, "it does not delete exactly the record that it is asked to"
        )


async def _expect(
    session: Provider, before: Zone, name: str, records: Sequence[Record], problem: str
) -> None:
    for pause in (0.0, *_LISTING_PAUSES):
        await asyncio.sleep(pause)
        if {*(await list_again(session, before)).at(name)} == {*records}:
            return
    raise ProviderError(problem)


async def _clean_up(account: Account, connect: Connect, zone: str, written: Sequence[Record]) -> bool:
    """Remove the test records, and return whether they are gone. The check's own session may have ended."""
    if not written:
        return True
    with suppress(ProviderError):
        async with connect(account) as session:
            for record in (await session.list(zone)).at(written[0].name):
                with suppress(ProviderError):
                    await session.apply(zone, Change("delete", record))
            return not (await session.list(zone)).at(written[0].name)
    return False
