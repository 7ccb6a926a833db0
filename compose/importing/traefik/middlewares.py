"""Translates Traefik's middlewares into the options of a domain. An unknown middleware counts as a restriction."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from compose.importing.document import Data
from compose.importing.traefik.rules import Match
from compose.importing.traefik.settings import (
    Settings,
    Unconvertible,
    canonical,
    has_variable,
    is_true,
    sections,
    split,
)

MAX_MIDDLEWARES = 32
_HEADER_SWITCHES = {
    "framedeny": ("X-Frame-Options", "DENY"),
    "contenttypenosniff": ("X-Content-Type-Options", "nosniff"),
    "browserxssfilter": ("X-Xss-Protection", "1; mode=block"),
}
_HEADER_VALUES = {
    "customframeoptionsvalue": "X-Frame-Options",
    "custombrowserxssvalue": "X-Xss-Protection",
    "contentsecuritypolicy": "Content-Security-Policy",
    "contentsecuritypolicyreportonly": "Content-Security-Policy-Report-Only",
    "referrerpolicy": "Referrer-Policy",
    "permissionspolicy": "Permissions-Policy",
    "featurepolicy": "Feature-Policy",
}
_HSTS_FLAGS = {"stsincludesubdomains": "; includeSubDomains", "stspreload": "; preload"}


@dataclass(slots=True)
class Effect:
    """The combined effect of a router's middlewares on the requests of one match."""

    match: Match
    tls: bool
    upgrades: bool = False
    """Whether the requests are redirected to HTTPS."""
    options: Data = field(default_factory=dict[str, object])
    users: str = ""
    """The lines of the `basic_auth` secret. Empty if they are in a file."""
    restrictions: set[str] = field(default_factory=set[str])
    """An identity for each middleware that can keep a request from the service."""
    problem: str = ""
    """The reason why no domain may be published."""
    dropped: list[str] = field(default_factory=list[str])
    """The harmless settings that are left out."""

    def set_once(self, option: str, value: object) -> None:
        if self.options.setdefault(option, value) != value:
            raise Unconvertible(f"would be a second `{option}`")


def local_name(reference: str) -> str:
    """Return the name under which labels define a middleware or service."""
    return canonical(reference).removesuffix("@docker").removesuffix("@swarm")


def apply_middlewares(effect: Effect, names: Sequence[str], defined: Mapping[str, Settings]) -> None:
    """Add the named middlewares to `effect`, up to the first that answers every request."""
    pending = list(names)
    for count in range(MAX_MIDDLEWARES + 1):
        if not pending or effect.upgrades or "redirect" in effect.options:
            return
        written = pending.pop(0)
        name = local_name(written)
        kinds = sections(defined.get(name, {}))
        try:
            if count == MAX_MIDDLEWARES:
                raise Unconvertible("is in a chain that is too long")
            if len(kinds) != 1:
                raise Unconvertible("has no single definition in this file's labels, and may restrict access")
            [(kind, settings)] = kinds.items()
            if kind == "chain":
                pending[:0] = _items(settings, "middlewares")
            elif kind in ("retry", "circuitbreaker", "errors", "contenttype"):
                effect.dropped.append(f"middleware {name} ({kind})")
            elif kind in _CONVERTERS:
                _CONVERTERS[kind](effect, name, settings)
            else:
                raise Unconvertible(f"({kind}) has no equivalent")
        except Unconvertible as error:
            effect.restrictions.add(name)
            effect.problem = effect.problem or f"middleware {written} {error}"


def _items(settings: Settings, name: str) -> list[str]:
    return [item for key in settings if key.partition("[")[0] == name for item in split(settings[key])]


def _accept_only(settings: Settings, *known: str) -> None:
    if unknown := sorted(settings.keys() - known):
        raise Unconvertible(f"sets {unknown[0]}, which has no equivalent")


def _basic_auth(effect: Effect, name: str, settings: Settings) -> None:
    _accept_only(settings, "users", "usersfile", "realm", "removeheader")
    effect.set_once("basic_auth", re.sub(r"[^a-z0-9_-]", "", name) + "-users")
    effect.users = "" if "usersfile" in settings else "\n".join(_items(settings, "users"))
    effect.restrictions.add(f"users {effect.users or name}")
    if is_true(settings.get("removeheader")):
        effect.options.setdefault("request_headers", {})["Authorization"] = ""


def _allow(effect: Effect, name: str, settings: Settings) -> None:
    _accept_only(settings, "sourcerange", "rejectstatuscode")
    if not (ranges := _items(settings, "sourcerange")):
        raise Unconvertible("allows no address")
    effect.set_once("allow", ranges)
    effect.restrictions.add(f"allow {sorted(ranges)}")


def _strip_prefix(effect: Effect, name: str, settings: Settings) -> None:
    for prefix in _items(settings, "prefixes"):
        if prefix.rstrip("/") == effect.match.path.rstrip("/") and "strip_prefix" not in effect.options:
            effect.options["strip_prefix"] = True
            return
        if effect.match.may_share_path(Match(path=prefix)) or "strip_prefix" in effect.options:
            raise Unconvertible(f"strips {prefix}, and a domain can strip only its own path")


def _redirect_scheme(effect: Effect, name: str, settings: Settings) -> None:
    if settings.get("scheme") != "https":
        raise Unconvertible("does not redirect to HTTPS")
    effect.upgrades = not effect.tls


def _redirect_regex(effect: Effect, name: str, settings: Settings) -> None:
    """Convert the usual redirects between hosts. The file's expression is never run: it could take any time."""
    pattern = settings.get("regex", "").replace("\\", "").removeprefix("^").rstrip("$")
    unchanged = re.sub(r"\([^()]*\)", "$", pattern).replace("https?:", "https:")
    adds_slash = re.sub(r"\$\$(\d|\{\d\})", "$", settings.get("replacement", "")) == f"{unchanged}/"
    if adds_slash or "/.well-known" in pattern:
        kind = "that adds a final /" if adds_slash else "under /.well-known"
        effect.dropped.append(f"middleware {name} (a redirect {kind})")
        return
    source = re.fullmatch(r"(http|https|https\?)://(\(\?:www\.\)\?)?([^/()|*+\[]*/?)\(\.[*+]\)", pattern)
    target = re.fullmatch(r"(https?://.*)\$\$(?:1|\{1\})", settings.get("replacement", ""))
    if not source or not target or "$$" in target[1] or "basic_auth" in effect.options:
        raise Unconvertible("is not a plain redirect to another host")
    if source[1] == ("http" if effect.tls else "https"):
        return
    address = f"{effect.match.host}/".removeprefix("www." if source[2] else "")
    rest = "" if canonical(address) == canonical(source[3]) else address.removeprefix(source[3])
    if source[3] and rest == address:
        return
    url = (target[1] + rest).rstrip("/")
    if canonical(url) == canonical(f"https://{effect.match.host}"):
        effect.upgrades = not effect.tls
    else:
        effect.options["redirect"] = url
        effect.restrictions.add(name)


def _headers(effect: Effect, name: str, settings: Settings) -> None:
    groups = sections(settings)
    if "allowedhosts" in groups:
        raise Unconvertible("sets allowedhosts, which has no equivalent")
    request = {key.title(): value for key, value in groups.pop("customrequestheaders", {}).items()}
    response = {key.title(): value for key, value in groups.pop("customresponseheaders", {}).items()}
    response.update(header for key, header in _HEADER_SWITCHES.items() if is_true(settings.get(key)))
    response.update((header, settings[key]) for key, header in _HEADER_VALUES.items() if key in settings)
    if (seconds := settings.get("stsseconds", "0")) != "0":
        flags = "".join(flag for key, flag in _HSTS_FLAGS.items() if is_true(settings.get(key)))
        response["Strict-Transport-Security"] = f"max-age={seconds}{flags}"
    for header in ("Connection", "Upgrade"):  # the proxy sets them for WebSockets
        request.pop(header, None)
    if request:
        effect.options["request_headers"] = effect.options.get("request_headers", {}) | request
    if response:  # a response passes the middlewares in reverse
        effect.options["response_headers"] = response | effect.options.get("response_headers", {})
    effect.upgrades = is_true(settings.get("sslredirect")) and not effect.tls
    known = (*_HEADER_SWITCHES, *_HEADER_VALUES, *_HSTS_FLAGS, "stsseconds", "forcestsheader", "sslredirect")
    effect.dropped += [f"{key} of middleware {name}" for key in groups if key not in known]


def _compress(effect: Effect, name: str, settings: Settings) -> None:
    effect.options["compress"] = True
    effect.dropped += [f"{key} of middleware {name}" for key in settings if key]


def _rate_limit(effect: Effect, name: str, settings: Settings) -> None:
    _accept_only(settings, "average", "period", "burst")
    if (average := settings.get("average", "0")) != "0":
        period = settings.get("period", "1")
        effect.set_once("rate_limit", f"{average}/{period}{'s' if period.isdecimal() else ''}")
    if "burst" in settings:
        effect.dropped.append(f"burst of middleware {name}")


def _buffering(effect: Effect, name: str, settings: Settings) -> None:
    if (size := settings.get("maxrequestbodybytes", "0")) != "0":
        effect.set_once("max_body_size", number(size))
    effect.dropped += [f"{key} of middleware {name}" for key in settings if key != "maxrequestbodybytes"]


def number(text: str) -> int | str:
    """Return a setting as a number, or unchanged if it has a variable. Raises Unconvertible."""
    if has_variable(text):
        return text
    if not re.fullmatch(r"-?[0-9]{1,19}", text):
        raise Unconvertible(f'has "{text[:40]}" in place of a number')
    return int(text)


_CONVERTERS: Mapping[str, Callable[[Effect, str, Settings], None]] = {
    "basicauth": _basic_auth,
    "ipallowlist": _allow,
    "ipwhitelist": _allow,
    "stripprefix": _strip_prefix,
    "redirectscheme": _redirect_scheme,
    "redirectregex": _redirect_regex,
    "headers": _headers,
    "compress": _compress,
    "ratelimit": _rate_limit,
    "buffering": _buffering,
}
