"""Stand-ins for DNS providers' APIs, which refuse what their documentation rules out.

The adapters have their URLs built in, so each is an HTTP proxy that answers its host's HTTPS requests itself."""

import itertools
import json
import math
import re
import secrets
import ssl
import threading
import time
from abc import abstractmethod
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from typing import ClassVar, NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from pyswarm.transport import pki
from tests.dns_servers import ZONE, DnsServer, Row, first_rows

Reply = tuple[int, Mapping[str, str], bytes]
"""An HTTP status, headers and a body."""


class Page(NamedTuple):
    items: list
    next_url: str | None
    """Sent in a Link header."""


class Limit(NamedTuple):
    """A sliding window for the requests with a method, or for all."""

    most: int
    seconds: int
    method: str | None = None


class Rejected(Exception):
    """Has an HTTP status, the API's error code, and a message."""


@dataclass
class Api(DnsServer):
    host: ClassVar[str]
    options: ClassVar[str] = "auth_token={token}\n"
    token: str = ""
    proxy: str = ""
    cacert: Path = Path()
    hosts: set[str] = field(default_factory=set)
    """Every host that a client has asked the proxy for."""
    fault: str = ""
    """`hang` and `rate limit` affect all requests, `busy` one, and `ignore`, `read only` and `fail` changes."""
    closed: threading.Event = field(default_factory=threading.Event)
    ids: itertools.count = field(default_factory=lambda: itertools.count(1))
    lock: threading.Lock = field(default_factory=threading.Lock)
    clock: Callable[[], float] | None = None
    """With a clock, the API enforces its quotas."""
    requests: list[str] = field(default_factory=list)
    """The method of each request, including refused ones."""
    windows: dict[Limit, list[float]] = field(default_factory=dict)

    @abstractmethod
    def reply(self, method: str, target: str, headers: Mapping[str, str], data: bytes) -> Reply: ...


class JsonApi(Api):
    scheme: ClassVar[str] = "Bearer"
    limits: ClassVar[tuple[Limit, ...]] = ()

    def throttle(self, seconds: int) -> Reply:
        return 429, {"Retry-After": str(seconds)}, b""

    def _count(self, method: str, now: float) -> int:
        """Count a request in each window that has room, and return the seconds until all have."""
        wait = 0
        for limit in (limit for limit in self.limits if limit.method in (None, method)):
            times = self.windows.setdefault(limit, [])
            if len(times) >= limit.most and (left := times[-limit.most] + limit.seconds - now) > 0:
                wait = max(wait, math.ceil(left))
            else:
                times.append(now)
        return wait

    def reply(self, method: str, target: str, headers: Mapping[str, str], data: bytes) -> Reply:
        url, token = urlsplit(target), headers.get("Authorization", "").removeprefix(f"{self.scheme} ")
        query, body = dict(parse_qsl(url.query, keep_blank_values=True)), json.loads(data) if data else None
        self.requests.append(method)
        if self.clock and (wait := self._count(method, self.clock())):
            return self.throttle(wait)
        if self.fault == "busy":
            self.fault = ""
            return 429, {"Retry-After": "1"}, b""
        try:
            status, answer = 200, self.answer(method, unquote(url.path), query, body, token)
        except Rejected as rejected:
            status, answer = rejected.args[0], self.error(*rejected.args[1:])
        if answer is None:
            return 204, {}, b""
        answer, next_url = answer if isinstance(answer, Page) else (answer, None)
        return status, {"Link": f'<{next_url}>; rel="next"'} if next_url else {}, json.dumps(answer).encode()

    @abstractmethod
    def answer(self, method: str, path: str, query: dict, body: dict | None, token: str) -> object: ...

    @abstractmethod
    def error(self, code: object, message: str) -> dict: ...


def _page(items: list, query: dict, per_page: int) -> tuple[list, int, int]:
    page = int(query.get("page", 1))
    return items[(page - 1) * per_page : page * per_page], page, math.ceil(len(items) / per_page)


@dataclass
class Cloudflare(JsonApi):
    host, min_ttl, page_size = "api.cloudflare.com", 60, 1000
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
        if not {"name", "type"} <= body.keys():
            raise Rejected(400, 9000, "DNS name and type are required.")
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
class Hetzner(JsonApi):
    """A change takes effect when its action is polled."""

    host, min_ttl, page_size = "api.hetzner.cloud", 60, 100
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


@dataclass
class _RowApi(JsonApi):
    """Stores rows by id. Its API takes relative names, in which `apex` stands for the zone's own."""

    apex: ClassVar[str]
    rows: dict[str, Row] = field(default_factory=dict)

    def dump(self) -> set[Row]:
        return {*self.rows.values()}

    def add(self, *rows: Row) -> None:
        self.rows |= {str(next(self.ids)): row for row in rows}

    def _relative(self, name: str) -> str:
        return self.apex if name == self.zone else name.removesuffix(f".{self.zone}")

    def _row(self, name: str, type: str, content: str, ttl: int) -> Row:
        if name != self.apex and not re.fullmatch(r"(\*|[\w-]+)(\.[\w-]+)*", name):
            raise Rejected(400, "invalid", "invalid name")
        if ttl < self.min_ttl:
            raise Rejected(400, "invalid", f"the TTL must be at least {self.min_ttl}")
        return Row(self.zone if name == self.apex else f"{name}.{self.zone}", type, content, ttl)

    def _store(self, id: str, name: str, type: str, text: str, ttl: int) -> None:
        self.rows[id] = self._row(name, type, f'"{text}"' if type == "TXT" else text, ttl)

    def _sets(self) -> dict[tuple[str, str], list[Row]]:
        sets = {}
        for row in self.rows.values():
            sets.setdefault((self._relative(row.name), row.type), []).append(row)
        return sets

    def _replace(self, name: str, type: str, contents: list[str], ttl: int) -> None:
        old, new = (
            self._sets().get((name, type), ()),
            [self._row(name, type, content, ttl) for content in contents],
        )
        self.rows = {id: row for id, row in self.rows.items() if row not in old}
        self.add(*new)


def _bare(row: Row) -> str:
    """Return the content without quotes, a priority or a final dot."""
    return row.content.strip('"') if row.type == "TXT" else row.content.split()[-1].removesuffix(".")


class DigitalOcean(_RowApi):
    """Follows DigitalOcean's SDK, godo."""

    host, min_ttl, page_size, apex = "api.digitalocean.com", 30, 200, "@"

    def error(self, code: object, message: str) -> dict:
        return {"id": code, "message": message}

    def answer(self, method: str, path: str, query: dict, body: dict | None, token: str) -> object:
        if token != self.token:
            raise Rejected(401, "unauthorized", "Unable to authenticate you.")
        match method, path.removeprefix("/v2/domains/").split("/"):
            case "GET", [self.zone]:
                return {"domain": {"name": self.zone, "ttl": 1800}}
            case "GET", [self.zone, "records"]:
                ids, page, pages = _page(
                    [*self.rows], query, min(int(query.get("per_page", 20)), self.page_size)
                )
                links = (
                    {"pages": {"next": f"https://{self.host}{path}?page={page + 1}"}} if page < pages else {}
                )
                return {"domain_records": [*map(self._record, ids)], "links": links}
            case "POST", [self.zone, "records"]:
                return self._write(str(next(self.ids)), body)
            case "PUT", [self.zone, "records", id] if id in self.rows:
                return self._write(id, body)
            case "DELETE", [self.zone, "records", id] if id in self.rows:
                del self.rows[id]
                return None
        raise Rejected(404, "not_found", "The resource you requested could not be found.")

    def _write(self, id: str, body: dict) -> dict:
        self._store(id, body["name"], body["type"], body["data"], body["ttl"])
        return {"domain_record": self._record(id)}

    def _record(self, id: str) -> dict:
        row = self.rows[id]
        data = "@" if _bare(row) == self.zone else _bare(row)
        return {
            "id": int(id),
            "name": self._relative(row.name),
            "type": row.type,
            "data": data,
            "ttl": row.ttl,
        }


class Porkbun(_RowApi):
    """Follows Porkbun's API overview and its public clients. It raises a low TTL without an error."""

    host, min_ttl, apex = "api.porkbun.com", 600, ""
    options = "auth_key=pyswarm-key\nauth_secret={token}\n"
    limits = (Limit(1, 1),)

    def throttle(self, seconds: int) -> Reply:
        return 503, {}, b"Service Temporarily Unavailable"

    def error(self, code: object, message: str) -> dict:
        return {"status": "ERROR", "message": message}

    def answer(self, method: str, path: str, query: dict, body: dict | None, token: str) -> object:
        if method != "POST" or (body["apikey"], body["secretapikey"]) != ("pyswarm-key", self.token):
            raise Rejected(400, None, "Invalid API key.")
        match path.removeprefix("/api/json/v3/dns/").split("/"):
            case ["retrieve", self.zone]:
                records = [
                    {**row._asdict(), "id": id, "content": _bare(row), "ttl": str(row.ttl)}
                    for id, row in self.rows.items()
                ]
                return {"status": "SUCCESS", "records": records}
            case ["create", self.zone]:
                self._write(str(next(self.ids)), body)
            case ["edit", self.zone, id] if id in self.rows:
                self._write(id, body)
            case ["delete", self.zone, id] if id in self.rows:
                del self.rows[id]
            case _:
                raise Rejected(400, None, "Invalid domain or record ID.")
        return {"status": "SUCCESS"}

    def _write(self, id: str, body: dict) -> None:
        self._store(id, body["name"], body["type"], body["content"], max(int(body["ttl"]), self.min_ttl))


class Desec(_RowApi):
    """Follows deSEC's API reference. The zone has a minimum TTL of its own."""

    host, min_ttl, page_size, apex, scheme = "desec.io", 900, 500, "", "Token"
    limits = (
        *(Limit(*rate, "GET") for rate in ((10, 1), (50, 60))),
        *(Limit(*rate, "PUT") for rate in ((2, 1), (15, 60), (100, 3600), (300, 86_400))),
        Limit(2000, 86_400),
    )

    def error(self, code: object, message: str) -> dict:
        return {"detail": message}

    def answer(self, method: str, path: str, query: dict, body: list | None, token: str) -> object:
        if token != self.token:
            raise Rejected(401, None, "Invalid token.")
        match method, path.removeprefix("/api/v1/domains/").split("/"):
            case "GET", [self.zone, ""]:
                return {"name": self.zone, "minimum_ttl": self.min_ttl}
            case "GET", [self.zone, "rrsets", ""]:
                rrsets = [
                    {
                        "subname": name,
                        "name": f"{rows[0].name}.",
                        "type": type,
                        "ttl": rows[0].ttl,
                        "records": [row.content for row in rows],
                    }
                    for (name, type), rows in self._sets().items()
                    if (query.get("subname", name), query.get("type", type)) == (name, type)
                ]
                items, page, pages = _page(rrsets, {"page": query.get("cursor") or 1}, self.page_size)
                if pages > 1 and "cursor" not in query:
                    raise Rejected(400, None, "Pagination required.")
                return Page(items, f"https://{self.host}{path}?cursor={page + 1}" if page < pages else None)
            case "PUT", [self.zone, "rrsets", ""]:
                for rrset in body:  # one invalid set refuses all
                    self._row(rrset["subname"], rrset["type"], "", rrset["ttl"])
                for rrset in body:
                    self._replace(rrset["subname"], rrset["type"], rrset["records"], rrset["ttl"])
                return [rrset for rrset in body if rrset["records"]]
        raise Rejected(404, None, "Not found.")


class Gandi(_RowApi):
    """Follows the SDK go-gandi."""

    host, min_ttl, page_size, apex = "api.gandi.net", 300, 500, "@"

    def error(self, code: object, message: str) -> dict:
        return {"object": code, "message": message}

    def answer(self, method: str, path: str, query: dict, body: dict | None, token: str) -> object:
        if token != self.token:
            raise Rejected(403, "HTTPForbidden", "Access was denied to this resource.")
        rrsets = {
            (name, type): {
                "rrset_name": name,
                "rrset_type": type,
                "rrset_ttl": rows[0].ttl,
                "rrset_values": [row.content for row in rows],
            }
            for (name, type), rows in self._sets().items()
        }
        match method, path.removeprefix("/v5/livedns/domains/").split("/"):
            case "GET", [self.zone]:
                return {"fqdn": self.zone}
            case "GET", [self.zone, "records"]:
                items, page, pages = _page([*rrsets.values()], query, self.page_size)
                return Page(items, f"https://{self.host}{path}?page={page + 1}" if page < pages else None)
            case "GET", [self.zone, "records", name, type] if (name, type) in rrsets:
                return rrsets[name, type]
            case "PUT", [self.zone, "records", name, type] if body["rrset_values"]:
                self._replace(name, type, body["rrset_values"], body["rrset_ttl"])
                return {"message": "DNS Record Created"}
            case "DELETE", [self.zone, "records", name, type] if (name, type) in rrsets:
                return self._replace(name, type, [], 0)
        raise Rejected(404, "HTTPNotFound", "The resource could not be found.")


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
        api = self.server.api
        data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if api.fault == "hang":
            api.closed.wait()
            return
        with api.lock:
            status, headers, text = api.reply(self.command, self.path, self.headers, data)
        self.send_response(status)
        for header in {**headers, "Connection": "close"}.items():
            self.send_header(*header)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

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
        api = kind(
            kind.__name__.lower(), kind.options.format(token=token), ZONE, token, proxy, folder / "root.pem"
        )
        api.add(*first_rows(ZONE, "127.0.0.1"))
        server.api, server.tls = api, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.tls.load_cert_chain(folder / "api.pem")
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield api
        finally:
            api.closed.set()
            server.shutdown()
