"""DigitalOcean's API."""

import itertools
from collections.abc import Iterator, Mapping

from manager.domains.dns_records.process.adapters.base import Adapter, Listed, require
from manager.domains.dns_records.process.adapters.json_api import JsonApi, if_not_found
from manager.domains.dns_records.zone import Record


class DigitalOcean(Adapter):
    min_ttl = 30

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_token")

    def log_in(self) -> None:
        headers = {"Authorization": f"Bearer {self.options['auth_token']}"}
        self._api = JsonApi(f"https://api.digitalocean.com/v2/domains/{self.zone}", headers)
        with if_not_found(refusal=f"the token has no zone {self.zone}"):
            self._api.call("GET")

    def _list(self) -> Iterator[Listed]:
        for page in itertools.count(1):
            answer = self._api.call("GET", "/records", page=page, per_page=200)
            for listed in answer["domain_records"]:
                yield {**listed, "name": f"{listed['name']}.{self.zone}", "content": listed["data"]}
            if not answer.get("links", {}).get("pages", {}).get("next"):
                return

    def create(self, record: Record) -> None:
        self._api.call("POST", "/records", self._fields(record))

    def delete(self, record: Record) -> None:
        self._api.call("DELETE", f"/records/{self.listed[record]['id']}")

    def set_ttl(self, record: Record) -> None:
        for listed in self._siblings(record.name, record.type):
            self._api.call("PUT", f"/records/{listed['id']}", self._fields(self._record(listed)))

    def _fields(self, record: Record) -> Mapping[str, object]:
        name = self._relative(record.name, apex="@")
        return {"name": name, "type": record.type, "data": record.content, "ttl": self.ttl}
