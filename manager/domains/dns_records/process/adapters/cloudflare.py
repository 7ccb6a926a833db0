"""Cloudflare's API."""

from collections.abc import Iterator, Mapping

from manager.domains.dns_records.process.adapters.base import Adapter, Listed, quoted, require
from manager.domains.dns_records.process.adapters.json_api import JsonApi
from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.zone import ADDRESS_TYPES, Record


class Cloudflare(Adapter):
    """A new address gets the proxy flag, comment and tags of the name's others. There always are some, because records
    are added before others are removed."""

    _KEPT = ("proxied", "comment", "tags", "settings")
    _AUTOMATIC_TTL, _AUTOMATIC_SECONDS = 1, 300

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        require(options, "auth_token")

    def log_in(self) -> None:
        token, email = self.options["auth_token"], self.options.get("auth_username")
        headers = (
            {"X-Auth-Email": email, "X-Auth-Key": token} if email else {"Authorization": f"Bearer {token}"}
        )
        self._api = JsonApi("https://api.cloudflare.com/client/v4", headers)
        if id := self.options.get("zone_id"):
            zones = [self._api.call("GET", f"/zones/{id}")["result"]]
        else:
            zones = self._api.call("GET", "/zones", name=self.zone)["result"]
        # Another account may have added the same name, which then stays pending.
        zones = sorted(
            (z for z in zones if z["name"] == self.zone), key=lambda z: z.get("status") != "active"
        )
        if not zones:
            raise Refused(f"the {'zone_id leads to' if id else 'token has'} no zone {self.zone}")
        self._path = f"/zones/{zones[0]['id']}/dns_records"
        self.min_ttl = 30 if zones[0].get("plan", {}).get("legacy_id") == "enterprise" else 60
        # Cloudflare checks the delegation of an active zone itself.
        self._servers: list[str] = (
            [] if zones[0].get("status") == "active" else zones[0].get("name_servers", [])
        )

    def list_name_servers(self) -> list[str]:
        return self._servers

    def _list(self) -> Iterator[Listed]:
        page = pages = 1
        while page <= pages:
            answer = self._api.call("GET", self._path, page=page, per_page=1000)
            for listed in answer["result"]:
                ttl = self._AUTOMATIC_SECONDS if listed["ttl"] == self._AUTOMATIC_TTL else listed["ttl"]
                yield {**listed, "ttl": 0 if listed.get("proxied") else ttl}
            page, pages = page + 1, answer["result_info"]["total_pages"]

    def create(self, record: Record) -> None:
        siblings = self._siblings(record.name, *ADDRESS_TYPES) if record.type in ADDRESS_TYPES else []
        model: Listed = max(siblings, key=lambda listed: bool(listed.get("proxied")), default={})
        kept = {key: model[key] for key in self._KEPT if model.get(key)}
        ttl = self._AUTOMATIC_TTL if model.get("proxied") else self.ttl
        new = {"type": record.type, "name": record.name, "content": quoted(record), "ttl": ttl}
        self._api.call("POST", self._path, {**new, **kept})

    def delete(self, record: Record) -> None:
        self._api.call("DELETE", f"{self._path}/{self.listed[record]['id']}")

    def set_ttl(self, record: Record) -> None:
        for listed in self._siblings(record.name, record.type):
            if not listed.get("proxied"):
                self._api.call(
                    "PATCH",
                    f"{self._path}/{listed['id']}",
                    {"name": record.name, "type": record.type, "ttl": self.ttl},
                )
