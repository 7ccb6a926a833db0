"""Any provider without an adapter of its own, through dns-lexicon's public methods."""

from collections.abc import Generator, Iterator
from contextlib import contextmanager

import requests

from manager.domains.dns_records.process import catalog
from manager.domains.dns_records.process.adapters.base import Adapter, Listed
from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.process.retry_after import gate
from manager.domains.dns_records.zone import Record


@contextmanager
def _obeying_retry_after() -> Generator[None]:
    """Guard a call of dns-lexicon. It has no hook for requests, so only its errors can show a `Retry-After`."""
    gate.require_open()
    try:
        yield
    except requests.HTTPError as error:
        if error.response is not None:
            gate.note_response(error.response.status_code, error.response.headers)
        raise


class Untested(Adapter):
    def log_in(self) -> None:
        self._lexicon = catalog.provider(self.provider, self.options, self.zone, self.ttl)
        with _obeying_retry_after():
            self._lexicon.authenticate()

    def create(self, record: Record) -> None:
        with _obeying_retry_after():
            self._lexicon.create_record(record.type, record.name, record.content)

    def delete(self, record: Record) -> None:
        content = self.listed[record]["content"] if record in self.listed else record.content
        with _obeying_retry_after():
            self._lexicon.delete_record(None, record.type, record.name, content)

    def set_ttl(self, record: Record) -> None:
        raise Refused("it cannot change a record's TTL")

    def _list(self) -> Iterator[Listed]:
        with _obeying_retry_after():
            yield from self._lexicon.list_records()
