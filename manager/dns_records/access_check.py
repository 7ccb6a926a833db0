"""Tries a DNS provider before the cluster relies on it."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Sequence
from contextlib import suppress

from manager.dns_records import provider
from manager.dns_records.provider import Account, Connect, Provider, ProviderError
from manager.dns_records.zone import Change, Record
from pyswarm.errors import Invalid

_LISTING_PAUSES = (1.0, 2.0, 4.0)
"""Seconds to wait for a provider whose listing lags behind its changes."""


async def check(account: Account, connect: Connect = provider.connect) -> None:
    """Raise Invalid unless the account can add and remove single records in each zone.

    Some of lexicon's providers replace or delete all of a name's records at once, which would cut visitors off."""
    zone = ""
    try:
        async with connect(account) as session:
            for zone in account.settings.zones:
                await _try_zone(session, zone, addresses=not account.settings.certificates_only)
    except ProviderError as error:
        where = f" for zone {zone}" if zone else ""
        raise Invalid(
            f"the DNS provider {account.settings.provider} cannot be used{where}: {error}"
        ) from None


async def _try_zone(session: Provider, zone: str, *, addresses: bool) -> None:
    name = f"pyswarm-check-{secrets.token_hex(4)}.{zone}"
    text = Record(name, "TXT", "pyswarm-check")
    pair = ("A", "192.0.2.1", "192.0.2.2") if addresses else ("TXT", "first", "second")
    records = [text, Record(name, pair[0], pair[1]), Record(name, pair[0], pair[2])]
    await session.list(zone)
    try:
        for record in records:
            await session.apply(zone, Change("create", record))
        await _expect(session, zone, name, records, "it does not list the records that it has accepted")
        while records:
            await session.apply(zone, Change("delete", records.pop()))
            await _expect(
                session, zone, name, records, "it does not delete exactly the record that it is asked to"
            )
    except ProviderError:
        with suppress(ProviderError):
            for record in (await session.list(zone)).at(name):
                await session.apply(zone, Change("delete", record))
        raise


async def _expect(session: Provider, zone: str, name: str, records: Sequence[Record], problem: str) -> None:
    for pause in (0.0, *_LISTING_PAUSES):
        await asyncio.sleep(pause)
        if {*(await session.list(zone)).at(name)} == {*records}:
            return
    raise ProviderError(problem)
