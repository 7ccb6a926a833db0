"""deSEC's API, in which each zone has its own minimum TTL."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from manager.dns_records.process.adapters.base import Listed, RecordSetAdapter, require
from manager.dns_records.process.adapters.json_api import JsonApi, if_not_found
from manager.dns_records.zone import Record

_URL = "https://desec.io/api/v1"


class Desec(RecordSetAdapter):
    min_ttl = 3600

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_password" if "auth_username" in options else "auth_token")

    def log_in(self) -> None:
        if not (token := self.options.get("auth_token")):
            account = {"email": self.options["auth_username"], "password": self.options["auth_password"]}
            token = JsonApi(_URL).call("POST", "/auth/login/", account)["token"]
        self._api = JsonApi(f"{_URL}/domains/{self.zone}/", {"Authorization": f"Token {token}"})
        with if_not_found(refusal=f"the token has no zone {self.zone}"):
            self.min_ttl = self._api.call("GET").get("minimum_ttl", self.min_ttl)

    def _list(self, **filters: str) -> Iterator[Listed]:
        for rrset in self._api.items("rrsets/", cursor="", **filters):
            yield from ({**rrset, "content": content} for content in rrset["records"])

    def _list_set(self, record: Record) -> Iterator[Listed]:
        return self._list(subname=self._relative(record.name, apex=""), type=record.type)

    def _replace(self, record: Record, members: Sequence[Listed], ttl: int) -> None:
        rrset = {
            "subname": self._relative(record.name, apex=""),
            "type": record.type,
            "ttl": max(ttl, self.min_ttl),
            "records": [member["content"] for member in members],
        }
        self._api.call("PUT", "rrsets/", [rrset])  # leaves the sets that it does not name
