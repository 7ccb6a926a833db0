"""Generates the rules that let only signed-in visitors through a route with `sign_in`. Does no I/O.

`pyswarm.rules.domains.sign_in` describes the exchange. A route's rules get the keys from process variables, so they
admit nobody while those are missing. The sessions are in a map, which changes without a reload."""

import base64
import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from urllib.parse import quote

from node_agent.proxy import spellings, streams, trailers
from node_agent.proxy.syntax import quoted, section, substitute
from pyswarm.objects import ProxyService, Visitor
from pyswarm.rules.domains import sign_in
from pyswarm.rules.domains.syntax import route_id
from pyswarm.specs import EVERYONE, GROUP_PREFIX, Route

VISITORS_MAP = "visitors.map"
"""Maps a session's id to `LIMIT|NAME|EMAIL|GROUPS|FILE`, URL-encoded. `streams` explains the file."""
COOKIE, STATE_COOKIE = "__Host-pyswarm-app", "__Host-pyswarm-state"
"""The prefix keeps other hosts and plain HTTP from setting them. The second ties a ticket to its browser."""
RENEW_AFTER = 300
"""The age in seconds from which a response replaces the cookie."""

_IDENTITY_HEADERS = {
    "user": ("Remote-User", "X-Forwarded-User", "X-WebAuth-User"),
    "email": ("Remote-Email", "X-Forwarded-Email"),
    "groups": ("Remote-Groups", "X-Forwarded-Groups"),
}
_CLAIMED = (
    "^(x-)?(remote|forwarded|webauth|web-auth|auth(-request)?|authentik)-(user|name|e?mail|group|role|preferred|uid)"
    "|^x-(original|rewrite)-ur[il]$"
).replace("-", "[^a-z0-9]+")
"""The headers from which apps take a visitor's identity or path. Many servers read any punctuation as `-`."""
_ATTRIBUTES = "Path=/; Secure; HttpOnly; SameSite=Lax"
_JWT_HEADER = base64.urlsafe_b64encode(b'{"alg":"HS256"}').decode()
_UI = "https://%[var(proc.ui_host)]" + sign_in.UI_PATH
_START = "https://%[var(txn.host),url_enc]" + sign_in.TICKET_PATH
"""Without a ticket, this address starts a sign-in, which returns to the parameter `path`."""
_NEW_STATE = "http-request set-var(txn.state) uuid,hmac(sha256,proc.state_key_base64),hex"
"""HAProxy's own random numbers are predictable without a key."""
_SET_STATE = f"hdr Set-Cookie '{STATE_COOKIE}=%[var(txn.state)]; {_ATTRIBUTES}'"
_KNOWN, _NO_STORE = "{ var(txn.user) -m found }", "hdr Cache-Control no-store"


@dataclass(frozen=True, slots=True)
class Keys:
    """What the gate needs besides its sessions. HAProxy must be reloaded to change it."""

    ui_host: str
    proxy_credentials: bytes = field(repr=False)


@dataclass(frozen=True)
class Sessions:
    """The gate's sessions, and the routes that they may open."""

    keys: Keys | None = None
    visitors: tuple[Visitor, ...] = ()
    lists: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The id and `sign_in` of each private route."""

    @cached_property
    def entries(self) -> Mapping[str, str]:
        """The entries of `VISITORS_MAP`."""
        return {
            visitor.session_id: f"{_entry(visitor)}|{self._file_name(visitor)}" for visitor in self.visitors
        }

    @cached_property
    def files(self) -> Mapping[str, str]:
        """The content of each file in `streams.DIRECTORY`, by name."""
        return {
            self._file_name(visitor): "".join(
                f"{route}\n" for route, entries in self.lists if not _admits(entries, visitor)
            )
            for visitor in self.visitors
        }

    def _file_name(self, visitor: Visitor) -> str:
        """Return a name that changes with the keys and with all that apps learn of the visitor, to end her streams."""
        key = self.keys.proxy_credentials if self.keys else b""
        return hashlib.sha256(key + f"{visitor.session_id}|{_entry(visitor)}".encode()).hexdigest()[:32]


def of_services(services: Sequence[ProxyService]) -> Sessions:
    """Return the sessions, which come with the web UI's service."""
    lists = tuple(
        (route_id(service.service_id, route), route.sign_in)
        for service in services
        for route in service.routes
        if route.sign_in
    )
    for service in services:
        if service.link and service.link.proxy and service.gate:
            return Sessions(Keys(service.routes[0].host, service.link.proxy), service.gate.visitors, lists)
    return Sessions()


def _entry(visitor: Visitor) -> str:
    groups = ",".join(map(_escaped, visitor.groups))
    return quote(f"{visitor.limit:.0f}|{visitor.name}|{_escaped(visitor.email)}|{groups}", safe="|,@")


def _escaped(text: str) -> str:
    """Percent-encode the separators. Apps see them so too."""
    return re.sub("[%,|]", lambda found: quote(found[0]), text)


def sections(keys: Keys) -> Iterator[str]:
    ticket, cookie, state = (
        sign_in.signing_key(keys.proxy_credentials, purpose) for purpose in ("ticket", "cookie", "state")
    )
    variables = {
        "ui_host": keys.ui_host,
        "ticket_key": ticket.decode(),
        "cookie_key": cookie.decode(),
        "cookie_key_base64": base64.b64encode(cookie).decode(),
        "state_key_base64": base64.b64encode(state).decode(),
    }
    yield section("global", *(f"set-var proc.{name} str({value})" for name, value in variables.items()))
    yield section("backend sign_in", *_exchange())


def frontend_rules() -> Iterator[str]:
    """Yield the rules for all routes, after routing. Another service may have a path of a private host."""
    yield f"http-request set-var(txn.cookies) req.fhdr(cookie) if {{ req.fhdr(cookie) -m reg {COOKIE}|{STATE_COOKIE} }}"
    yield "acl own_cookies var(txn.cookies) -m found"
    join_lines = (
        substitute(r"(?i)(?:cookie:([^\x0d]*)|[^\x0d]*)\x0d\x0a", r";\1") + "," + substitute(";+", ";")
    )
    yield "acl several_lines req.fhdr_cnt(cookie) gt 1"
    yield f"http-request set-var(txn.cookies) 'req.hdrs,{join_lines},rtrim(;)' if own_cookies several_lines"
    remove_own = substitute(rf"(?:^|;)\s*(?:{COOKIE}|{STATE_COOKIE})=[^;]*", "")
    yield f"""http-request set-var(req.others) 'var(txn.cookies),{remove_own},ltrim("; ")' if own_cookies"""
    yield "http-request del-header Cookie if own_cookies"
    yield "http-request add-header Cookie %[var(req.others)] if { var(req.others) -m len 1: }"
    yield f"http-request set-var(txn.backend) str(sign_in) if {{ path {sign_in.TICKET_PATH} }}"


def _read_cookie(name: str, variable: str) -> str:
    """Return the rule that reads a cookie. Browsers split only at `;`, but `req.cook` also heeds quotes and commas."""
    value = substitute(rf"^(?:.*?;)??\s*{name}=([^;]*).*|.+", r"\1")
    return f"http-request set-var({variable},ifnotempty) 'var(txn.cookies),{value}'"


def _verify(key: str) -> Iterator[str]:
    """Yield the rules that set `txn.visitor` if `txn.token` is signed, current, for this host and of a session."""
    yield "http-request set-var(txn.now) date"
    is_signed = f"{{ var(txn.token),jwt_verify(HS256,{key}) eq 1 }}"
    yield f"http-request set-var(txn.claims) var(txn.token),field(2,.),ub64dec if {is_signed}"
    yield "http-request set-var(txn.left) var(txn.claims),json_query($.exp,int),sub(txn.now)"
    yield (
        "http-request set-var(txn.sid) var(txn.claims),json_query($.sid) "
        "if { var(txn.left) -m int gt 0 } { var(txn.claims),json_query($.aud),strcmp(txn.host) eq 0 }"
    )
    yield f"http-request set-var(txn.visitor) var(txn.sid),map({VISITORS_MAP}),url_dec"


def _new_cookie(condition: str) -> Iterator[str]:
    claims = f'{{"aud":"%[var(txn.host)]","sid":"%[var(txn.sid)]","exp":%[date({sign_in.COOKIE_LIFETIME})]}}'
    yield f"http-request set-var-fmt(txn.renewed) '{claims}' if {condition}"
    signed = f"{_JWT_HEADER}.%[var(txn.renewed),ub64enc]"
    is_due = "{ var(txn.renewed) -m found }"
    yield f"http-request set-var-fmt(txn.renewed) {signed} if {is_due}"
    token = "%[var(txn.renewed)].%[var(txn.renewed),hmac(sha256,proc.cookie_key_base64),ub64enc]"
    yield f"http-after-response add-header Set-Cookie '{COOKIE}={token}; {_ATTRIBUTES}' if {is_due}"


def _exchange() -> Iterator[str]:
    """Yield the rules that exchange a ticket for a cookie, or start a sign-in if there is no ticket."""
    yield "http-request set-var(txn.uri) path"  # keeps the ticket out of the access log
    yield from _start_sign_in("url_param(path),url_dec", "!{ url_param(ticket) -m found }")
    yield "http-request set-var(txn.token) url_param(ticket)"
    yield from _verify("proc.ticket_key")
    yield _read_cookie(STATE_COOKIE, "txn.sent_state")
    yield "acl has_state var(txn.sent_state) -m found"
    retry = f'<a href="{_START}?path=%[var(txn.claims),json_query($.path),url_enc]">Try again</a>.'
    expired = f"This sign-in has expired, or the clocks of the cluster differ. {retry}"
    yield f"{_page(400, expired)} unless {{ var(txn.sid) -m found }}"
    yield f"{_page(400, f'Your browser refuses cookies. {retry}')} if !has_state {{ url_param(again) -m found }}"
    # A visit that began over plain HTTP could not store its state. It gets one now, and then begins again.
    yield f"{_NEW_STATE} if !has_state"
    yield f"http-request return status 303 hdr Location %[pathq]&again=1 {_SET_STATE} {_NO_STORE} if !has_state"
    yield "http-request set-var(txn.state) var(txn.sent_state),sha2(256),hex"
    yield "acl same_browser var(txn.claims),json_query($.state),strcmp(txn.state) eq 0"
    # This node may learn of a new session a moment after the browser. `Refresh` only scrolls to a URL's fragment.
    waiting = f"Signing in... {retry}<script>setTimeout(() => location.reload(), 1000)</script>"
    yield f"{_page(503, waiting)} hdr Refresh 2 unless {{ var(txn.visitor) -m found }}"
    # Of several tabs that began at once, only the last has the browser's state. The others begin again.
    yield from _new_cookie("same_browser")
    location = "https://%[var(txn.host)]%[var(txn.claims),json_query($.path)]"
    yield f"http-request return status 303 hdr Location {location} {_NO_STORE}"


def forget_claims(route: Route) -> Iterator[str]:
    """Yield the rules for each route of a service that has a private one."""
    yield f"http-request del-header '(?i){_CLAIMED}' -m reg"
    yield from trailers.route_rules(route)


def route_rules(route: Route) -> Iterator[str]:
    """Yield the rules that admit or refuse a request to a route with `sign_in`."""
    yield from _detect_foreign_request()
    yield f"{_read_cookie(COOKIE, 'txn.token')} if !foreign"
    yield from _verify("proc.cookie_key")
    is_current = "{ var(txn.visitor),field(1,|),sub(txn.now) gt 0 }"
    yield f"http-request set-var(txn.user) var(txn.visitor),field(2,|) if {is_current}"
    yield from _admitted(route.sign_in)
    for path in route.open_paths:
        yield f"acl open path -m reg {quoted(spellings.plainly_below(path))}"
    yield from _refusals(" !open" if route.open_paths else "")
    yield f"http-request set-var(txn.public) int(1) if !{_KNOWN}"
    yield "http-request set-var(txn.watched) var(txn.visitor) if admitted"
    yield streams.FILTER


def _detect_foreign_request() -> Iterator[str]:
    """Yield the ACL `foreign`: another origin's page acts or opens a WebSocket. `SameSite` trusts sibling hosts."""
    yield "acl safe method GET HEAD OPTIONS"
    yield "acl upgrade req.hdr(upgrade) -m found"
    yield "http-request set-var-fmt(txn.origin) https://%[req.fhdr(host),lower] if !safe || upgrade"
    yield "acl from_page req.fhdr(origin) -m found"
    yield "acl from_page req.fhdr(sec-fetch-site) -m found"
    # An app's own form has `Origin: null` under `Referrer-Policy: no-referrer`.
    yield "acl own_page req.fhdr(sec-fetch-site) -m str same-origin none"
    yield "acl own_page req.fhdr(origin),strcmp(txn.origin) eq 0"
    yield "http-request set-var(txn.foreign) int(1) if { var(txn.origin) -m found } from_page !own_page"
    yield "acl foreign var(txn.foreign) -m found"


def header_rules(route: Route) -> Iterator[str]:
    """Yield the rules that name the visitor to the app, and renew her cookie."""
    configured = {name.lower() for name in route.request_headers}
    for position, (part, names) in enumerate(_IDENTITY_HEADERS.items(), 2):
        yield from (f"http-request del-header {name}" for name in names if name.lower() in configured)
        value = f"var(txn.visitor),field({position},|)"
        present = "" if part == "user" else f" {{ {value} -m len 1: }}"
        yield from (f"http-request set-header {name} %[{value}] if admitted{present}" for name in names)
    yield from _new_cookie(f"{_KNOWN} {{ var(txn.left) -m int lt {sign_in.COOKIE_LIFETIME - RENEW_AFTER} }}")


def _admitted(entries: Iterable[str]) -> Iterator[str]:
    yield f"http-request set-var(txn.groups) var(txn.visitor),field(4,|) if {_KNOWN}"
    for entry in entries:
        if entry == EVERYONE:
            yield "acl admitted var(txn.user) -m found"
        elif entry.startswith(GROUP_PREFIX):
            group = re.escape(_escaped(entry.removeprefix(GROUP_PREFIX)))
            yield f"acl admitted var(txn.groups) -m reg {quoted(f'(^|,){group}(,|$)')}"
        else:
            yield f"acl admitted var(txn.user) -i -m str {quoted(entry)}"


def _admits(entries: Iterable[str], visitor: Visitor) -> bool:
    """Return the verdict of `_admitted`, for a stream that is already open."""
    return any(
        entry.removeprefix(GROUP_PREFIX) in visitor.groups
        if entry.startswith(GROUP_PREFIX)
        else entry.lower() in (EVERYONE, visitor.name.lower())
        for entry in entries
    )


def _refusals(closed: str) -> Iterator[str]:
    """Yield the answers to visitors who are not admitted. `closed` is the condition for a path that is not open."""
    refused = f"!admitted{closed}"
    unavailable = (
        "Sign-in is not available. Ask an administrator to give the web UI a domain, then reload this page. "
        "An operator can also get in with <code>pyswarm port-forward</code>."
    )
    yield f"{_page(503, unavailable)} if {refused} !{{ var(proc.ui_host) -m found }}"
    denial = (
        f"You are signed in as %[var(txn.user)], who may not open this page. <a href={_UI}>Switch user</a>."
    )
    yield f"{_page(403, denial)} if {refused} {_KNOWN}"
    yield "acl browser req.fhdr(accept) -m sub text/html"
    yield "acl script req.hdr(sec-fetch-mode) cors no-cors same-origin websocket"
    foreign = "A page of another site sent this request, so it was refused. <a href=/>Open the app</a>."
    yield f"{_page(401, foreign)} if {refused} foreign"
    text = f'content-type text/plain lf-string "Sign in with a browser first: {_START}\\n"'
    yield f"http-request return status 401 {text} {_NO_STORE} if {refused} !browser"
    resend = (
        "Your form was not sent. <a href=%s target=_blank>Sign in</a> in a new tab, then reload this page."
    )
    entrance = "https://%[var(txn.host)]%[path,regsub([^A-Za-z0-9/._~-].*,)]"
    yield f"{_page(401, resend % entrance)} if {refused} !METH_GET"
    # A script cannot follow a redirect to the web UI, but a service worker shows its response as the page.
    link = f'<a href="{_START}?path=%[pathq,bytes(0,{sign_in.MAX_RETURN_PATH}),url_enc]">Sign in</a> to open this page.'
    yield f"{_page(401, link)} if {refused} script"
    yield from _start_sign_in("pathq", refused)


def _start_sign_in(return_path: str, condition: str) -> Iterator[str]:
    yield f"{_read_cookie(STATE_COOKIE, 'txn.state')} if {condition}"
    yield f"{_NEW_STATE} if {condition} !{{ var(txn.state) -m reg ^[0-9A-F]{{64}}$ }}"
    query = (
        "host=%[var(txn.host),url_enc]&state=%[var(txn.state),sha2(256),hex]"
        f"&path=%[{return_path},bytes(0,{sign_in.MAX_RETURN_PATH}),ub64enc]"
    )
    yield f"http-request return status 302 hdr Location {_UI}?{query} {_SET_STATE} {_NO_STORE} if {condition}"


def _page(status: int, text: str) -> str:
    page = (
        '<!doctype html><html lang=en><meta name=viewport content="width=device-width"><title>Sign in</title>'
        '<main style="font:18px/1.5 system-ui;max-width:30em;margin:20vh auto;padding:1em;overflow-wrap:anywhere">'
        f"<h1>Private app</h1><p>{text}"
    )
    return f"http-request return status {status} content-type text/html lf-string {quoted(page)} {_NO_STORE}"
