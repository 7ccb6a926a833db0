"""Messages about the DNS provider and the records that the cluster keeps there."""

from dataclasses import field

from pyswarm.objects import DnsAddress, DnsName, Reason
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import DnsSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class SetUpDnsRequest(Message):
    settings: DnsSettings = field(default_factory=DnsSettings)
    """An empty `provider` disconnects it, and leaves all records as they are."""
    secret_data: bytes = b""
    """The provider's options, for a secret that the request creates instead of `settings.secret`."""
    allow_untested: bool = False
    """Whether the user accepts the risk of address records at an untested provider."""
    resume: bool = False
    """Whether to write again after records were lost."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DnsResponse(Message):
    settings: DnsSettings | None = None
    """None if no provider is connected."""
    addresses: tuple[DnsAddress, ...] = ()
    names: tuple[DnsName, ...] = ()
    now: float = 0.0
    """The leader's time."""
    stopped: Reason | None = None
    """Why the cluster does not write to the provider."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TakeOverDnsNameRequest(Message):
    host: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Withdrawal(Message):
    """How far a node's addresses have left DNS."""

    pending: bool = False
    """Whether the provider has yet to remove one."""
    seconds: float = 0.0
    """For how long resolvers may still return one."""
    error: str = ""
    """Why the provider has not removed one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedRecords(Message):
    """The DNS records that a deploy would give a host, or remove."""

    host: str
    addresses: tuple[str, ...] = ()
    action: str = "create"
    """`create`, `remove`, or `keep` for a host that the cluster has already."""
    problem: str = ""
    """Why the host will not get them, if that is known without asking the provider."""
