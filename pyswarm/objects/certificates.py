"""The TLS certificates of domains, with their orders and issuers."""

from dataclasses import field
from typing import Literal

from pyswarm.objects.meta import Meta, Reason
from pyswarm.objects.proxy import ProxyChallenge
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class CertificateSource(Message):
    """Where a domain's certificate comes from."""

    kind: Literal["acme", "cluster", "secret"] = "cluster"
    directory: str = ""
    """For `acme`, the URL of the CA's directory."""
    secrets: tuple[str, ...] = ()
    """For `secret`, the names of the secrets that hold the chain and the key."""
    managers_only: bool = False
    """Whether no worker gets the key, as for the web UI's domain. As part of the source, it makes the cluster replace a
    key that workers have had."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CertificateOrder(Message):
    """An attempt to get a certificate. It holds everything that a new leader needs to finish it."""

    started_at: float = 0.0
    url: str = ""
    """The URL of the order at the ACME CA; "" until it is placed."""
    key: bytes = b""
    """PEM of the new certificate's key, encrypted at rest."""
    challenges: tuple[ProxyChallenge, ...] = ()
    """The HTTP-01 challenges that the proxies must answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Certificate(Message):
    """The TLS certificate for one host name, which is also the object's id. It is kept until it expires, even after the
    host's routes are removed."""

    id: str
    meta: Meta = field(default_factory=Meta)
    source: CertificateSource = field(default_factory=CertificateSource)
    """The configured source, from which the next certificate will come."""
    inputs: str = ""
    """A digest of the settings and secrets that are used to obtain the certificate. Failed attempts to obtain it are
    retried with a backoff, which is reset when this digest changes."""
    issued_by: CertificateSource | None = None
    """Where `chain` came from; None until there is one."""
    chain: str = ""
    """The certificate chain in PEM, with the leaf certificate first."""
    key: bytes = b""
    """The certificate's private key in PEM, encrypted at rest."""
    issuer: str = ""
    """The name of the CA that issued the leaf certificate."""
    not_before: float = 0.0
    not_after: float = 0.0
    renew_at: float = 0.0
    """When to renew the certificate; 0 is immediately."""
    ask_at: float = 0.0
    """When to ask the CA again for its suggested renewal time (ACME Renewal Information); 0 means never."""
    order: CertificateOrder | None = None
    ordered_at: float = 0.0
    """When the last order was placed at an ACME CA."""
    failures: int = 0
    """Number of consecutive attempts that failed."""
    retry_at: float = 0.0
    """The earliest time of the next attempt."""
    reason: Reason | None = None
    """Why the last attempt failed."""
    unused: bool = False
    """Whether no domain route needs the certificate now. It is then neither served nor renewed."""
    interrupted: CertificateOrder | None = None
    """An order that is still open at the CA although its attempt failed. The next attempt continues it."""
    addresses: tuple[str, ...] = ()
    """The host's addresses in DNS when the last failed attempt began."""
    failed_at: tuple[float, ...] = ()
    """The times of the latest failures that count against the CA's hourly limit, oldest first."""
    dns_retries: int = 0
    """The number of attempts that a changed DNS answer has started since the last success."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Issuer(Message):
    """The private key used to obtain certificates from one source: the key of the cluster's own CA, or of an ACME
    account."""

    id: str
    meta: Meta = field(default_factory=Meta)
    key: bytes = b""
    """The private key in PEM, encrypted at rest."""
    root: str = ""
    """For the cluster CA, its certificate in PEM."""
