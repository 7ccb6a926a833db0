"""deSEC's API, in which each zone has its own minimum TTL."""

from collections.abc import Iterator, Mapping, Sequence

from manager.domains.dns_records.process.adapters.base import Adapter, Listed, quoted, require
from manager.domains.dns_records.process.adapters.json_api import JsonApi, if_not_found
from manager.domains.dns_records.zone import Change, Record
from pyswarm.plumbing.grouping import group_by

_URL = "https://desec.io/api/v1"


class Desec(Adapter):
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

    def _list(self) -> Iterator[Listed]:
        for rrset in self._api.items("rrsets/", cursor=""):
            yield from ({**rrset, "content": content} for content in rrset["records"])

    def create(self, record: Record) -> None:
        self.queued.append(Change("create", record))

    def delete(self, record: Record) -> None:
        self.queued.append(Change("delete", record))

    def set_ttl(self, record: Record) -> None:
        self.queued.append(Change("set_ttl", record))

    def flush(self) -> None:
        record_sets = group_by(self.queued, lambda change: (change.record.name, change.record.type))
        self.queued.clear()
        if record_sets:
            self.read()  # whole sets are replaced, so they must have what others have added since the listing
            rrsets = [self._build_set(*key, changes) for key, changes in record_sets.items()]
            self._api.call("PUT", "rrsets/", rrsets)  # leaves the sets that it does not name

    def _build_set(self, name: str, type: str, changes: Sequence[Change]) -> Listed:
        old = self._siblings(name, type)
        contents = {self._record(listed): listed["content"] for listed in old}
        ttl = max(old[0]["ttl"], self.min_ttl) if old else self.ttl
        for change in changes:
            if change.action == "create":
                contents.setdefault(change.record, quoted(change.record))
            elif change.action == "delete":
                contents.pop(change.record, None)
            else:
                ttl = self.ttl
        subname = self._relative(name, apex="")
        return {"subname": subname, "type": type, "ttl": ttl, "records": [*contents.values()]}
