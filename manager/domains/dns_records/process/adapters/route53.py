"""Amazon Route 53, through boto3. dns-lexicon creates the client and finds the hosted zone."""

from collections.abc import Iterator, Sequence
from typing import Any

from lexicon.exceptions import AuthenticationError

from manager.domains.dns_records.process import catalog
from manager.domains.dns_records.process.adapters.base import Listed, RecordSetAdapter
from manager.domains.dns_records.process.retry_after import gate
from manager.domains.dns_records.zone import ADDRESS_TYPES, Record


class Route53(RecordSetAdapter):
    def log_in(self) -> None:
        """Unless the options choose, a public zone comes before a private one of the same name."""
        chosen = self.options.get("private_zone")
        try:
            self._find_zone(private=chosen or "false")
        except AuthenticationError:
            if chosen:
                raise
            self._find_zone(private="true")

    def _find_zone(self, *, private: str) -> None:
        options = {**self.options, "private_zone": private}
        lexicon = catalog.provider(self.provider, options, self.zone, self.ttl)
        # boto3 repeats requests by itself, and emits these events around each attempt.
        lexicon.r53_client.meta.events.register("before-send", _before_attempt)
        lexicon.r53_client.meta.events.register("needs-retry", _after_attempt)
        lexicon.authenticate()
        self._client, self._zone_id = lexicon.r53_client, lexicon.domain_id

    def _list(self) -> Iterator[Listed]:
        start: dict[str, str] = {}
        while True:
            page = self._client.list_resource_record_sets(HostedZoneId=self._zone_id, **start)
            yield from _unpack(page)
            if not page.get("IsTruncated"):
                return
            start = {key.replace("Next", "Start"): page[key] for key in page if key.startswith("NextRecord")}

    def _list_set(self, record: Record) -> Iterator[Listed]:
        start = {"StartRecordName": self._name(record), "StartRecordType": record.type}
        return _unpack(
            self._client.list_resource_record_sets(HostedZoneId=self._zone_id, MaxItems="1", **start)
        )

    def _replace(self, record: Record, members: Sequence[Listed], ttl: int) -> None:
        self._change("UPSERT", record, members, ttl)

    def _remove(self, record: Record, members: Sequence[Listed]) -> None:
        self._change("DELETE", record, members, members[0]["ttl"])

    def _change(self, action: str, record: Record, members: Sequence[Listed], ttl: int) -> None:
        values = [{"Value": member["content"]} for member in members]
        rrset = {"Name": self._name(record), "Type": record.type, "TTL": ttl, "ResourceRecords": values}
        batch = {"Changes": [{"Action": action, "ResourceRecordSet": rrset}]}
        self._client.change_resource_record_sets(HostedZoneId=self._zone_id, ChangeBatch=batch)

    def _name(self, record: Record) -> str:
        """Return the name as Route 53 lists it."""
        siblings = self._siblings(record.name, record.type)
        return siblings[0]["name"] if siblings else f"{record.name}.".replace("*", "\\052")


def _before_attempt(**_: object) -> None:
    gate.require_open()


def _after_attempt(response: tuple[Any, object] | None, **_: object) -> None:  # `Any`: boto3 has no types
    if response is not None:
        http_response, _parsed = response
        gate.note_response(http_response.status_code, http_response.headers)


def _unpack(page: Listed) -> Iterator[Listed]:
    """Yield a page's records. An alias or a routing policy gives addresses the type ALIAS, which blocks a name."""
    for rrset in page["ResourceRecordSets"]:
        alias, type = rrset.get("AliasTarget"), rrset["Type"]
        values = (
            [alias["DNSName"]] if alias else [record["Value"] for record in rrset.get("ResourceRecords", ())]
        )
        if policy := rrset.get("SetIdentifier") or rrset.get("TrafficPolicyInstanceId"):
            values = [f"(routing policy {policy}) {value}".strip() for value in values or [""]]
        if (alias or policy) and type in ADDRESS_TYPES:
            type = "ALIAS"
        for value in values:
            yield {"name": rrset["Name"], "type": type, "ttl": rrset.get("TTL"), "content": value}
