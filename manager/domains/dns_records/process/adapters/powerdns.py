"""PowerDNS's HTTP API, at a URL or a Unix socket."""

import re
from collections.abc import Iterator, Mapping, Sequence
from urllib.parse import quote

import requests_unixsocket  # pyright: ignore[reportMissingTypeStubs]

from manager.domains.dns_records.process import catalog
from manager.domains.dns_records.process.adapters.base import Listed, RecordSetAdapter, require
from manager.domains.dns_records.process.adapters.json_api import JsonApi
from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.zone import Record

_PRIMARY = ("Master", "Primary")


class PowerDns(RecordSetAdapter):
    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_token", "pdns_server")
        if not re.match(r"https?://|/", options["pdns_server"]):
            raise Refused("the option pdns_server must be a URL, such as http://192.0.2.53:8081")

    def log_in(self) -> None:
        server = self.options["pdns_server"]
        if server.startswith("/"):
            server = f"http+unix://{quote(server, safe='')}"
        server = server.removesuffix("/").removesuffix("/api/v1")
        url = (
            f"{server}/api/v1/servers/{self.options.get('pdns_server_id') or 'localhost'}/zones/{self.zone}."
        )
        self._api = JsonApi(url, {"X-API-Key": self.options["auth_token"]}, requests_unixsocket.Session)
        is_silent = catalog.flag("pdns_disable_notify", self.options.get("pdns_disable_notify") or "false")
        self._notifies = not is_silent and self._api.call("GET", rrsets="false")["kind"] in _PRIMARY

    def _list(self) -> Iterator[Listed]:
        zone = self._api.call("GET")
        if zone["kind"] in _PRIMARY and not zone.get("soa_edit_api"):
            raise Refused(
                "changes would not raise the zone's serial number, so its secondaries would miss them: run "
                f"`pdnsutil set-meta {self.zone} SOA-EDIT-API DEFAULT`"
            )
        for rrset in zone["rrsets"]:
            yield from ({**rrset, **record} for record in rrset["records"])

    def _list_set(self, record: Record) -> Iterator[Listed]:
        return self._list()  # the API's filter can omit disabled records

    def _replace(self, record: Record, members: Sequence[Listed], ttl: int) -> None:
        records = [
            {"content": member["content"], "disabled": bool(member.get("disabled"))} for member in members
        ]
        rrset = {"name": f"{record.name}.", "type": record.type, "ttl": ttl, "records": records}
        self._api.call("PATCH", "", {"rrsets": [{**rrset, "changetype": "REPLACE" if members else "DELETE"}]})
        if self._notifies:
            self._api.call("PUT", "/notify")
