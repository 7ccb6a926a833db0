"""Expands the routers in a file's labels into candidates for domains."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from compose.importing.traefik.entry_points import EntryPoint
from compose.importing.traefik.middlewares import Effect, apply_middlewares, local_name, number
from compose.importing.traefik.rules import EXACT_PATH, parse_rule
from compose.importing.traefik.settings import (
    VARIABLE,
    Settings,
    Unconvertible,
    canonical,
    has_variable,
    is_on,
    sections,
    split,
)
from pyswarm.rules.domains.syntax import route_problems, split_address
from pyswarm.specs import Route

_ROUTER_KEYS = re.compile(
    r"rule|rulesyntax|entrypoints|middlewares|service|priority|observability\..*|tls(\.(certresolver|options|domains.*))?"
)
_PUBLIC = "a public one has a name like websecure, and a fixed port on all addresses"
_PLATFORM_MIDDLEWARES = {"redirect-to-https@file": {"redirectscheme.scheme": "https"}}
"""Dokploy defines this one for every project."""


@dataclass(slots=True, kw_only=True)
class Candidate(Effect):
    """One alternative of a router's rule, on one entry point."""

    router: str
    owner: str
    """The Compose service whose labels define the router."""
    service: str
    """The Compose service that gets the requests."""
    rule: str
    priority: str
    public: bool
    internal: bool = False
    """Whether it leads to Traefik's own dashboard or metrics."""

    @property
    def labels_path(self) -> str:
        return f"services.{self.owner}.labels"

    @property
    def address(self) -> tuple[str, str]:
        return self.match.host_key, self.match.path.rstrip("/")

    @property
    def needs_wildcard(self) -> bool:
        """Return whether it restricts paths that only begin like its last segment, as `/admin` does `/admin.php`."""
        whole_segments = self.match.path.endswith("/") or self.match.condition == EXACT_PATH
        return bool(self.restrictions) and not whole_segments


class Routers:
    """The dynamic configuration in the labels of the services that Traefik reads."""

    def __init__(self, labels: Mapping[str, Settings], entry_points: Mapping[str, EntryPoint]) -> None:
        self._labels, self._entry_points = labels, entry_points
        self._middlewares: dict[str, Settings] = dict(_PLATFORM_MIDDLEWARES)
        self._backends: dict[str, dict[str, Settings]] = {}
        for service, settings in labels.items():
            for name, middleware in sections(settings, "traefik.http.middlewares.").items():
                self._middlewares[name] = (
                    middleware if self._middlewares.get(name, middleware) == middleware else {}
                )
            for name, backend in sections(settings, "traefik.http.services.").items():
                self._backends.setdefault(name, {})[service] = backend

    def candidates(self) -> Iterator[Candidate]:
        for service, labels in self._labels.items():
            for name, router in sections(labels, "traefik.http.routers.").items():
                for entry in self._entries(router):
                    yield from self._expand(service, name, router, entry)

    def _entries(self, router: Settings) -> list[EntryPoint]:
        """Return a router's entry points, without those on which no browser can reach it."""
        known = self._entry_points
        named = [
            known.get(canonical(name), EntryPoint(name)) for name in split(router.get("entrypoints", ""))
        ]
        entries = named or [entry for entry in known.values() if entry.default] or list(known.values())
        usable = [
            entry for entry in entries if entry.port == ("443" if entry.tls or is_on(router, "tls") else "80")
        ]
        return usable or entries

    def _expand(self, service: str, name: str, router: Settings, entry: EntryPoint) -> Iterator[Candidate]:
        rule, tls = router.get("rule", ""), entry.tls or entry.port == "443" or is_on(router, "tls")
        for match in parse_rule(rule):
            candidate = Candidate(
                match,
                tls,
                entry.upgrades and not tls,
                router=name,
                owner=service,
                service=service,
                rule=rule,
                priority=router.get("priority", "0"),
                public=bool(entry.port),
            )
            apply_middlewares(
                candidate, (*entry.middlewares, *split(router.get("middlewares", ""))), self._middlewares
            )
            unknown = [key for key in router if not _ROUTER_KEYS.fullmatch(key)]
            if router.get("tls.options", entry.tls_options) not in ("", "default"):
                unknown.append("tls.options")
            candidate.restrictions.update(unknown)
            if any(key.startswith("tls.domains") for key in router):
                candidate.dropped.append("tls.domains (each domain gets its own certificate)")
            try:
                self._connect(candidate, local_name(router.get("service", "")))
                if unknown:
                    raise Unconvertible(f"sets {unknown[0]}, which may restrict access")
                if not entry.port:
                    raise Unconvertible(f"uses the entry point {entry.name}, which may be private: {_PUBLIC}")
                _validate(candidate)
            except Unconvertible as error:
                candidate.problem = candidate.problem or f"it {error}"
            yield candidate

    def _connect(self, candidate: Candidate, name: str) -> None:
        """Set the service and port behind the Traefik service `name`. Raises Unconvertible."""
        if candidate.upgrades or "redirect" in candidate.options:
            return
        if name.endswith("@internal") and name != "noop@internal":
            candidate.internal = True
            raise Unconvertible("leads to Traefik itself")
        own = list(sections(self._labels[candidate.service], "traefik.http.services.").values()) or [{}]
        backends = (
            list(self._backends.get(name, {}).items())
            if name
            else [(candidate.service, backend) for backend in own]
        )
        if len(backends) != 1:
            # A router without a service is a way to block a path.
            candidate.restrictions.add(f"service {name}")
            raise Unconvertible("does not lead to exactly one service of this file")
        [(candidate.service, backend)] = backends
        for key, value in backend.items():
            if key == "loadbalancer.server.port":
                candidate.options = {"port": number(value), **candidate.options}
            elif key == "loadbalancer.server.scheme":
                candidate.options["protocol"] = value
            elif key.startswith("loadbalancer.sticky"):
                candidate.options["sticky"] = is_on(backend, "loadbalancer.sticky.cookie")
            elif key == "loadbalancer.server.url" or not key.startswith("loadbalancer."):
                candidate.restrictions.add(f"service {name}")
                raise Unconvertible(f"leads to a service with {key}, which has no equivalent")
            elif (key, value) != ("loadbalancer.passhostheader", "true"):
                candidate.dropped.append(key)


def _validate(candidate: Candidate) -> None:
    """Raise Unconvertible if no domain can express the candidate. Values with variables are left to the deploy."""
    match = candidate.match
    if match.condition not in ("", EXACT_PATH):
        raise Unconvertible(f"depends on {match.condition}, and a domain has only a host and a path prefix")
    if not match.host:
        raise Unconvertible("names no host: add Host(`NAME`) to its rule")
    if "*" in VARIABLE.sub("", match.path):
        raise Unconvertible("has a path with `*`, which is no wildcard in Traefik")
    if not re.match("[/$]", match.path):
        raise Unconvertible("has a path that does not start with /")
    host, path = split_address(VARIABLE.sub("x", match.host), VARIABLE.sub("x", match.path))
    literal = {key: value for key, value in candidate.options.items() if not has_variable(str(value))}
    for field, text in route_problems(Route(host=host, path=path, **literal)):
        raise Unconvertible(f"has an invalid {field[0]}: {text}")
