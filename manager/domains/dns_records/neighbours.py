"""Checks that a write has left the zone's other records alone, and stops the cluster's writes if it has not."""

import logging
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from manager.core.planner import Transaction
from manager.domains.dns_records.provider import Provider, ProviderError
from manager.domains.dns_records.zone import Record, Zone
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.printable import one_line
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

log = logging.getLogger(__name__)

_MAX_TEXT = 2000
"""The characters of lost records that are stored and notified. The log has all of them."""


class RecordsLost(PyswarmError):
    def __init__(self, zone: str, lines: Sequence[str]) -> None:
        text = "; ".join(lines)
        if len(text) > _MAX_TEXT:
            text = f"{text[:_MAX_TEXT]}... (the leader's log has all {len(lines)})"
        self.reason = reason(Code.DNS_RECORDS_LOST, zone=zone, records=text)
        super().__init__(self.reason.text)

    def stop_writes(self, tx: Transaction) -> None:
        if (cluster := tx.view.cluster) is not None and cluster.dns_stop is None:
            tx.put(replace(cluster, dns_stop=self.reason))


async def list_again(session: Provider, before: Zone, strays: Collection[Record] = ()) -> Zone:
    """List a zone after a write. Raises RecordsLost if someone else's record differs from the listing `before`.

    `strays` are the addresses that someone else has added to this cluster's names."""
    after = await session.list(before.name)
    if any(_lost(before, after, strays)):
        with suppress(ProviderError):  # a listing in pages can miss a record while the zone changes
            after = await session.list(before.name)
    if lines := sorted(map(_zone_file_line, _lost(before, after, strays))):
        for line in lines:
            log.error("DNS zone %s: this record vanished or changed during a write: %s", before.name, line)
        raise RecordsLost(before.name, lines)
    return after


def _lost(before: Zone, after: Zone, strays: Collection[Record]) -> Iterator[Record]:
    kept = {(record, record.ttl, record.disabled) for record in after.records}
    for record in before.records:
        if (
            (record, record.ttl, record.disabled) not in kept
            and not after.is_automatic(record)
            and not before.is_automatic(record)
        ):
            yield record
    # A stray shares its TTL with the cluster's addresses.
    yield from (record for record in strays if record not in after.at(record.name))


def _zone_file_line(record: Record) -> str:
    return one_line(f"{record.name} {record.ttl} {record}" if record.ttl else f"{record.name} {record}")
