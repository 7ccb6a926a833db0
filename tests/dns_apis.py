"""Stand-ins for Cloudflare's and Hetzner Cloud's DNS APIs, which refuse what their documentation rules out.

Lexicon has their URLs built in, so each is an HTTP proxy that answers its host's HTTPS requests itself."""

from __future__ import annotations

import itertools
import json
import math
import re
import secrets
import ssl
import threading
import time
from abc import abstractmethod
from collections.abc import Generator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from typing import ClassVar
from urllib.parse import parse_qsl, unquote, urlsplit

from pyswarm.transport import pki
from tests.dns_servers import ZONE, DnsServer, Row, first_rows


class Rejected(Exception):
    """Has an HTTP status, the API's error code, and a message."""


@dataclass
class Api(DnsServer):
    host: ClassVar[str]
    token: str = ""
    proxy: str = ""
    cacert: Path = Path()
    hosts: set[str] = field(default_factory=set)
    """Every host that a client has asked the proxy for."""
    fault: str = ""
    """`hang` and `rate limit` affect all requests. `ignore`, `read only` and `fail` affect changes."""
    closed: threading.Event = field(default_factory=threading.Event)
    ids: itertools.count = field(default_factory=lambda: itertools.count(1))

    @abstractmethod
    def answer(self, method: str, path: str, query: dict, body: dict | None, token: str) -> dict: ...

    @abstractmethod
    def error(self, code: object, message: str) -> dict: ...


def _page(items: list, query: dict, per_page: int) -> tuple[list, int, int]:
    page = int(query.get("page", 1))
    return items[(page - 1) * per_page : page * per_page], page, math.ceil(len(items) / per_page)


@dataclass
class Cloudflare(Api):
    host = "api.cloudflare.com"
    records: list[dict] = field(default_factory=list)

    def dump(self) -> set[Row]:
        return {Row(each["name"], each["type"], each["content"], each["ttl"]) for each in self.records}

    def add(self, *rows: Row, **settings: object) -> None:
        defaults = {"proxied": False, "comment": None, "tags": [], "settings": {}}
        self.records += [
            {"id": f"{next(self.ids):032x}", **defaults, **row._asdict(), **settings} for row in rows
        ]

    def error(self, code: object, message: str) -> dict:
        return {"success": False, "errors": [{"code": code, "message": message}], "result": None}

    def answer(self, method: str, path: str, query: dict, body: dict | None, token: str) -> dict:
        if token != self.token:
            raise Rejected(403, 9109, f"Invalid access token {token}")
        if self.fault == "rate limit":
            raise Rejected(429, 971, "Please wait and consider throttling your request speed")
        if (
            method in ("GET", "DELETE") and body is not None
        ):  # undocumented, so the real API may be more lenient
            raise Rejected(400, 6007, "This method takes no body")
        zones = [
            *({"id": f"other{n}", "name": f"site{n}.example"} for n in range(60)),
            {"id": "z", "name": self.zone},
        ]
        match method, path.removeprefix("/client/v4/").split("/"):
            case "GET", ["zones"]:
                return self._list(zones, query, default=20, most=50)
            case "GET", ["zones", "z"]:
                return {"success": True, "result": zones[-1]}
            case "GET", ["zones", "z", "dns_records"]:
                return self._list(self.records, query, default=100, most=5_000_000)
            case "POST" | "PATCH" | "DELETE", ["zones", "z", "dns_records", *id]:
                if self.fault == "read only":
                    raise Rejected(403, 10000, "Authentication error")
                return {
                    "success": True,
                    "result": {} if self.fault == "ignore" else self._change(method, id, body),
                }
        raise Rejected(404, 7003, f"Could not route to {path}")

    def _list(self, items: list[dict], query: dict, *, default: int, most: int) -> dict:
        if not 1 <= (per_page := int(query.get("per_page", default))) <= most:
            raise Rejected(400, 1001, f"per_page must be at most {most}")
        filters = {key: query[key] for key in ("name", "type", "content") if key in query}
        found, page, pages = _page(
            [each for each in items if filters.items() <= each.items()], query, per_page
        )
        return {"success": True, "result": found, "result_info": {"page": page, "total_pages": pages}}

    def _change(self, method: str, id: list[str], body: dict) -> dict:
        old = next((each for each in self.records if [each["id"]] == id), None)
        if method != "POST" and old is None:
            raise Rejected(404, 81044, "Record does not exist.")
        if method == "DELETE":
            self.records.remove(old)
            return {"id": old["id"]}
        new = {**(old or {"ttl": 1}), **body}
        if new["ttl"] != 1 and not 60 <= new["ttl"] <= 86_400:
            raise Rejected(400, 9021, "TTL must be between 60 and 86400 seconds, or 1 for Automatic.")
        if new.get("proxied") and new["type"] == "TXT":
            raise Rejected(400, 9004, "This record type cannot be proxied.")
        new["ttl"] = 1 if new.get("proxied") else new["ttl"]
        for other in (each for each in self.records if each["name"] == new["name"] and each is not old):
            if other["type"] == "CNAME" and new["type"] != "TXT":
                raise Rejected(400, 81054, "A CNAME record with that host already exists.")
            if (other["type"], other["content"]) == (new["type"], new["content"]):
                raise Rejected(400, 81058, "An identical record already exists.")
        if old:
            old.update(new)
            return old
        self.add(Row(*(new.pop(key) for key in Row._fields)), **new)
        return self.records[-1]


@dataclass
class Hetzner(Api):
    """A change takes effect when its action is polled."""

    host = "api.hetzner.cloud"
    default_ttl: ClassVar[int] = 3600
    rrsets: dict[tuple[str, str], dict] = field(default_factory=dict)
    actions: dict[str, tuple] = field(default_factory=dict)

    def dump(self) -> set[Row]:
        return {
            Row(
                f"{name}.{self.zone}".removeprefix("@."),
                type,
                record["value"],
                rrset["ttl"] or self.default_ttl,
            )
            for (name, type), rrset in self.rrsets.items()
            for record in rrset["records"]
        }

    def add(self, *rows: Row) -> None:
        for row in rows:
            name = "@" if row.name == self.zone else row.name.removesuffix(f".{self.zone}")
            ttl = None if row.ttl == self.default_ttl else row.ttl
            self._apply((name, row.type), "add_records", {"ttl": ttl, "records": [{"value": row.content}]})

    def error(self, code: object, message: str) -> dict:
        return {"error": {"code": code, "message": message, "details": None}}

    def answer(self, method: str, path: str, query: dict, body: dict | None, token: str) -> dict:
        if token != self.token:
            raise Rejected(401, "unauthorized", f"the token {token} is invalid")
        if self.fault == "rate limit":
            raise Rejected(429, "rate_limit_exceeded", "limit of 3600 requests per hour reached")
        match method, path.removeprefix("/v1/zones/").split("/"):
            case "GET", ["actions", id]:
                return {"action": self._finish(id)}
            case "GET", ["42" | self.zone]:
                return {"zone": {"id": 42, "name": self.zone, "ttl": self.default_ttl, "mode": "primary"}}
            case "GET", ["42" | self.zone, "rrsets"]:
                filters = {key: query[key] for key in ("name", "type") if key in query}
                matching = [each for each in self.rrsets.values() if filters.items() <= each.items()]
                found, page, pages = _page(matching, query, min(int(query.get("per_page", 25)), 100))
                pagination = {
                    "page": page,
                    "next_page": page + 1 if page < pages else None,
                    "last_page": pages,
                }
                return {"rrsets": found, "meta": {"pagination": pagination}}
            case "POST", ["42" | self.zone, "rrsets", name, type, "actions", command] if name:
                if self.fault == "read only":
                    raise Rejected(403, "token_readonly", "the token is only allowed to perform GET requests")
                self._check((name, type), command, body)
                self.actions[id := str(next(self.ids))] = ((name, type), command, body)
                return {"action": {"id": int(id), "status": "running", "error": None}}
        raise Rejected(404, "not_found", "not found")

    def _check(self, key: tuple[str, str], command: str, body: dict) -> None:
        rrset, ttl = self.rrsets.get(key), body.get("ttl")
        if rrset is None and command != "add_records":
            raise Rejected(404, "not_found", "RRSet not found")
        if ttl is not None and ttl < 60:
            raise Rejected(422, "invalid_input", "TTL must be at least 60")
        for record in body["records"] if command == "add_records" else ():
            if key[1] == "TXT" and not re.fullmatch(r'"[^"]{0,255}"( "[^"]{0,255}")*', record["value"]):
                raise Rejected(422, "invalid_input", "TXT records must be fully escaped with double quotes")
            if key[1] != "TXT" and ip_address(record["value"]).version != {"A": 4, "AAAA": 6}[key[1]]:
                raise Rejected(422, "invalid_input", "invalid address")
            if rrset and record in rrset["records"]:
                raise Rejected(422, "invalid_input", f"duplicate value '{record['value']}'")
            if rrset and ttl not in (None, rrset["ttl"]):
                raise Rejected(422, "invalid_input", "the RRSet has differing record TTLs")

    def _finish(self, id: str) -> dict:
        change = self.actions.pop(id)
        if self.fault == "fail":
            return {
                "id": int(id),
                "status": "error",
                "error": {"code": "action_failed", "message": "Action failed"},
            }
        if self.fault != "ignore":
            self._apply(*change)
        return {"id": int(id), "status": "success", "error": None}

    def _apply(self, key: tuple[str, str], command: str, body: dict) -> None:
        rrset = self.rrsets.setdefault(
            key, {"name": key[0], "type": key[1], "ttl": body.get("ttl"), "records": []}
        )
        if command == "change_ttl":
            rrset["ttl"] = body["ttl"]
        elif command == "add_records":
            rrset["records"] += body["records"]
        else:
            assert command == "remove_records"
            rrset["records"] = [each for each in rrset["records"] if each not in body["records"]]
        if not rrset["records"]:
            del self.rrsets[key]


class _Request(BaseHTTPRequestHandler):
    disable_nagle_algorithm = True

    def do_CONNECT(self) -> None:
        api = self.server.api
        api.hosts.add(host := self.path.removesuffix(":443"))
        self.send_response(200 if host == api.host else 502)
        self.end_headers()
        if host == api.host:
            with suppress(OSError), self.server.tls.wrap_socket(self.connection, server_side=True) as tunnel:
                _Request(tunnel, self.client_address, self.server)

    def do_GET(self) -> None:
        api, url = self.server.api, urlsplit(self.path)
        data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        token = self.headers.get("Authorization", "").removeprefix("Bearer ")
        if api.fault == "hang":
            api.closed.wait()
            return
        try:
            query, body = dict(parse_qsl(url.query)), json.loads(data) if data else None
            status, answer = 200, api.answer(self.command, unquote(url.path), query, body, token)
        except Rejected as rejected:
            status, answer = rejected.args[0], api.error(*rejected.args[1:])
        text = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_PATCH = do_DELETE = do_GET

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def stand_in(kind: type[Api], folder: Path) -> Generator[Api]:
    """Run an API on loopback. Its clients need `proxy` as their HTTPS proxy, and `cacert` as REQUESTS_CA_BUNDLE."""
    token, now = secrets.token_hex(32), time.time()
    root = pki.create_root(now, "DNS API")
    own = pki.issue(root, pki.Subject("api", "manager", "test", (kind.host,)), now)
    (folder / "root.pem").write_bytes(root.cert)
    (folder / "api.pem").write_bytes(own.cert + own.key)
    with ThreadingHTTPServer(("127.0.0.1", 0), _Request) as server:
        proxy = f"http://127.0.0.1:{server.server_port}"
        api = kind(kind.__name__.lower(), f"auth_token={token}\n", ZONE, token, proxy, folder / "root.pem")
        api.add(*first_rows(ZONE, "127.0.0.1"))
        server.api, server.tls = api, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.tls.load_cert_chain(folder / "api.pem")
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield api
        finally:
            api.closed.set()
            server.shutdown()
