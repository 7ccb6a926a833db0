"""Generates the rules that choose a request's route, so that no spelling of a path avoids a guard. Does no I/O.

A guard is `sign_in`, `basic_auth` or `allow`. Routes match the decoded path, but Express also reads `/Admin` as
`/admin`, and Tomcat `/admin;x`. So on a host whose paths may differ in their guards, the path is also *folded*: read as
loosely as any app might. A request whose folded path is below a guard goes to that route, or gets 400."""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping

from node_agent.proxy.syntax import quoted, substitute
from pyswarm.specs import Route

ROUTES_MAP = "routes.map"
_HOSTS_MAP, _GUARDS_MAP, _FOLDED_MAP = "guarded-hosts.map", "guards.map", "folded-guards.map"
_AMBIGUOUS = "!"
"""Marks a guard above or below another. Only the app knows which of them another spelling belongs to."""
_REFUSE = (
    "http-request deny deny_status 400 content-type text/plain "
    'string "This address is ambiguous. Check its letter case, dots and slashes.\\n"'
)
_SLASH = r"(/|\x5c|%(25)*(2f|5c))"
_STEP_UP = rf"{_SLASH}(\.|%(25)*2e){{2}}[\x00-\x20]*({_SLASH}|;|%(25)*3b|$)"
_FOLD = (
    substitute("%(25)+(?=[0-9A-Fa-f]{2})", "%"),  # encoded more than once
    "url_dec,lower,concat(/)",
    substitute(r"[;?#\x00][^/\x5c]*", ""),  # a segment's parameters
    substitute(r"[\x00-\x20.]+(*SKIP)[/\x5c]", "/"),  # its final dots and spaces, in linear time
    substitute(r"[/\x5c][/\x5c\x00-\x20]*", "/"),
    # Unicode has four more letters whose other case is in ASCII.
    substitute(r"\xc4[\xb0\xb1]", "i"),
    substitute(r"\xc5\xbf", "s"),
    substitute(r"\xe2\x84\xaa", "k"),
)
_TAIL = "%[89ab][0-9a-f]"
_LOOKALIKES = (
    "%e2%80%a[4-6]|%e2%84%8[0156]|%e2%88%9[56]|%e2%81%84|%cd%be"
    "|%ef%b8%(9[49]|b0)|%ef%b9%(9[24]|a[8a])|%ef%bc%(8[5ef]|9b|bc)"
)
"""The characters that some servers turn into `.`, `/`, `\\`, `;` or `%`, as Unicode normalization does."""
_PLAIN_CHARACTER = "|".join(
    (
        r"[\w.~@:+=,()$!&'*\[\]|^-]",
        "%(2[0-46-9a-d]|3[0-9ac-f]|[46][0-9a-f]|5[0-9abd-f]|7[0-9a-e])",  # printable ASCII, except ./\;%
        # Well-formed UTF-8 (RFC 3629, section 4), except the control characters U+0080 to U+009F.
        "%c2%[ab][0-9a-f]",
        f"%(c[3-9a-f]|d[0-9a-f]){_TAIL}",
        f"(%e0%[ab][0-9a-f]|%ed%[89][0-9a-f]|%e[1-9abcef]{_TAIL}){_TAIL}",
        f"(%f0%[9ab][0-9a-f]|%f4%8[0-9a-f]|%f[1-3]{_TAIL}){_TAIL}{_TAIL}",
    )
)
_PLAIN_SEGMENT = f"(?!(%20)*+([./]|$))((?!{_LOOKALIKES})({_PLAIN_CHARACTER}))++"
"""A segment that no server reads as a step up or as two. Some trim spaces, so those cannot hide a leading dot."""


def plainly_below(prefix: str) -> str:
    """Return the pattern of the paths that every server reads as `prefix` or as a path below it."""
    return f"^{re.escape(prefix)}(?i:/{_PLAIN_SEGMENT})*+/?$"


def has_guard(route: Route) -> bool:
    return bool(route.sign_in or route.basic_auth or route.limits_addresses)


def guard_maps(routes: Mapping[str, Route]) -> dict[str, Mapping[str, str]]:
    """Return the maps that find the guard of a path and of a folded path. `routes` has the keys of `ROUTES_MAP`."""
    guarded = {key: route for key, route in routes.items() if has_guard(route)}
    folded = {key: re.sub(r"\.+/", "/", key.lower()) for key in guarded}
    paths: defaultdict[str, list[str]] = defaultdict(list)
    for key, route in guarded.items():
        paths[route.host].append(folded[key].removeprefix(route.host))
    guards: dict[str, str] = {}
    for key, route in guarded.items():
        path, hosts = folded[key].removeprefix(route.host), {route.host, _wildcard_host(route)}
        nested = sum(
            path.startswith(other) or other.startswith(path) for host in hosts for other in paths[host]
        )
        guards[key] = key if nested == 1 else _AMBIGUOUS + folded[key]
    divided = (route for route in routes.values() if route.path != "/")
    return {
        _GUARDS_MAP: guards,
        _FOLDED_MAP: {folded[key]: guard for key, guard in guards.items()},
        _HOSTS_MAP: {
            route.host: "1" for route in divided if paths[route.host] or paths[_wildcard_host(route)]
        },
    }


def _wildcard_host(route: Route) -> str:
    return re.sub("^[^.]+", "*", route.host)


def routing_rules() -> Iterator[str]:
    """Yield the rules that set `txn.backend` for `txn.host` and the path, if a route matches."""
    yield "acl routed var(txn.backend) -m found"
    yield "acl folded var(txn.folded) -m found"
    yield "http-request set-var(txn.path) path"
    yield r"http-request set-var(txn.raw) path if { path_reg '[%\x5c]|/[/.]' }"
    yield "acl unusual var(txn.raw) -m found"
    yield "http-request set-var(txn.path) path,url_dec,regsub(//+,/,g) if unusual"
    yield f"{_REFUSE} if unusual !{{ path,url_dec,concat(/) -m found }}"
    yield f"{_REFUSE} if unusual {{ var(txn.path) -i -m reg '/[.](/|$)' '{_STEP_UP}' }}"
    yield from _match_host("exact", "var(txn.host)")
    yield from _match_host("wildcard", "var(txn.host),regsub(^[^.]+,*)")
    # An app that does not decode reads `/%70ublic` as a part of the guarded `/`.
    yield "acl same_route var(txn.raw_route),strcmp(txn.backend) eq 0"
    yield f"{_REFUSE} if unusual {{ var(txn.raw_guard) -m found }} !same_route"
    # Servers disagree on where such a parameter ends, and on where the path begins after such a host.
    yield r"acl unclear path -i -m reg '(;|%3b)[^/]*?(\x5c|%(25)*(2f|5c)|(/|$)(*SKIP)(*FAIL))'"
    yield r"acl unclear req.fhdr(host) -m reg '[^\w.:-]'"
    yield r"acl unclear url -i -m reg '^(?!/|[*]$|https?://[\w.:-]+(/|$))'"
    yield f"{_REFUSE} if folded unclear"
    yield "http-request del-header '(?i)^x.(original|rewrite).url$' -m reg if folded"


def _match_host(name: str, host: str) -> Iterator[str]:
    """Yield the rules that try the routes of one host, unless the request has a route already."""

    def look_up(path: str, map_name: str) -> str:
        return f"{host},concat(,txn.{path},/),map_beg({map_name})"

    fold = quoted(",".join(("path", *_FOLD)))
    is_divided = f"{{ {host},map({_HOSTS_MAP}) -m found }}"
    yield f"http-request set-var(txn.folded) var(txn.path,/),lower if !routed {is_divided}"
    # Most paths need no more than that, and the rest is slow.
    yield rf"http-request set-var(txn.folded) {fold} if folded !routed {{ path_reg '[^\w/.-]|//|[.](/|$)' }}"
    yield f"http-request set-var(txn.guard) {look_up('folded', _FOLDED_MAP)} if folded !routed"
    yield f"acl {name}_literal {look_up('path', _GUARDS_MAP)},strcmp(txn.guard) eq 0"
    respelled = f"folded !routed {{ var(txn.guard) -m found }} !{name}_literal"
    yield f"{_REFUSE} if {respelled} {{ var(txn.guard) -m beg {_AMBIGUOUS} }}"
    # A URL parser reads `//x/admin` as the path `/admin` of the host `x`.
    rest = "'var(txn.folded),regsub(^/[^/]*,)'"
    yield rf"http-request set-var(txn.rest) {rest} if unusual {{ path_reg '^/[/\x5c]' }}"
    yield f"{_REFUSE} if {{ var(txn.rest) -m found }} !routed {{ {look_up('rest', _FOLDED_MAP)} -m found }}"
    for variable, map_name in (("raw_guard", _GUARDS_MAP), ("raw_route", ROUTES_MAP)):
        unmatched = "unusual !{ var(txn.raw_route) -m found }"
        yield f"http-request set-var(txn.{variable}) {look_up('raw', map_name)} if {unmatched}"
    yield f"http-request set-var(txn.backend) var(txn.guard),map_beg({ROUTES_MAP}) if {respelled}"
    yield f"http-request set-var(txn.backend) {look_up('path', ROUTES_MAP)} if !routed"
