"""Messages of the Control service about domains and their certificates."""

from typing import Literal

from pyswarm.objects import Reason, RouteTraffic
from pyswarm.plumbing.message import Message, dataclass

DomainState = Literal["ready", "pending", "idle", "warning", "failed"]
"""The state of a domain. `ready`: it is served. `pending`: its certificate or a proxy is being set up. `idle`: its
service has no healthy task. `warning`: it is served, but something needs attention. `failed`: it cannot be served."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Domain(Message):
    """The status of one domain route: a host name and path at which the reverse proxy serves a service."""

    host: str
    path: str = "/"
    service_id: str = ""
    service: str = ""
    stack: str = ""
    tls: Literal["acme", "cluster", "secret", "off"] = "off"
    """The configured source of the domain's TLS certificate."""
    state: DomainState = "pending"
    reasons: tuple[Reason, ...] = ()
    """Why the domain is not ready, the most important reason first."""
    tasks: int = 0
    """The number of healthy tasks that serve the domain."""
    issuer: str = ""
    not_before: float = 0.0
    not_after: float = 0.0
    """When the domain's certificate expires; 0 if it has no certificate."""
    renew_at: float = 0.0
    """When the next attempt to get a certificate starts; 0 if none is planned."""
    attempt_failed: bool = False
    """Whether the last attempt to get a certificate failed."""
    requests: int = 0
    """The number of requests to the domain, summed over all nodes, since each node's agent started."""
    errors: int = 0
    """How many of `requests` got a 5xx status."""
    latency: float = 0.0
    """The mean time in seconds until the response headers arrived, over recent requests."""
    traffic: tuple[RouteTraffic, ...] = ()
    """Requests, errors and latency for each node that serves the route."""
    probing: bool = False
    """Whether a proxy has yet to report whether it reaches a new task."""
    chosen_port: int = 0
    """The container port that gets the requests of a route without `port`; otherwise 0."""
    dns_zone: str = ""
    """The DNS provider's zone in which the cluster keeps the host's records; "" if they are the user's."""
    dns_addresses: tuple[str, ...] = ()
    """The addresses that the cluster has published for the host."""
    sign_in: tuple[str, ...] = ()
    is_redirect: bool = False
    """Its target is left out, because it may hold a variable's value."""

    @property
    def address(self) -> str:
        return self.host + self.path.rstrip("/")

    @property
    def url(self) -> str:
        return f"{'http' if self.tls == 'off' else 'https'}://{self.address.removesuffix('*')}"


@dataclass(frozen=True, slots=True, kw_only=True)
class DomainsResponse(Message):
    domains: tuple[Domain, ...] = ()
    """The routes, sorted by host and path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DomainCAResponse(Message):
    root: str = ""
    """The cluster CA's certificate in PEM."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RenewCertificateRequest(Message):
    host: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MaintenanceRequest(Message):
    stack: str
    action: Literal["check", "on", "off"] = "check"
    message: str | None = None
    """None keeps the message of a maintenance that is on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MaintenanceResponse(Message):
    is_on: bool = False
    """Whether a user has turned the stack's maintenance on."""
    is_shown: bool = False
    """Whether a site is to show the page, for that reason or because pyswarm has stopped it."""
    confirmed: tuple[str, ...] = ()
    """The host names of the nodes whose proxies report this state."""
    pending: tuple[str, ...] = ()
    absent: tuple[str, ...] = ()
    """The nodes that are not ready."""
