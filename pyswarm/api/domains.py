"""Messages of the Control service about domains and their certificates."""

from __future__ import annotations

from typing import Literal

from pyswarm.objects import Reason, RouteTraffic
from pyswarm.transport.message import Message, dataclass

DomainState = Literal["ready", "pending", "idle", "warning", "failed"]
"""`pending`: its certificate or a proxy is being set up. `idle`: its service has no healthy task. `warning`: it is
served, but something needs attention. `failed`: it cannot be served."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Domain(Message):
    """The status of one route."""

    host: str
    path: str = "/"
    service_id: str = ""
    service: str = ""
    stack: str = ""
    tls: Literal["acme", "cluster", "secret", "off"] = "off"
    """The configured source of its certificate."""
    state: DomainState = "pending"
    reasons: tuple[Reason, ...] = ()
    """Why it is not ready, the most important first."""
    tasks: int = 0
    """Number of healthy tasks behind it."""
    issuer: str = ""
    not_before: float = 0.0
    not_after: float = 0.0
    """When its certificate expires; 0 if it has none."""
    renew_at: float = 0.0
    """When the next attempt to get a certificate starts; 0 if none is planned."""
    attempt_failed: bool = False
    """Whether the last attempt to get a certificate failed."""
    requests: int = 0
    """Requests on all nodes since their agents started."""
    errors: int = 0
    """How many of `requests` got a 5xx status."""
    latency: float = 0.0
    """Mean seconds until the response headers of recent requests."""
    traffic: tuple[RouteTraffic, ...] = ()
    """Requests, errors and latency for each node that serves the route."""

    @property
    def address(self) -> str:
        return self.host + self.path.rstrip("/")

    @property
    def url(self) -> str:
        return f"{'http' if self.tls == 'off' else 'https'}://{self.address}"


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
