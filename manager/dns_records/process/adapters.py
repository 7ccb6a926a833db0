"""Wraps dns-lexicon's providers, so that they all list and change single records in the same way.

Four have an adapter that corrects what their code lacks."""

from __future__ import annotations

import re
import time
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from typing import Any

import dns.exception
import dns.message
import dns.query
import dns.rcode
import dns.tsig
import dns.update
import dns.xfr
import dns.zone
import requests

from manager.dns_records.process import catalog
from manager.dns_records.process.errors import Refused
from manager.dns_records.zone import ADDRESS_TYPES, Record

Listed = Mapping[str, Any]
"""A record as lexicon lists it: `type`, `name`, `content` and `ttl`, and whatever an adapter adds."""


def log_in(name: str, options: Mapping[str, object], zone: str, ttl: int) -> Adapter:
    adapter = ADAPTERS.get(name, Adapter)(catalog.provider(name, options, zone, ttl), zone, ttl)
    adapter.log_in()
    return adapter


def _require(options: Mapping[str, str], *names: str) -> None:
    if missing := [name for name in names if not options.get(name)]:
        raise Refused(f"its secret needs {' and '.join(f'a line {name}=...' for name in missing)}")


def _quoted(record: Record) -> str:
    """Return the content as in a zone file. The text that pyswarm writes is short, and needs no escapes."""
    return f'"{record.content}"' if record.type == "TXT" else record.content


class Adapter:
    def __init__(
        self, provider: Any, zone: str, ttl: int
    ) -> None:  # `Any`: lexicon's providers have no types
        self.provider, self.zone, self.ttl = provider, zone, ttl
        self.listed: dict[Record, Listed] = {}
        """The last listing, with each record as the provider writes it."""

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        """Raise Refused for options that the provider would fail on with an unclear error."""

    def log_in(self) -> None:
        self.provider.authenticate()

    def read(self) -> list[Record]:
        self.listed = {self._record(each): each for each in self._list()}
        return list(self.listed)

    def create(self, record: Record) -> None:
        self.provider.create_record(record.type, record.name, record.content)

    def delete(self, record: Record) -> None:
        content = self.listed[record]["content"] if record in self.listed else record.content
        self.provider.delete_record(None, record.type, record.name, content)

    def set_ttl(self, record: Record) -> None:
        raise Refused("it cannot change a record's TTL")

    def _list(self) -> Iterator[Listed]:
        yield from self.provider.list_records()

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
    """RFC 2136. Lexicon ignores the server's response code, does not quote text, and fails to list any record."""

    _TIMEOUT = 10
    _PERMISSIONS = "The key must be allowed to transfer and update the zone"

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        _require(options, "auth_token", "ddns_server")
        if not re.fullmatch(r"(?i)hmac-[\w.-]+:[^:\s]+:[a-z0-9+/]+=*", options["auth_token"]):
            raise Refused("the option auth_token must be a TSIG key, written as hmac-sha256:KEYNAME:SECRET")
        try:
            ip_address(options["ddns_server"])
        except ValueError:
            raise Refused("the option ddns_server must be an IP address, without a port") from None

    def _list(self) -> Iterator[Listed]:
        zone = dns.zone.Zone(self.zone, relativize=False)
        query = dns.message.make_query(self.zone, "AXFR")
        query.use_tsig(self.provider.keyring)
        with self._explained():
            dns.query.inbound_xfr(self.provider.endpoint, zone, query, timeout=self._TIMEOUT)
        for name, ttl, data in zone.iterate_rdatas():
            yield {"name": name.to_text(), "type": data.rdtype.name, "content": data.to_text(), "ttl": ttl}

    def create(self, record: Record) -> None:
        with self._update() as update:
            update.add(f"{record.name}.", self.ttl, record.type, _quoted(record))

    def delete(self, record: Record) -> None:
        with self._update() as update:
            update.delete(f"{record.name}.", record.type, _quoted(record))

    def set_ttl(self, record: Record) -> None:
        """Knot ignores the TTL of a record that it already has, so the set is replaced, if it is still as listed."""
        contents = [listed["content"] for listed in self._siblings(record.name, record.type)]
        with self._update() as update:
            update.present(f"{record.name}.", record.type, *contents)
            update.replace(f"{record.name}.", self.ttl, record.type, *contents)

    @contextmanager
    def _update(self) -> Generator[dns.update.UpdateMessage]:
        """Yield an update to fill in, and send it."""
        update = dns.update.UpdateMessage(self.zone, keyring=self.provider.keyring)
        yield update
        with self._explained():
            code = dns.query.tcp(update, self.provider.endpoint, timeout=self._TIMEOUT).rcode()
        if code != dns.rcode.NOERROR:
            hint = f". {self._PERMISSIONS}" if code in (dns.rcode.REFUSED, dns.rcode.NOTAUTH) else ""
            raise Refused(f"the server answered the update with {dns.rcode.to_text(code)}{hint}")

    @contextmanager
    def _explained(self) -> Generator[None]:
        try:
            yield
        except dns.tsig.PeerBadTime:
            raise Refused("the server's clock and this manager's are too far apart") from None
        except dns.tsig.PeerError:  # Knot also gives this answer to a valid key that lacks a permission
            raise Refused(f"it refuses the credentials. {self._PERMISSIONS}") from None
        except dns.xfr.TransferError as error:
            raise Refused(f"{error}. {self._PERMISSIONS}") from None
        except (OSError, dns.exception.Timeout) as error:
            raise Refused(f"cannot connect to TCP port 53 of {self.provider.endpoint}: {error}") from None


class PowerDns(Adapter):
    """Lexicon hides that a record is disabled, and keeps a record set's old TTL. It replaces whole sets from a cached
    zone, which would undo what others have added since."""

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        _require(options, "auth_token", "pdns_server")
        if not re.match(r"https?://|/", options["pdns_server"]):
            raise Refused("the option pdns_server must be a URL, such as http://192.0.2.53:8081")

    def log_in(self) -> None:
        option = "pdns_disable_notify"  # lexicon looks for it under another name
        if catalog.flag(option, self.provider._get_provider_option(option) or "false"):
            self.provider.disable_slave_notify = True

    def _rrsets(self) -> list[Listed]:
        self.provider._zone_data = None
        zone = self.provider.zone_data()
        if zone["kind"] in ("Master", "Primary") and not zone.get("soa_edit_api"):
            raise Refused(
                "changes would not raise the zone's serial number, so its secondaries would miss them: run "
                f"`pdnsutil set-meta {self.zone} SOA-EDIT-API DEFAULT`"
            )
        return zone["rrsets"]

    def _list(self) -> Iterator[Listed]:
        for rrset in self._rrsets():
            yield from ({**rrset, **record} for record in rrset["records"])

    def create(self, record: Record) -> None:
        self._rrsets()
        super().create(record)

    def delete(self, record: Record) -> None:
        self._rrsets()
        super().delete(record)

    def set_ttl(self, record: Record) -> None:
        key = {"name": f"{record.name}.", "type": record.type}
        for rrset in (each for each in self._rrsets() if key.items() <= each.items()):
            change = {**key, "ttl": self.ttl, "records": rrset["records"], "changetype": "REPLACE"}
            self.provider._patch(f"/zones/{self.zone}.", {"rrsets": [change]})
            self.provider.notify_slaves()


class Cloudflare(Adapter):
    """Lexicon neither lists nor sends the proxy flag, comment and tags. A new address gets those of the name's others,
    and there always are some, because records are added before others are removed.

    Lexicon's requests also go beyond the API's documentation: each has a body, and it asks for 100 zones a page."""

    _KEPT = ("proxied", "comment", "tags", "settings")
    _AUTOMATIC_TTL, _AUTOMATIC_SECONDS = 1, 300

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        _require(options, "auth_token")

    def log_in(self) -> None:
        if id := self.provider._get_provider_option("zone_id"):
            zones = [self._request("GET", f"/zones/{id}")["result"]]
        else:
            zones = self._request("GET", "/zones", params={"name": self.zone})["result"]
        # Another account may have added the same name, which then stays pending.
        zones = sorted(
            (z for z in zones if z["name"] == self.zone), key=lambda z: z.get("status") != "active"
        )
        if not zones:
            raise Refused(f"the {'zone_id leads to' if id else 'token has'} no zone {self.zone}")
        self.provider.domain_id = zones[0]["id"]

    @property
    def _path(self) -> str:
        return f"/zones/{self.provider.domain_id}/dns_records"

    def _list(self) -> Iterator[Listed]:
        page = pages = 1
        while page <= pages:
            answer = self._request("GET", self._path, params={"page": page, "per_page": 1000})
            for each in answer["result"]:
                ttl = self._AUTOMATIC_SECONDS if each["ttl"] == self._AUTOMATIC_TTL else each["ttl"]
                yield {**each, "ttl": 0 if each.get("proxied") else ttl}
            page, pages = page + 1, answer["result_info"]["total_pages"]

    def create(self, record: Record) -> None:
        siblings = self._siblings(record.name, *ADDRESS_TYPES) if record.type in ADDRESS_TYPES else []
        model: Listed = max(siblings, key=lambda each: bool(each.get("proxied")), default={})
        kept = {key: model[key] for key in self._KEPT if model.get(key)}
        ttl = self._AUTOMATIC_TTL if model.get("proxied") else self.ttl
        new = {"type": record.type, "name": record.name, "content": _quoted(record), "ttl": ttl}
        self._request("POST", self._path, json={**new, **kept})

    def delete(self, record: Record) -> None:
        self._request("DELETE", f"{self._path}/{self.listed[record]['id']}")

    def set_ttl(self, record: Record) -> None:
        for listed in self._siblings(record.name, record.type):
            if not listed.get("proxied"):
                self._request("PATCH", f"{self._path}/{listed['id']}", json={"ttl": self.ttl})

    def _request(self, method: str, path: str, **arguments: Any) -> Listed:
        token, email = map(self.provider._get_provider_option, ("auth_token", "auth_username"))
        headers = (
            {"X-Auth-Email": email, "X-Auth-Key": token} if email else {"Authorization": f"Bearer {token}"}
        )
        response = requests.request(method, self.provider.api_endpoint + path, headers=headers, **arguments)
        response.raise_for_status()
        return response.json()


class Hetzner(Adapter):
    """Lexicon mistakes names at and below the zone's own, sends a TTL that an existing record set refuses, lists 25
    sets a page, and drops the error of a failed action."""

    _OLD_TOKEN_LENGTH = 32

    @staticmethod
    def check(options: Mapping[str, str]) -> None:
        _require(options, "auth_token")
        if len(options["auth_token"]) == Hetzner._OLD_TOKEN_LENGTH:
            raise Refused("the token is for Hetzner's old DNS Console: use one of a Hetzner Cloud project")

    def __init__(self, provider: Any, zone: str, ttl: int) -> None:
        super().__init__(provider._hetzner_impl, zone, ttl)
        self._default_ttl = 0

    def log_in(self) -> None:
        try:
            self._default_ttl = self.provider._get(f"/{self.zone}")["zone"]["ttl"]
        except requests.HTTPError as error:
            if error.response is not None and error.response.status_code == 404:
                raise Refused(f"the token's project has no zone {self.zone}") from None
            raise

    def _list(self) -> Iterator[Listed]:
        page = 1
        while page:
            answer = self.provider._get(f"/{self.zone}/rrsets", {"page": page, "per_page": 100})
            for rrset in answer["rrsets"]:
                name, ttl = f"{rrset['name']}.{self.zone}", rrset["ttl"] or self._default_ttl
                for record in rrset["records"]:
                    yield {"name": name, "type": rrset["type"], "content": record["value"], "ttl": ttl}
            page = answer["meta"]["pagination"]["next_page"]

    def create(self, record: Record) -> None:
        ttl = {} if self._siblings(record.name, record.type) else {"ttl": self.ttl}
        self._act(record, "add_records", {"records": [{"value": _quoted(record)}], **ttl})

    def delete(self, record: Record) -> None:
        value = self.listed[record]["content"] if record in self.listed else _quoted(record)
        self._act(record, "remove_records", {"records": [{"value": value}]})

    def set_ttl(self, record: Record) -> None:
        self._act(record, "change_ttl", {"ttl": self.ttl})

    def _act(self, record: Record, command: str, body: Mapping[str, object]) -> None:
        name = "@" if record.name == self.zone else record.name.removesuffix(f".{self.zone}")
        action = self.provider._post(f"/{self.zone}/rrsets/{name}/{record.type}/actions/{command}", body)[
            "action"
        ]
        pause = 0.02
        while action["status"] == "running":
            time.sleep(pause)
            action, pause = self.provider._get_action(action["id"]), min(pause * 5, 1.0)
        if action["status"] != "success":
            raise Refused(f"its action {command} has failed: {action['error']['message']}")


ADAPTERS: Mapping[str, type[Adapter]] = {
    "cloudflare": Cloudflare,
    "ddns": Ddns,
    "hetzner": Hetzner,
    "powerdns": PowerDns,
}
