"""Any provider without an adapter of its own, through dns-lexicon's public methods."""

from __future__ import annotations

from collections.abc import Iterator

from manager.dns_records.process import catalog
from manager.dns_records.process.adapters.base import Adapter, Listed
from manager.dns_records.process.errors import Refused
from manager.dns_records.zone import Record


class Untested(Adapter):
    def log_in(self) -> None:
        self._lexicon = catalog.provider(self.provider, self.options, self.zone, self.ttl)
        self._lexicon.authenticate()

    def create(self, record: Record) -> None:
        self._lexicon.create_record(record.type, record.name, record.content)

    def delete(self, record: Record) -> None:
        content = self.listed[record]["content"] if record in self.listed else record.content
        self._lexicon.delete_record(None, record.type, record.name, content)

    def set_ttl(self, record: Record) -> None:
        raise Refused("it cannot change a record's TTL")

    def _list(self) -> Iterator[Listed]:
        yield from self._lexicon.list_records()
