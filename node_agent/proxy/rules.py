"""Translates a route's options into the lines of its HAProxy backend. Does no I/O.

The options include the IP allowlist, the HTTPS redirect, basic authentication, custom headers (for HSTS or CORS, for
example) and sticky sessions (session affinity).

The managers have validated every field. Free text is also quoted here, so that HAProxy cannot read it as
configuration."""

import hashlib
import ipaddress
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from node_agent.proxy import gate, maintenance
from node_agent.proxy.spellings import has_guard
from node_agent.proxy.syntax import LENGTH_REQUIRED, quoted
from pyswarm.rules.domains.syntax import parse_rate
from pyswarm.specs import Route

DEFAULT_TIMEOUT = 60.0
CHALLENGE_PATH = "/.well-known/acme-challenge/"
STICKY_MAP = "sticky.map"
"""The HAProxy map file for sticky sessions. It maps `COOKIE@BACKEND` to a server's name, and `SERVER@BACKEND` to
that server's cookie value.
"""
_HTTPS = "{ var(txn.scheme) -m str https }"
_CHALLENGE = quoted(f"^{re.escape(CHALLENGE_PATH)}[A-Za-z0-9_-]+$")
_IS_CHALLENGE = f"{{ path_reg {_CHALLENGE} }}"
_MAX_VISITORS = 100_000
"""The size of a rate limit's table. When it is full, HAProxy forgets the visitors that it saw longest ago."""
_COMPRESSED_TYPES = (
    "text/html text/css text/csv text/javascript text/markdown text/xml application/javascript "
    "application/ld+json application/manifest+json application/xml application/xhtml+xml "
    "application/atom+xml application/rss+xml application/wasm image/svg+xml font/otf font/ttf "
    "application/problem+json application/vnd.api+json application/hal+json application/geo+json "
    "application/graphql-response+json"
)
"""Streaming types such as `text/event-stream` are left out, because compression can hold back an event's end."""
_SOMETIMES_STREAMED_TYPES = "text/plain application/json"
"""Apps stream progress and generated text in these types. Before HAProxy 2.8.1, the compressor (libslz) cannot flush,
so it keeps the end of each piece until the next. No rule can exempt only the responses of unknown length: HAProxy
chooses to compress before it runs the `http-response` rules."""


@dataclass(frozen=True, slots=True)
class Options:
    """The configuration of one HAProxy backend.

    HAProxy must be reloaded to change it. So a route can reuse an existing backend only if their options are equal."""

    lines: tuple[str, ...]
    users: tuple[tuple[str, str], ...] = ()
    """The (name, password hash) pairs for basic authentication."""
    timeout: float = DEFAULT_TIMEOUT
    files: tuple[tuple[str, str], ...] = ()
    """The name and content of each file that the lines refer to."""
    server_lines: tuple[str, ...] = ()
    """The lines that choose a task and connect to it. Unlike `lines`, they apply again to a retry."""
    h2c: bool = False
    """Whether the tasks speak HTTP/2 without TLS."""
    reuses_connections: bool = False
    """Whether any request, even a POST, may get an idle connection to its task."""


def options(route: Route, users: Mapping[str, str], *, private: bool = False) -> Options:
    """Return the configuration of a route's HAProxy backend. `users` maps user names to password hashes, as listed in
    the route's `basic_auth` secret. `private` says whether any route of its service has `sign_in`."""
    allowed = tuple(sorted(users.items()))
    lines = (
        *(gate.forget_claims(route) if private else ()),
        *_access(route, allowed),
        *maintenance.answer_rules(_IS_CHALLENGE),
        *_body_limit(route),
        *_connection_reuse(route),
        *_request(route),
        *_response(route),
        maintenance.FORBID_CACHING,
        # The guards write their headers last, so that no option replaces them.
        *(gate.header_rules(route) if route.sign_in else ()),
        *(_forbid_shared_caching() if has_guard(route) else ()),
    )
    return Options(
        lines,
        allowed,
        route.timeout or DEFAULT_TIMEOUT,
        server_lines=(*_tls(route), *_sticky(route)),
        h2c=route.protocol == "h2c",
        reuses_connections=route.reuse_connections,
    )


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def userlist_name(users: tuple[tuple[str, str], ...]) -> str:
    return f"users_{digest(repr(users))}"


def _literal(text: str) -> str:
    """Quote text for a place where HAProxy also expands `%` expressions."""
    return quoted(text.replace("%", "%%"))


def _access(route: Route, users: tuple[tuple[str, str], ...]) -> Iterator[str]:
    """Yield the HAProxy rules for allowed addresses, redirects, the rate limit, basic authentication and sign-in."""
    if route.allows_nobody:
        yield "acl allowed always_false"
        text = "This page is closed at the moment. Try again later, or ask its owner.\\n"
    else:
        text = "This page is not open to your address, %[src]. Use an allowed network, or ask its owner.\\n"
        for entry in route.allow:
            yield f"acl allowed src {ipaddress.ip_network(entry, strict=False)}"
    if route.limits_addresses:
        yield f'http-request deny content-type text/plain lf-string "{text}" if !allowed'
    if route.tls != "off" and route.https_redirect and not route.redirect:
        yield _https_redirect(route)
    yield from _rate_limit(route)
    if route.redirect:
        yield from _strip_prefix(route)
        yield f"http-request redirect code 308 location {_literal(route.redirect)}%[pathq]"
    if route.passwords:
        known = f" if !{{ http_auth({userlist_name(users)}) }}" if users else ""
        yield f"http-request auth realm {quoted(route.address)}{known}"
    if route.sign_in:
        yield from gate.route_rules(route)


def _forbid_shared_caching() -> Iterator[str]:
    """Yield the rules that keep a CDN from serving one visitor's response to everyone."""
    yield "acl public var(txn.public) -m found"
    overriding = "(?i)^(.*cdn-cache-control|surrogate-control|edge-control|x-accel-expires)$"
    yield f"http-after-response del-header '{overriding}' -m reg if !public"
    yield "http-after-response add-header Cache-Control private if !public"
    # A browser that kept a refusal would still show it after signing in.
    yield "http-after-response set-header Cache-Control no-store if !{ srv_id -m found }"


def _https_redirect(route: Route) -> str:
    """Return the redirect to HTTPS. It spares a task's own ACME challenges, unless a password would travel in clear."""
    rule = f"http-request redirect code 308 location https://%[var(txn.host)]%[pathq] unless {_HTTPS}"
    return rule if route.basic_auth else f"{rule} || METH_GET {_IS_CHALLENGE}"


def _rate_limit(route: Route) -> Iterator[str]:
    """Yield the rules for `rate_limit`. Only accepted requests count, so a client that retries is not locked out."""
    if (rate := parse_rate(route.rate_limit)) is None:
        return
    requests, seconds = rate
    yield f"stick-table type ipv6 size {_MAX_VISITORS} expire {seconds}s store gpc0_rate({seconds}s)"
    # An IPv6 visitor can choose any address of its /64.
    yield "http-request track-sc0 src,ipmask(32,64)"
    yield (
        'http-request return status 429 content-type text/plain string "Too many requests.\\n" '
        f"hdr Retry-After {seconds} if {{ sc0_gpc0_rate ge {requests} }}"
    )
    yield "http-request sc-inc-gpc0(0)"


def _body_limit(route: Route) -> Iterator[str]:
    if not route.max_body_size:
        return
    yield f"acl too_large req.hdr_val(content-length) gt {route.max_body_size}"
    yield "acl expects req.hdr(expect) -m found"
    # The Lua service would first answer `100 Continue`.
    yield "http-request deny deny_status 413 if too_large expects"
    yield "http-request use-service lua.too_large if too_large"
    refuse = f"{LENGTH_REQUIRED} if !{{ req.hdr(content-length) -m found }}"
    yield f"{refuse} {{ fc_http_major 2 }} !{{ method GET HEAD OPTIONS DELETE CONNECT }}"
    # An HTTP/2 request without a body may end with an empty frame, and is then relayed as chunked. The wait also
    # ends when the buffer is full, so the headers must leave room for the body's first byte.
    yield "acl chunked req.hdr(transfer-encoding) -m found"
    yield f"{refuse} chunked expects || chunked {{ req.hdrs,length gt 16384 }} || chunked {{ url_len gt 4096 }}"
    yield "http-request wait-for-body time 30s at-least 1 if chunked"
    yield f"{refuse} chunked !{{ req.body_len 0 }}"


def _add_slash(route: Route) -> Iterator[str]:
    """Yield the redirect from a stripped prefix to its slash, against which a page's relative links resolve.

    Only a browser that opens a page gets it. Other clients may not follow redirects, and have no such links."""
    if prefix := route.stripped_prefix:
        yield f"acl bare_prefix path -m str {quoted(prefix)}"
        yield "acl wants_page req.fhdr(accept) -m sub text/html"
        # It is temporary, so that browsers forget it when the route changes.
        redirect = "http-request redirect code 302 location %[path]/%[pathq,regsub(^[^?]*,)]"
        yield f"{redirect} if bare_prefix wants_page METH_GET"


def _strip_prefix(route: Route) -> Iterator[str]:
    if prefix := route.stripped_prefix:
        # Routing reads `%2F` as a slash. Otherwise `/api%2Fx/admin` would avoid the guard of `/api/admin`.
        slash = "(?:/|%2[Ff])"
        segments = f"{slash}++[^/]+?(?={slash}|$)" * prefix.count("/")
        yield f"http-request replace-path '^{segments}{slash}?(.*)' '/\\1'"
        yield f"http-request set-header X-Forwarded-Prefix {_literal(prefix)}"


def _connection_reuse(route: Route) -> Iterator[str]:
    """Yield the rules for `reuse_connections`. Such requests still pass the relay, so none is delivered twice."""
    if not route.reuse_connections:
        return
    yield "http-reuse always"
    # HAProxy has no limit on idle time: after each delay, it closes half of the connections that it did not need.
    # At this pace they are all gone well before two seconds, gunicorn's keep-alive time.
    yield "default-server pool-purge-delay 50ms"
    # The frontend has asked the task to close the connection.
    yield "http-request del-header Connection if { req.fhdr(connection) -m str close }"


def _request(route: Route) -> Iterator[str]:
    yield from _add_slash(route)
    yield from _strip_prefix(route)
    yield from _headers("http-request", route.request_headers)


def _tls(route: Route) -> Iterator[str]:
    if route.protocol == "https":
        # Containers have self-signed certificates, and the managers already vouch for each task's address.
        yield "default-server ssl verify none sni req.fhdr(host),field(1,:),lower,rtrim(.)"


def _response(route: Route) -> Iterator[str]:
    yield from _headers("http-after-response", route.response_headers)
    if route.compress:
        yield "filter compression"  # it is implied only in a backend without other filters
        yield "compression algo gzip"
        yield f"compression type {_COMPRESSED_TYPES}"
        yield from (".if version_atleast(2.8.1)", f"compression type {_SOMETIMES_STREAMED_TYPES}", ".endif")


def _headers(phase: str, headers: Mapping[str, str]) -> Iterator[str]:
    for name, value in sorted(headers.items()):
        yield (
            f"{phase} set-header {quoted(name)} {_literal(value)}"
            if value
            else f"{phase} del-header {quoted(name)}"
        )


def _sticky(route: Route) -> Iterator[str]:
    """Yield the rules for sticky sessions.

    HAProxy's built-in cookies identify a server, but one task has a different server name on each node. The cookie
    that these rules set identifies the task instead, so it works on every node.
    """
    if not route.sticky:
        return
    cookie = f"pyswarm_{digest(route.address)[:8]}"
    look_up = f"concat(@,txn.backend),map({STICKY_MAP})"
    yield f"http-request set-var(txn.server) req.cook({cookie}),{look_up}"
    yield "use-server %[var(txn.server)] if { var(txn.server) -m found }"
    secure = "; Secure" if route.tls != "off" and route.https_redirect else ""
    value = f"{cookie}=%[srv_name,{look_up}]; Path=/; HttpOnly; SameSite=Lax{secure}"
    yield f"acl from_task srv_name,{look_up} -m found"
    yield f"http-response add-header Set-Cookie '{value}' if from_task !{{ srv_name,strcmp(txn.server) eq 0 }}"
