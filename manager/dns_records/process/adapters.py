"""Wraps dns-lexicon's providers, so that they all list and change single records in the same way.

Four have an adapter that corrects what their code lacks. The providers are used without lexicon's `Client`, which
would download the public suffix list to guess the zone."""

from __future__ import annotations

import argparse
import difflib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

import dns.message
import dns.query
import dns.rcode
import dns.xfr
import dns.zone
from lexicon._private import discovery
from lexicon.config import ConfigResolver

from manager.dns_records.zone import ADDRESS_TYPES, Record

Listed = Mapping[str, Any]
"""A record as lexicon lists it: `type`, `name`, `content` and `ttl`, and whatever an adapter adds."""
_UNSUITABLE = ("auto", "localzone")
"""The first guesses the provider with public look-ups, and the second edits a file on one manager."""


class Refused(Exception):
    """An error whose text is complete."""


def check(name: str, options: Mapping[str, str]) -> None:
    """Raise Refused unless lexicon has the provider, and the provider has these options."""
    known = {each: usable for each, usable in discovery.find_providers().items() if each not in _UNSUITABLE}
    if name not in known:
        similar = difflib.get_close_matches(name.replace("rfc2136", "ddns"), known, 3)
        raise Refused(
            "there is no such provider" + (f": did you mean {' or '.join(similar)}?" if similar else "")
        )
    if not known[name]:
        raise Refused(
            f"it needs more libraries: install dns-lexicon[{name}] in pyswarm's environment on every manager"
        )
    accepted = _defaults(name)
    if not options.keys() <= accepted.keys():
        # The unknown name is not shown, because it may be part of a token.
        raise Refused(f"its secret has an unknown option: use {', '.join(accepted)}")


def _defaults(name: str) -> Mapping[str, object]:
    parser = argparse.ArgumentParser()
    discovery.load_provider_module(name).Provider.configure_parser(parser)
    return vars(parser.parse_known_args([])[0])


def log_in(name: str, options: Mapping[str, str], zone: str, ttl: int) -> Adapter:
    own = {**{key: value for key, value in _defaults(name).items() if value}, **options, "domain": zone}
    config = ConfigResolver().with_dict({"provider_name": name, "domain": zone, "ttl": ttl, name: own})
    adapter = ADAPTERS.get(name, Adapter)(discovery.load_provider_module(name).Provider(config), zone, ttl)
    adapter.provider.authenticate()
    return adapter


class Adapter:
    def __init__(
        self, provider: Any, zone: str, ttl: int
    ) -> None:  # `Any`: lexicon's providers have no types
        self.provider, self.zone, self.ttl = provider, zone, ttl
        self.listed: dict[Record, Listed] = {}
        """The last listing, with each record as the provider writes it."""

    def read(self) -> list[Record]:
        self.listed = {self._record(each): each for each in self._list()}
        return list(self.listed)

    def create(self, record: Record) -> None:
        self.provider.create_record(record.type, self._name(record), record.content)

    def delete(self, record: Record) -> None:
        content = self.listed[record]["content"] if record in self.listed else record.content
        self.provider.delete_record(None, record.type, self._name(record), content)

    def set_ttl(self, record: Record) -> None:
        raise Refused("it cannot change a record's TTL")

    def _list(self) -> Iterator[Listed]:
        yield from self.provider.list_records()

    def _name(self, record: Record) -> str:
        return record.name

    def _siblings(self, name: str, *types: str) -> list[Listed]:
        return [listed for each, listed in self.listed.items() if each.name == name and each.type in types]

    def _record(self, listed: Listed) -> Record:
        name = (
            str(listed["name"])
            .lower()
            .replace("\\052", "*")
            .removesuffix(".")
            .removeprefix("@")
            .removeprefix(".")
        )
        if not f".{name}".endswith(f".{self.zone}"):
            name = f"{name}.{self.zone}".removeprefix(".")
        type, content = str(listed["type"]).upper(), str(listed.get("content") or "").strip('"')
        if type in ADDRESS_TYPES:
            with suppress(ValueError):
                content = str(ip_address(content))
        ttl = str(listed.get("ttl"))
        return Record(name, type, content, int(ttl) if ttl.isdecimal() else 0, bool(listed.get("disabled")))


class Ddns(Adapter):
    """RFC 2136. Lexicon ignores the server's response code, and its listing fails on any record."""

    def __init__(self, provider: Any, zone: str, ttl: int) -> None:
        super().__init__(provider, zone, ttl)
        send = provider._run_query

        def send_checked(message: dns.message.Message) -> None:
            if (code := send(message).rcode()) != dns.rcode.NOERROR:
                raise Refused(f"the server answered the update with {dns.rcode.to_text(code)}")

        provider._run_query = send_checked

    def _list(self) -> Iterator[Listed]:
        zone = dns.zone.Zone(self.zone, relativize=False)
        query = dns.message.make_query(self.zone, "AXFR")
        query.use_tsig(self.provider.keyring)
        try:
            dns.query.inbound_xfr(self.provider.endpoint, zone, query, timeout=10)
        except dns.xfr.TransferError as error:
            raise Refused(f"{error}. The key must be allowed to transfer and update the zone") from None
        for name, ttl, data in zone.iterate_rdatas():
            yield {"name": name.to_text(), "type": data.rdtype.name, "content": data.to_text(), "ttl": ttl}

    def set_ttl(self, record: Record) -> None:
        for listed in self._siblings(record.name, record.type):
            self.provider.create_record(record.type, record.name, listed["content"])


class PowerDns(Adapter):
    """Lexicon caches the zone, hides that a record is disabled, and keeps a record set's old TTL."""

    def _list(self) -> Iterator[Listed]:
        self.provider._zone_data = None
        for rrset in self.provider.zone_data()["rrsets"]:
            yield from ({**rrset, **record} for record in rrset["records"])

    def set_ttl(self, record: Record) -> None:
        records = [
            {"content": each["content"], "disabled": each["disabled"]}
            for each in self._siblings(record.name, record.type)
        ]
        rrset = {"name": f"{record.name}.", "type": record.type, "ttl": self.ttl, "records": records}
        self.provider._patch(f"/zones/{self.zone}.", {"rrsets": [{**rrset, "changetype": "REPLACE"}]})
        self.provider.notify_slaves()
        self.provider._zone_data = None


class Cloudflare(Adapter):
    """Lexicon neither lists nor sends the proxy flag, comment and tags. A new address gets those of the name's others,
    and there always are some, because records are added before others are removed."""

    _KEPT = ("proxied", "comment", "tags", "settings")
    _AUTOMATIC_TTL = 1

    @property
    def _path(self) -> str:
        return f"/zones/{self.provider.domain_id}/dns_records"

    def _list(self) -> Iterator[Listed]:
        page = pages = 1
        while page <= pages:
            answer = self.provider._get(self._path, {"page": page, "per_page": 1000})
            yield from ({**each, "ttl": 0} if each.get("proxied") else each for each in answer["result"])
            page, pages = page + 1, answer["result_info"]["total_pages"]

    def create(self, record: Record) -> None:
        siblings = self._siblings(record.name, *ADDRESS_TYPES) if record.type in ADDRESS_TYPES else []
        if not siblings:
            super().create(record)
            return
        model = max(siblings, key=lambda each: bool(each.get("proxied")))
        kept = {key: model[key] for key in self._KEPT if model.get(key)}
        ttl = self._AUTOMATIC_TTL if model.get("proxied") else self.ttl
        new = {"type": record.type, "name": record.name, "content": record.content, "ttl": ttl}
        self.provider._post(self._path, {**new, **kept})

    def delete(self, record: Record) -> None:
        self.provider.delete_record(self.listed[record]["id"])

    def set_ttl(self, record: Record) -> None:
        for listed in self._siblings(record.name, record.type):
            if not listed.get("proxied"):
                self.provider._patch(f"{self._path}/{listed['id']}", {"ttl": self.ttl})


class Hetzner(Adapter):
    """Lexicon writes the zone's own name as an empty one, and changes the TTL only of a single record."""

    def _name(self, record: Record) -> str:
        return "@" if record.name == self.zone else record.name

    def set_ttl(self, record: Record) -> None:
        cloud = self.provider._hetzner_impl
        path = f"{cloud._rrset_url(self._name(record), record.type)}/actions/change_ttl"
        cloud._wait_for_action(cloud._post(path, {"ttl": self.ttl})["action"])


ADAPTERS: Mapping[str, type[Adapter]] = {
    "cloudflare": Cloudflare,
    "ddns": Ddns,
    "hetzner": Hetzner,
    "powerdns": PowerDns,
}
