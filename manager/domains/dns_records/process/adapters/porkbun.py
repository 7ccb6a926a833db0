"""Porkbun's API, in which each request is a POST with the keys in its body."""

from collections.abc import Iterator, Mapping

from manager.domains.dns_records.process.adapters.base import Adapter, Listed, require
from manager.domains.dns_records.process.adapters.json_api import JsonApi
from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.zone import Record


class Porkbun(Adapter):
    min_ttl = 600
    _API = JsonApi("https://api.porkbun.com/api/json/v3", busy_status=503)

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_key", "auth_secret")

    def log_in(self) -> None:
        self._keys = {"apikey": self.options["auth_key"], "secretapikey": self.options["auth_secret"]}

    def _list(self) -> Iterator[Listed]:
        yield from self._post(f"/dns/retrieve/{self.zone}")["records"]

    def create(self, record: Record) -> None:
        self._write(f"/dns/create/{self.zone}", record)

    def delete(self, record: Record) -> None:
        self._post(f"/dns/delete/{self.zone}/{self.listed[record]['id']}")

    def set_ttl(self, record: Record) -> None:
        for listed in self._siblings(record.name, record.type):
            if (sibling := self._record(listed)).ttl != self.ttl:
                self._write(f"/dns/edit/{self.zone}/{listed['id']}", sibling)

    def _write(self, path: str, record: Record) -> None:
        name = self._relative(record.name, apex="")
        self._post(path, name=name, type=record.type, content=record.content, ttl=str(self.ttl))

    def _post(self, path: str, **fields: str) -> Listed:
        answer = self._API.call("POST", path, {**self._keys, **fields})
        if answer["status"] != "SUCCESS":
            raise Refused(answer.get("message", "it reports an error"))
        return answer
