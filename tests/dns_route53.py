"""moto's Route 53, behind the proxy of `tests.dns_apis`. It checks no credentials."""

from collections.abc import Mapping
from dataclasses import dataclass

import boto3
from botocore.awsrequest import AWSRequest
from moto.core.botocore_stubber import BotocoreStubber
from moto.route53.models import route53_backends

from tests.dns_apis import Api, Reply
from tests.dns_servers import Row


@dataclass
class Route53(Api):
    host, page_size = "route53.amazonaws.com", 300
    options = "auth_access_key=pyswarm\nauth_access_secret={token}\n"

    def __post_init__(self) -> None:
        route53_backends.reset()
        self._moto = BotocoreStubber()
        self._moto.enabled = True
        self._client = boto3.client("route53", aws_access_key_id="test", aws_secret_access_key="test")
        self._client.meta.events.register("before-send", self._moto)
        private = {"HostedZoneConfig": {"PrivateZone": True}}
        self._client.create_hosted_zone(Name=self.zone, CallerReference="private", **private)
        answer = self._client.create_hosted_zone(Name=self.zone, CallerReference="public")
        self._id = answer["HostedZone"]["Id"]

    def reply(self, method: str, target: str, headers: Mapping[str, str], data: bytes) -> Reply:
        request = AWSRequest(method, f"https://{self.host}{target}", dict(headers), data).prepare()
        status, _, body = self._moto.process_request(request)
        return status, {}, body.encode() if isinstance(body, str) else body

    def dump(self) -> set[Row]:
        pages = self._client.get_paginator("list_resource_record_sets").paginate(HostedZoneId=self._id)
        return {
            Row(
                rrset["Name"].replace("\\052", "*").removesuffix("."),
                rrset["Type"],
                record["Value"],
                rrset["TTL"],
            )
            for rrset in pages.search("ResourceRecordSets[?Type != 'SOA']")
            for record in rrset.get("ResourceRecords", ())
        }

    def add(self, *rows: Row) -> None:
        rrsets = {row[:2]: {"Name": f"{row.name}.", "Type": row.type, "TTL": row.ttl} for row in rows}
        for row in (*self.dump(), *rows):
            if rrset := rrsets.get(row[:2]):
                rrset.setdefault("ResourceRecords", []).append({"Value": row.content})
        self.put(*rrsets.values())

    def put(self, *rrsets: dict) -> None:
        changes = [{"Action": "UPSERT", "ResourceRecordSet": rrset} for rrset in rrsets]
        for start in range(0, len(changes), 400):  # a batch has a size limit
            batch = {"Changes": changes[start : start + 400]}
            self._client.change_resource_record_sets(HostedZoneId=self._id, ChangeBatch=batch)
