"""Validates a service's domains, and parses the host names, paths, redirects and htpasswd files that they use.

These values end up in the configuration of each node's HTTP proxy, so each is limited to a known grammar. Does no I/O.
"""

import ipaddress
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import get_args

from pyswarm.docker.units import TIME_UNITS, parse_duration
from pyswarm.errors import FieldPath, FieldProblem, Invalid
from pyswarm.plumbing import user_text
from pyswarm.rules.domains.maintenance_page import find_page_problem
from pyswarm.specs import (
    EVERYONE,
    GROUP_PREFIX,
    JOB_KINDS,
    NO_CHECK,
    SIGN_IN_GUARD,
    ProxySettings,
    Route,
    ServiceSpec,
    TlsMode,
)

Problems = Iterator[FieldProblem]

HTTP_PORT, HTTPS_PORT = 80, 443
HEALTH_PATH = "/.well-known/pyswarm/health"
"""The path at which every proxy answers 200, for any host."""
UI_LINK_PORT = 2381
"""The managers' port for the proxies' requests to the web UI."""
UI_SERVICE_ID, UI_SERVICE_NAME = "web-ui", "web UI"
"""The service in the route and status of the web UI's domain. No real service can have this id or name."""
MAX_ROUTES = 1000
"""The most routes that one service can have."""
MAX_HEADERS, MAX_TEXT, MAX_ALLOWED = 32, 2048, 1000
MAX_HEADER_BYTES = 4096
"""The limit for all headers that a route sets in one direction. The proxy reserves buffer space for them."""
MAX_BODY_SIZE = 1 << 40
MAX_TIMEOUT = 7 * 24 * 3600.0
MAX_RATE_REQUESTS, MAX_RATE_PERIOD = 1_000_000, 24 * 3600
_RATE = re.compile(r"([0-9]{1,9})/(.+)")
_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_HOST = re.compile(rf"(?:\*\.)?(?:{_LABEL}\.)*{_LABEL}")
_PATH = re.compile(r"/|(?:/(?!\.\.?(?:/|\Z))[A-Za-z0-9._~@:+=-]+)+\*?")
_CHECK_PATH = re.compile(r"/[!-~]*")
_URL = re.compile(r"https?://[A-Za-z0-9.:\[\]-]+(?:/[A-Za-z0-9._~@:+=%/-]*)?")
_HEADER = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
_FRAMING = ("connection", "content-length", "te", "transfer-encoding", "upgrade")
MAX_USERS, MAX_OPEN_PATHS = 200, 50
USER_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@+-]{0,62}")
"""The name of one of the cluster's users."""
_BCRYPT = r"\$2[aby]\$(?:0[4-9]|10)\$[A-Za-z0-9./]{53}"
_SHA_CRYPT = r"\$[56]\$(?:rounds=[1-9][0-9]{3,4}\$)?[A-Za-z0-9./]{1,16}\$[A-Za-z0-9./]{1,86}"
_USER = re.compile(rf"([A-Za-z0-9._@+-]{{1,255}}):({_BCRYPT}|{_SHA_CRYPT})")
"""A line of an htpasswd file. The cost of the hash is limited, because computing it blocks the proxy on each
request."""


def canonical_host(text: str) -> str:
    """Return a host name in lower case and ASCII, without a final dot. Invalid names are left to validation."""
    host = text.lower().removesuffix(".")
    with suppress(UnicodeError):
        encoded = host.encode("idna").decode()
        # Python's IDNA 2003 rewrites a few letters, such as ß, which would give a different domain than browsers use.
        if encoded.encode().decode("idna") == host:
            return encoded
    return host


def split_address(text: str, path: str = "") -> tuple[str, str]:
    """Split an address into (canonical host, path): `shop.example.com/api/` gives ("shop.example.com", "/api").

    The argument `path` is appended to the resulting path. If `text` has a scheme such as `https://`, all of it is
    returned as the host, so that validation rejects it later.
    """
    if "://" in text:
        return text, "/"
    host, _, prefix = text.partition("/")
    joined = "/" + "/".join(filter(None, (prefix.strip("/"), path.strip("/"))))
    return canonical_host(host), joined.removesuffix("/*") or "/"


def open_path(text: str) -> str:
    """Return an entry of `open_paths` without a final `/` or `/*`."""
    return text.removesuffix("/*").rstrip("/") or "/"


def redirect_url(text: str) -> str:
    """Return the URL for a `redirect`, which users may write as a host name."""
    return (text if not text or "://" in text else f"https://{text}").removesuffix("/")


def parse_rate(text: str) -> tuple[int, int] | None:
    """Parse a `rate_limit` such as `100/5m` into (requests, seconds). Returns None if it is empty or invalid."""
    match = _RATE.fullmatch(text)
    if match is None:
        return None
    requests, period = int(match[1]), match[2]
    seconds, fraction = divmod(TIME_UNITS.get(period) or parse_duration(period) or 0, TIME_UNITS["s"])
    is_valid = 0 < requests <= MAX_RATE_REQUESTS and 0 < seconds <= MAX_RATE_PERIOD and not fraction
    return (requests, seconds) if is_valid else None


def route_id(service_id: str, route: Route) -> str:
    """Return a route's id in the access logs. It includes the service's id, so that another service that later takes
    over the same host and path cannot read the earlier requests."""
    return f"{service_id}@{route.address}"


def hosts_overlap(one: str, other: str) -> bool:
    """Return whether two host names, which may be wildcards, can both match the same request."""
    return one == other or wildcard_for(one) == other or wildcard_for(other) == one


def wildcard_for(host: str) -> str:
    """Return the wildcard that matches a host name."""
    return "*." + host.partition(".")[2]


def basic_auth_users(data: bytes) -> Mapping[str, str]:
    """Parse an htpasswd file into password hashes by user. Raises Invalid, without quoting the file."""
    users: dict[str, str] = {}
    # Users and hashes are ASCII. A comment may be in any encoding, because refusing it would close a working domain.
    text = data.decode("utf-8-sig", "surrogateescape")
    user_text.refuse_nul(text, "it")
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        found = _USER.fullmatch(line.strip())
        if found is None:
            raise Invalid(
                f"line {number} is not `user:hash` with a supported hash (bcrypt of cost 10 or less, or SHA-crypt): "
                "create it with `htpasswd -nB USER` or `openssl passwd -6`"
            )
        users[found[1]] = found[2]
    if not users:
        raise Invalid("it has no users: add a line from `htpasswd -nB USER`")
    if len(users) > MAX_USERS:
        raise Invalid(f"it has {len(users)} users, and at most {MAX_USERS} are allowed")
    return users


def invalid_fields(spec: ServiceSpec) -> Problems:
    """Yield every problem with the service's domains."""
    if problem := find_page_problem(spec.maintenance_page):
        yield FieldProblem(("maintenance_page",), problem)
    if not spec.domains:
        return
    if len(spec.domains) > MAX_ROUTES:
        yield FieldProblem(("domains",), f"a service can have {MAX_ROUTES} domains, not {len(spec.domains)}")
        return
    if spec.mode.kind in JOB_KINDS:
        yield FieldProblem(("domains",), "a job cannot have domains: use a replicated or global service")
    if mode := spec.task.container.network_mode:
        yield FieldProblem(
            ("domains",), f"the proxy cannot reach a service with network mode {mode}: use a network instead"
        )
    seen: set[str] = set()
    for index, route in enumerate(spec.domains):
        for path, text in route_problems(route):
            yield FieldProblem(("domains", index, *path), text)
        if route.address in seen:
            yield FieldProblem(("domains", index), f"{route.address} is listed twice")
        seen.add(route.address)


_Found = Iterator[tuple[FieldPath, str]]


def route_problems(route: Route) -> _Found:
    """Yield the field and text of every problem with one route."""
    yield from (*_address(route), *_options(route), *_tls(route), *_sign_in(route), *_open_paths(route))


def _address(route: Route) -> _Found:
    host = route.host
    if len(host) > 253 or not _HOST.fullmatch(host):
        text = "write a name such as shop.example.com or *.example.com, without a scheme or port"
        yield ("host",), f"{host[:253]!r} is not a host name: {text}"
    elif host.rpartition(".")[2].isdecimal():
        yield ("host",), f"{host} is an IP address: use a name, or publish a port instead"
    if len(route.path) > 255 or not _PATH.fullmatch(route.path):
        text = "write a prefix such as /api or /api*, with letters, digits and `._~@:+=-`"
        yield ("path",), f"{route.path[:255]!r} is not a path: {text}"
    elif route.has_wildcard_path and route.strip_prefix:
        yield (
            ("strip_prefix",),
            "cannot be used with a path that ends in `*`: only whole segments are removed",
        )
    if not 0 <= route.port <= 65535:
        yield ("port",), f"{route.port} is not a port: use 1 to 65535"


def _options(route: Route) -> _Found:
    if route.protocol not in ("http", "https", "h2c"):
        yield ("protocol",), f"{route.protocol!r} is not supported: use http, https, or h2c for gRPC"
    if route.redirect and (len(route.redirect) > MAX_TEXT or not _URL.fullmatch(route.redirect)):
        yield ("redirect",), "must be a host name, or an http:// or https:// URL without a query"
    elif route.redirect == f"https://{route.address if route.strip_prefix else route.host}":
        yield ("redirect",), f"{route.address} would redirect to itself"
    if not 0 <= route.max_body_size <= MAX_BODY_SIZE:
        yield ("max_body_size",), "must be at most 1024g; leave it out for no limit"
    if route.max_body_size and route.protocol == "h2c":
        yield ("max_body_size",), "cannot be used with `protocol: h2c`, whose requests state no length"
    if route.reuse_connections and route.protocol == "h2c":
        yield (
            ("reuse_connections",),
            "cannot be used with `protocol: h2c`, which always opens a new connection",
        )
    if route.timeout is not None and not 1 <= route.timeout <= MAX_TIMEOUT:
        yield ("timeout",), "must be from 1s to 168h"
    yield from _headers("request_headers", route.request_headers)
    yield from _headers("response_headers", route.response_headers)
    yield from _ranges("allow", route.allow)
    if route.allows_nobody:
        yield ("allows_nobody",), "is set only by the managers: use `allow`"
    if route.wider_prefix:
        yield ("wider_prefix",), "is set only by the managers: use `strip_prefix`"
    if route.rate_limit and parse_rate(route.rate_limit) is None:
        text = f"write 1 to {MAX_RATE_REQUESTS} requests per period of whole seconds up to 1d, such as 10/s or 100/5m"
        yield ("rate_limit",), f"{route.rate_limit[:64]!r} is not a rate: {text}"
    if route.check not in ("", NO_CHECK) and (
        len(route.check) > 255 or not _CHECK_PATH.fullmatch(route.check)
    ):
        text = "write one such as /health, in ASCII and without spaces, or `false` to turn the check off"
        yield ("check",), f"{route.check[:255]!r} is not a path: {text}"


def _sign_in(route: Route) -> _Found:
    if not route.sign_in:
        if route.basic_auth == SIGN_IN_GUARD:
            yield ("sign_in",), "is missing, although `basic_auth` holds its placeholder"
        return
    if route.basic_auth != SIGN_IN_GUARD:
        yield ("sign_in",), "cannot be combined with `basic_auth`"
    if route.tls == "off":
        yield ("sign_in",), "cannot be combined with `tls: off`, because its cookie needs HTTPS"
    if len(route.sign_in) > MAX_USERS:
        yield ("sign_in",), f"at most {MAX_USERS} entries are allowed"
    for index, entry in enumerate(route.sign_in[:MAX_USERS]):
        is_group = entry.startswith(GROUP_PREFIX) and is_group_name(entry.removeprefix(GROUP_PREFIX))
        if not (is_group or entry == EVERYONE or USER_NAME.fullmatch(entry)):
            yield ("sign_in", index), f"{entry[:64]!r} is neither a user's name nor group:NAME"


def is_group_name(text: str) -> bool:
    return 0 < len(text) <= 255 and text.isprintable()


def _open_paths(route: Route) -> _Found:
    if len(route.open_paths) > MAX_OPEN_PATHS:
        yield ("open_paths",), f"at most {MAX_OPEN_PATHS} entries are allowed"
    prefix = route.path.removesuffix("*") if route.has_wildcard_path else f"{route.path.rstrip('/')}/"
    for index, path in enumerate(route.open_paths[:MAX_OPEN_PATHS]):
        if len(path) > 255 or not _PATH.fullmatch(path) or path == "/" or path.endswith("*"):
            text = "write a prefix of whole segments, such as /hooks, with letters, digits and `._~@:+=-`"
            yield ("open_paths", index), f"{path[:255]!r} is not a path: {text}"
        elif not f"{path}/".startswith(prefix):
            yield ("open_paths", index), f"{path} is not below the domain's path {route.path}"


def proxy_problems(settings: ProxySettings) -> Problems:
    """Yield every problem with the cluster's lists of CDNs and load balancers."""
    for path, text in (
        *_ranges("trusted_proxies", settings.trusted_proxies),
        *_ranges("proxy_protocol_from", settings.proxy_protocol_from),
    ):
        yield FieldProblem(("proxy", *path), text)


def is_plain_host(host: str) -> bool:
    """Return whether the text is a valid host name, and no wildcard."""
    return not host.startswith("*") and not any(_address(Route(host=host)))


def ui_domain_problems(host: str | None) -> Problems:
    if host and not is_plain_host(host):
        text = "write a name such as ui.example.com, without a scheme, port, path or wildcard"
        yield FieldProblem(("ui_domain",), f"{host[:253]!r} is not a host name: {text}")


def _ranges(field: str, entries: tuple[str, ...]) -> _Found:
    if len(entries) > MAX_ALLOWED:
        yield (field,), f"at most {MAX_ALLOWED} entries are allowed"
        return
    for index, entry in enumerate(entries):
        if not _is_range(entry):
            yield (field, index), f"{entry[:64]!r} is not an IP address or a range such as 192.0.2.0/24"


def _is_range(text: str) -> bool:
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        return False
    return "%" not in text  # an IPv6 zone may hold any text


def _headers(field: str, headers: Mapping[str, str]) -> _Found:
    if len(headers) > MAX_HEADERS or sum(map(len, (*headers, *headers.values()))) > MAX_HEADER_BYTES:
        yield (field,), f"at most {MAX_HEADERS} headers with {MAX_HEADER_BYTES} bytes in total are allowed"
        return
    for name, value in headers.items():
        if not _HEADER.fullmatch(name):
            yield (field, name), "is not a header name: use letters, digits and `-`"
        elif name.lower() in _FRAMING:
            yield (field, name), "this header is set by the proxy and cannot be changed"
        if not (value.isascii() and value.isprintable()):
            yield (field, name), "the value must be one line of printable ASCII"


def _tls(route: Route) -> _Found:
    if route.tls not in get_args(TlsMode):
        yield ("tls",), f"{route.tls!r} is not one of {', '.join(get_args(TlsMode))}"
    elif route.tls == "secret" and not route.certificate:
        yield ("tls",), "`tls: secret` needs `certificate`, the name of the secret with the certificate"
    elif route.tls != "secret" and (route.certificate or route.key):
        yield ("tls",), f"`certificate` and `key` need `tls: secret`, not `{route.tls}`"


def new_host_proxy_ports(before: ServiceSpec | None, after: ServiceSpec) -> list[int]:
    """Return those of the proxy's ports that `after` publishes in host mode and `before` did not."""
    held = published_proxy_ports(before, "host") if before is not None else set[int]()
    return sorted(published_proxy_ports(after, "host") - held)


def published_proxy_ports(spec: ServiceSpec, mode: str) -> set[int]:
    """Return which of the TCP ports 80 and 443 the service publishes in this mode ("" for either)."""
    ports = (
        port for port in spec.endpoint.ports if port.protocol == "tcp" and mode in ("", port.publish_mode)
    )
    return {port.published_port for port in ports} & {HTTP_PORT, HTTPS_PORT}
