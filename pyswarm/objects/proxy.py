"""The reverse proxy's table, which is sent to agents, and the traffic that they report."""

from dataclasses import field
from typing import Literal

from pyswarm.objects.meta import Reason
from pyswarm.objects.secrets import Secret
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import ProxySettings, Route, StrMap


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyTarget(Message):
    """A healthy task that the proxy sends requests to."""

    task_id: str
    address: str
    """The task's address on the ingress network."""
    port: int
    """The container port to send requests to, for routes that do not specify their own `port`."""
    weight: int = 100
    """The task's share of the service's requests relative to the other targets, from 0 to 256."""
    route_ports: tuple[int, ...] = ()
    """If not empty, the container ports to use for this task instead of the routes' own: one for each of the service's
    routes, in the same order. It is set for the old tasks during an update that changes a route's port, because they
    still listen on the old port."""
    closed_routes: tuple[int, ...] = ()
    """The positions of the routes whose requests this task must not get, because it is outdated and may have another
    route's server on their port."""
    outdated: bool = False
    """Whether the task runs an earlier version of its service. Managers of 0.10.0 never set it."""

    def serves(self, position: int) -> bool:
        """Return whether the task may get the requests of the route at this position among its service's routes."""
        return position not in self.closed_routes

    def port_for(self, position: int, route: Route) -> int:
        """Return the task's port for the route at this position among its service's routes."""
        return (self.route_ports[position] if self.route_ports else route.port) or self.port


@dataclass(frozen=True, slots=True, kw_only=True)
class UiLink(Message):
    """The credentials for mutual TLS between the proxies and the managers' web UI. They have a CA of their own, so
    that HAProxy holds no key that the cluster's API accepts."""

    root: str = ""
    """The CA's certificate in PEM. Its key is discarded."""
    manager: bytes = b""
    """The managers' certificate and key in PEM, encrypted at rest. It is never sent to agents."""
    proxy: bytes = b""
    """The proxies' certificate and key in PEM, encrypted until the dispatcher sends it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Visitor(Message):
    """A session, as the proxies know it."""

    session_id: str
    """See `pyswarm.rules.domains.sign_in.session_id`."""
    limit: float = 0.0
    """The Unix time at which the session ends."""
    name: str = ""
    email: str = ""
    groups: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Gate(Message):
    """The sessions whose cookies the proxies accept on routes with `sign_in`."""

    visitors: tuple[Visitor, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class MaintenancePage(Message):
    """What a service's visitors get in place of its tasks' responses."""

    html: str
    holds_requests: bool = False
    """Whether a request first waits for the maintenance to end, as it waits for a service without tasks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyService(Message):
    """The data that the reverse proxy needs in order to route requests to one service."""

    service_id: str
    name: str
    routes: tuple[Route, ...] = ()
    targets: tuple[ProxyTarget, ...] = ()
    """The service's healthy tasks, sorted by task id."""
    secrets: tuple[Secret, ...] = ()
    """The secrets that the routes name in `basic_auth`."""
    rolled_back: bool = False
    """Whether a rollback has restored the service's earlier routes. While the service did not have those routes,
    another service may have claimed the same host and path. In such a conflict, the reverse proxy prefers the other
    service."""
    standby: tuple[ProxyTarget, ...] = ()
    """The task ports of routes that are moving to this service. The proxy only probes them."""
    link: UiLink | None = None
    """Set only for the web UI, whose targets are the managers' own addresses."""
    gate: Gate | None = None
    """Set only for the web UI, and only while a route has `sign_in`."""
    passthrough: bool = False
    """Set only for the web UI: whether the node passes its TLS on to the managers. Managers get it unset."""
    maintenance: MaintenancePage | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyCertificate(Message):
    """A certificate that the proxy presents to clients that ask for one of its names."""

    id: str
    """The host, which identifies the certificate across renewals."""
    names: tuple[str, ...] = ()
    """The host names for which to present the certificate; `*.example.com` is a wildcard, and `!HOST` excludes one."""
    chain: str = ""
    """The certificate chain in PEM, with the leaf certificate first."""
    key: bytes = b""
    """The private key in PEM. It stays encrypted, as in the store, until the dispatcher sends it to a node."""
    managers_only: bool = False
    """Whether the dispatcher keeps it from workers."""
    covers_ui: bool = False
    """Whether it belongs to another host, but is valid for the web UI's domain too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyChallenge(Message):
    """An ACME HTTP-01 challenge: the proxy responds to `/.well-known/acme-challenge/TOKEN` with `answer`."""

    token: str
    answer: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyTable(Message):
    """The configuration of a node's reverse proxy: routes, TLS certificates and ACME challenges. A message holds either
    the complete configuration or only the changes."""

    complete: bool = False
    """Whether this replaces the node's whole table."""
    services: tuple[ProxyService, ...] = ()
    certificates: tuple[ProxyCertificate, ...] = ()
    challenges: tuple[ProxyChallenge, ...] = ()
    removed_services: tuple[str, ...] = ()
    removed_certificates: tuple[str, ...] = ()
    removed_challenges: tuple[str, ...] = ()
    settings: ProxySettings | None = None
    """None if they are unchanged, or were never set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteTraffic(Message):
    """The requests that one node's proxy has answered for one route since its agent started."""

    service_id: str
    host: str
    path: str = "/"
    requests: int = 0
    client_errors: int = 0
    """Responses with a 4xx status."""
    errors: int = 0
    """Responses with a 5xx status, whether from a task or from the proxy, except during maintenance."""
    latency: float = 0.0
    """Mean seconds until a task's response headers, over the last 1,024 requests at most."""
    node: str = ""
    """The node's host name. Set by the managers, in responses to clients."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskTraffic(Message):
    """The requests that one node's proxy has sent to one task since its agent started."""

    task_id: str
    requests: int = 0
    errors: int = 0
    """Responses with a 5xx status, and attempts that got no response, even if another task then answered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RecentTraffic(Message):
    """The last requests for one route that one node's proxy has sent to one task. See `node_agent.proxy.recent`."""

    task_id: str
    address: str
    """The route's `Route.address`."""
    requests: int = 0
    """All of them, with those that still wait for a response."""
    answered: int = 0
    """Responses with a status below 500."""
    errors: int = 0
    """As in `TaskTraffic`."""
    failing_pages: int = 0
    """How many different pages of the route got a 5xx status, from any task. It is counted only while many fail."""
    lost_pages: int = 0
    """How many of the URLs that fail have worked before. It is counted likewise."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbeResult(Message):
    """Whether one node's proxy can connect to one port of a task."""

    service_id: str
    task_id: str
    port: int
    outcome: Literal["reached", "refused", "timeout"] = "reached"


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxyReport(Message):
    """The state of one node's proxy. Each report replaces the previous one."""

    challenges: tuple[str, ...] = ()
    """The tokens of the ACME challenges that the proxy answers."""
    problems: tuple[Reason, ...] = ()
    routes: tuple[RouteTraffic, ...] = ()
    tasks: tuple[TaskTraffic, ...] = ()
    node_id: str = ""
    """The id of the reporting node, set by the manager that receives the report."""
    certificates: tuple[str, ...] = ()
    """The ids of the certificates that the proxy presents."""
    probing: bool = False
    """Whether the proxy probes its tasks, as it does once it has routes."""
    probes: tuple[ProbeResult, ...] = ()
    recent: tuple[RecentTraffic, ...] = ()
    maintenance: StrMap = field(default_factory=dict[str, str])
    """The digest of each maintenance page that the proxy shows, by service id."""
