"""Gandi's LiveDNS API."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from manager.domains.dns_records.process.adapters.base import Listed, RecordSetAdapter, require
from manager.domains.dns_records.process.adapters.json_api import JsonApi, if_not_found
from manager.domains.dns_records.zone import Record


def _is_api_key(token: str) -> bool:
    """Return whether it is one of the keys that came before personal access tokens."""
    return 0 < len(token) <= 24


def uses_rpc(options: Mapping[str, Any]) -> bool:
    """Return whether the options are for Gandi's older XML-RPC API, which is dns-lexicon's default."""
    protocol = options.get("api_protocol")
    return protocol != "rest" if protocol else _is_api_key(options.get("auth_token") or "")


class Gandi(RecordSetAdapter):
    min_ttl = 300

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_token")

    def log_in(self) -> None:
        token = self.options["auth_token"]
        headers = {"Authorization": f"{'Apikey' if _is_api_key(token) else 'Bearer'} {token}"}
        self._api = JsonApi(f"https://api.gandi.net/v5/livedns/domains/{self.zone}", headers)
        with if_not_found(refusal=f"the token has no zone {self.zone}"):
            self._api.call("GET")

    def _list(self) -> Iterator[Listed]:
        for rrset in self._api.items("/records"):
            yield from self._unpack(rrset)

    def _list_set(self, record: Record) -> Iterator[Listed]:
        with if_not_found(refusal=None):
            yield from self._unpack(self._api.call("GET", self._path(record)))

    def _replace(self, record: Record, members: Sequence[Listed], ttl: int) -> None:
        values = [member["content"] for member in members]
        self._api.call("PUT", self._path(record), {"rrset_ttl": ttl, "rrset_values": values})

    def _remove(self, record: Record, members: Sequence[Listed]) -> None:
        self._api.call("DELETE", self._path(record))

    def _path(self, record: Record) -> str:
        return f"/records/{self._relative(record.name, apex='@')}/{record.type}"

    def _unpack(self, rrset: Listed) -> Iterator[Listed]:
        name = f"{rrset['rrset_name']}.{self.zone}"
        for value in rrset["rrset_values"]:
            yield {"name": name, "type": rrset["rrset_type"], "ttl": rrset["rrset_ttl"], "content": value}
