"""Hetzner Cloud's API, in which each change is an action that takes some seconds."""

import time
from collections.abc import Iterator, Mapping

from manager.domains.dns_records.process.adapters.base import Adapter, Listed, quoted, require
from manager.domains.dns_records.process.adapters.json_api import JsonApi, if_not_found
from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.zone import Record


class Hetzner(Adapter):
    min_ttl = 60
    _OLD_TOKEN_LENGTH = 32

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_token")
        if len(options["auth_token"]) == Hetzner._OLD_TOKEN_LENGTH:
            raise Refused("the token is for Hetzner's old DNS Console: use one of a Hetzner Cloud project")

    def log_in(self) -> None:
        headers = {"Authorization": f"Bearer {self.options['auth_token']}"}
        self._api = JsonApi("https://api.hetzner.cloud/v1/zones", headers)
        with if_not_found(refusal=f"the token's project has no zone {self.zone}"):
            self._default_ttl = self._api.call("GET", f"/{self.zone}")["zone"]["ttl"]

    def _list(self) -> Iterator[Listed]:
        page = 1
        while page:
            answer = self._api.call("GET", f"/{self.zone}/rrsets", page=page, per_page=100)
            for rrset in answer["rrsets"]:
                name, ttl = f"{rrset['name']}.{self.zone}", rrset["ttl"] or self._default_ttl
                for record in rrset["records"]:
                    yield {"name": name, "type": rrset["type"], "content": record["value"], "ttl": ttl}
            page = answer["meta"]["pagination"]["next_page"]

    def create(self, record: Record) -> None:
        ttl = {} if self._siblings(record.name, record.type) else {"ttl": self.ttl}
        self._act(record, "add_records", {"records": [{"value": quoted(record)}], **ttl})

    def delete(self, record: Record) -> None:
        value = self.listed[record]["content"] if record in self.listed else quoted(record)
        self._act(record, "remove_records", {"records": [{"value": value}]})

    def set_ttl(self, record: Record) -> None:
        self._act(record, "change_ttl", {"ttl": self.ttl})

    def _act(self, record: Record, command: str, body: Mapping[str, object]) -> None:
        name = self._relative(record.name, apex="@")
        path = f"/{self.zone}/rrsets/{name}/{record.type}/actions/{command}"
        action = self._api.call("POST", path, body)["action"]
        pause = 0.02
        while action["status"] == "running":
            time.sleep(pause)
            action = self._api.call("GET", f"/actions/{action['id']}")["action"]
            pause = min(pause * 5, 1.0)
        if action["status"] != "success":
            raise Refused(f"its action {command} has failed: {action['error']['message']}")
