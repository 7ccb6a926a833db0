"""Assigns each route to an HAProxy backend, and each task to one of that backend's servers. Does no I/O.

Backends and servers cannot safely be added to a running HAProxy, so each configuration has spare ones. A change that
fits into them needs no reload."""

import hashlib
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from node_agent.proxy import balancer, gate, maintenance, rules, spellings, ui_link
from node_agent.proxy.passthrough import Passthrough
from node_agent.proxy.rules import Options
from pyswarm.errors import Invalid
from pyswarm.objects import (
    MaintenancePage,
    ProxyCertificate,
    ProxyChallenge,
    ProxyService,
    ProxyTarget,
    Reason,
)
from pyswarm.rules.domains.syntax import basic_auth_users, route_id
from pyswarm.specs import ProxySettings, Route
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

SPARE_BACKENDS = 16
MIN_SERVERS = 4
RETRY_MAP = "retry.map"
"""Maps the SHA-1 of a route's id to its backend. HAProxy passes on at most 128 bytes, too few for the id itself."""
DEFAULT_OPTIONS = rules.options(Route(host=""), {})
_TOKEN = re.compile(r"[A-Za-z0-9_.-]+")

Endpoint = tuple[str, int]
"""An IP address and a port."""


@dataclass(frozen=True, slots=True)
class Server:
    """A task as a backend server. `endpoint` is the address and port that the proxy connects to."""

    task_id: str
    endpoint: Endpoint
    weight: int
    outdated: bool = False


@dataclass(frozen=True, slots=True)
class Site:
    """One route of a service, with its HAProxy options and its tasks."""

    service_id: str
    route: Route
    options: Options
    servers: tuple[Server, ...]
    maintenance: MaintenancePage | None = None

    @property
    def key(self) -> str:
        """Return the site's key in `routes.map`. The final `/` keeps `/api` from matching `/apix`."""
        return f"{self.route.address}/".removesuffix("*/")


@dataclass(frozen=True)
class Backend:
    name: str
    options: Options
    slots: tuple[Server | None, ...]
    """The servers `s1`, `s2` and so on; None if unused."""
    site: Site | None = None
    """None for a spare backend."""
    next_slot: int = 0
    """The index at which the search for a free server slot starts. Slots are used round robin, so that late
    responses from a slot's previous task are rarely counted for its next task.
    """

    @property
    def retry_name(self) -> str:
        """The name of a second HAProxy backend with the same servers, which makes all attempts after the first."""
        return f"{self.name}_retry"

    @property
    def connector_name(self) -> str:
        """The name of a third HAProxy backend, which opens the other two's connections. Only h2c routes have it."""
        return f"{self.name}_connector"

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all its HAProxy backends, in the order in which a request passes them."""
        return self.name, self.retry_name, *([self.connector_name] if self.options.h2c else [])

    @cached_property
    def weights(self) -> Mapping[str, int]:
        """The weights of the servers that get new requests, by name."""
        servers = enumerate(self.slots)
        return {server_name(slot): server.weight for slot, server in servers if server and server.weight}

    @cached_property
    def arcs(self) -> Mapping[str, str]:
        # A sticky visitor stays with one version anyway, and the other's answer would pin her to that one.
        if self.site is None or self.site.route.sticky:
            return balancer.arcs(self.weights, outdated=())
        outdated = {server_name(slot) for slot, server in enumerate(self.slots) if server and server.outdated}
        return balancer.arcs(self.weights, outdated)


@dataclass(frozen=True, slots=True)
class Certificate:
    id: str
    pem: str
    listing: str
    """What follows the file's name in the list of certificates: its options and host names."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The whole state of a running HAProxy."""

    backends: tuple[Backend, ...] = ()
    certificates: Mapping[str, Certificate] = field(default_factory=dict[str, Certificate])
    """By file name."""
    challenges: Mapping[str, str] = field(default_factory=dict[str, str])
    settings: ProxySettings = field(default_factory=ProxySettings)
    sessions: gate.Sessions = field(default_factory=gate.Sessions)
    passthrough: Passthrough | None = None

    @property
    def fixed_parts(self) -> object:
        """The parts, besides the backends, that only a reload can change."""
        return self.settings, self.sessions.keys, self.passthrough

    @property
    def sites_in_maintenance(self) -> list[Site]:
        return [backend.site for backend in self.backends if backend.site and backend.site.maintenance]

    @property
    def maintenance_pages(self) -> dict[str, MaintenancePage]:
        """The pages that are shown, by service id."""
        return {site.service_id: site.maintenance for site in self.sites_in_maintenance if site.maintenance}

    def maps(self) -> dict[str, Mapping[str, str]]:
        """Return the entries of HAProxy's maps, by file name, in the order in which to change them."""
        routes = {b.name: route_id(b.site.service_id, b.site.route) for b in self.backends if b.site}
        return {
            **{balancer.arcs_map(backend.name): backend.arcs for backend in self.backends},
            balancer.STEPS_MAP: {b.name: str(balancer.step(b.weights)) for b in self.backends if b.weights},
            RETRY_MAP: {
                hashlib.sha1(route.encode(), usedforsecurity=False).hexdigest(): name
                for name, route in routes.items()
            },
            "names.map": routes,
            **maintenance.maps(self.maintenance_pages),
            **spellings.guard_maps({b.site.key: b.site.route for b in self.backends if b.site}),
            spellings.ROUTES_MAP: {
                backend.site.key: backend.name for backend in self.backends if backend.site is not None
            },
            "challenges.map": self.challenges,
            gate.VISITORS_MAP: self.sessions.entries,
            rules.STICKY_MAP: dict(entry for each in self.backends for entry in _cookies(each)),
        }


def server_name(slot: int) -> str:
    return f"s{slot + 1}"


def _cookies(backend: Backend) -> Iterator[tuple[str, str]]:
    for slot, server in enumerate(backend.slots if backend.site and backend.site.route.sticky else ()):
        if server is not None:
            cookie = rules.digest(server.task_id)
            yield f"{cookie}@{backend.name}", server_name(slot)
            yield f"{server_name(slot)}@{backend.name}", cookie


# ------------------------------------------------------------------------------------ from the managers' table


def _endpoint(service: ProxyService, position: int, target: ProxyTarget) -> Endpoint:
    """Return the address and port to which the proxy sends a route's requests for one task (`target`). `position` is
    the route's index in `service.routes`."""
    return target.address, target.port_for(position, service.routes[position])


def task_endpoints(services: Iterable[ProxyService]) -> set[Endpoint]:
    """Return the addresses and ports of all tasks that the proxy must reach."""
    return {
        _endpoint(service, position, target)
        for service in services
        for target in service.targets
        for position in range(len(service.routes))
        if target.serves(position)
    }


def sites_of(
    service: ProxyService, reachable: Mapping[Endpoint, Endpoint]
) -> tuple[list[Site], list[Reason]]:
    """Build one `Site` (a proxy route with its tasks) for each of a service's routes. Returns the sites and a list of
    problems.

    A problem is reported for each invalid password file for basic authentication. A route that uses such a file refuses
    all requests. `reachable` maps each task's address and port to the address and port that the proxy connects to.
    """
    users: dict[str, Mapping[str, str]] = {}
    problems: list[Reason] = []
    for secret in service.secrets:
        try:
            users[secret.spec.name] = basic_auth_users(secret.spec.data)
        except Invalid as error:
            problems.append(reason(Code.PROXY_PASSWORDS_INVALID, secret=secret.spec.name, detail=error))
    private = any(route.sign_in for route in service.routes)
    # Without servers, requests wait. The tasks may run, but they would fail for lack of their database.
    targets = () if service.maintenance and service.maintenance.holds_requests else service.targets
    sites = [
        Site(
            service.service_id,
            route,
            ui_link.secured(
                rules.options(route, users.get(route.basic_auth, {}), private=private), service.link
            ),
            tuple(
                Server(t.task_id, reachable[_endpoint(service, position, t)], t.weight, t.outdated)
                for t in targets
                if t.serves(position)
            ),
            service.maintenance,
        )
        for position, route in enumerate(service.routes)
    ]
    return sites, problems


def certificate_file(certificate: ProxyCertificate) -> tuple[str, Certificate]:
    """Return the file name and content of a certificate for HAProxy. Empty lines are removed from the PEM text, because
    HAProxy's runtime API treats an empty line as the end of the data."""
    text = f"{certificate.chain}\n{certificate.key.decode(errors='replace')}"
    pem = "".join(f"{line.strip()}\n" for line in text.splitlines() if line.strip())
    # Over HTTP/2, a browser may send one host's requests on any connection whose certificate is valid for that host.
    options = ("[alpn http/1.1]",) if certificate.covers_ui else ()
    listing = " ".join((*options, *certificate.names))
    name = rules.digest(f"{certificate.id} {listing}")
    return f"certs/{name}.pem", Certificate(certificate.id, pem, listing)


def challenge_answers(challenges: Iterable[ProxyChallenge]) -> dict[str, str]:
    """Return the answers to ACME HTTP-01 challenges, by token. The tokens come from an external CA, so a challenge
    is left out unless its token and answer are valid base64url.
    """
    return {c.token: c.answer for c in challenges if _TOKEN.fullmatch(c.token) and _TOKEN.fullmatch(c.answer)}


# ------------------------------------------------------------------------------------ placing


def _by_key(sites: Iterable[Site]) -> dict[str, Site]:
    """Index the sites (proxy routes) by host name and path. Two services can claim the same host name and path after
    one of them was rolled back. The first site then wins."""
    found: dict[str, Site] = {}
    for site in sites:
        found.setdefault(site.key, site)
    return found


def new_backends(sites: Iterable[Site]) -> tuple[Backend, ...]:
    """Return the backends of a new configuration, with room for twice as many tasks and for more routes."""
    wanted: list[Site | None] = [*_by_key(sites).values(), *[None] * SPARE_BACKENDS]
    backends: list[Backend] = []
    for number, site in enumerate(wanted, 1):
        size = max(MIN_SERVERS, 2 * len(site.servers) if site else 0)
        backends.append(
            _assign_site(
                Backend(f"b{number}", site.options if site else DEFAULT_OPTIONS, (None,) * size), site
            )
        )
    return tuple(backends)


def refitted(backends: Sequence[Backend], sites: Iterable[Site]) -> tuple[Backend, ...] | None:
    """Assign the sites (routes with their tasks) to the backends that the running HAProxy already has. Returns None
    if they do not fit, so that HAProxy must be reloaded.
    """
    waiting = _by_key(sites)
    placed: list[Backend] = []
    spare = [position for position, backend in enumerate(backends) if backend.site is None]
    for backend in backends:
        site = waiting.get(backend.site.key) if backend.site is not None else None
        stays = site is not None and _fits(backend, site)
        placed.append(_assign_site(backend, waiting.pop(site.key) if site is not None and stays else None))
    for site in waiting.values():
        position = next((each for each in spare if _fits(placed[each], site)), None)
        if position is None:
            return None
        spare.remove(position)
        placed[position] = _assign_site(placed[position], site)
    return tuple(placed)


def _fits(backend: Backend, site: Site) -> bool:
    if backend.site is site:
        return True
    # A new server takes a slot that is free now: the old ones keep serving until it is ready.
    needed = {*map(_identity, site.servers), *map(_identity, filter(None, backend.slots))}
    return backend.options == site.options and len(needed) <= len(backend.slots)


def _identity(server: Server) -> tuple[str, Endpoint]:
    return server.task_id, server.endpoint


def _assign_site(backend: Backend, site: Site | None) -> Backend:
    """Return the HAProxy backend with the route and tasks of `site` assigned to it. If `site` is None, the backend is
    cleared. A task that is already in the backend stays in the same server slot."""
    if backend.site == site:
        return backend
    new = {_identity(server): server for server in (site.servers if site is not None else ())}
    slots = [new.pop(_identity(server), None) if server is not None else None for server in backend.slots]
    next_slot = backend.next_slot
    for server, slot in zip(new.values(), _free_slots(backend), strict=False):
        slots[slot], next_slot = server, slot + 1
    return replace(backend, slots=tuple(slots), site=site, next_slot=next_slot)


def _free_slots(backend: Backend) -> Collection[int]:
    size = len(backend.slots)
    candidates = ((backend.next_slot + step) % size for step in range(size))
    return [slot for slot in candidates if backend.slots[slot] is None]
