"""The DNS records that the cluster keeps for its domains, and the node addresses that go into them."""

from dataclasses import field

from pyswarm.objects.meta import Meta, Reason
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class DnsName(Message):
    """The A and AAAA records of one host name, which is also the object's id. The reconciler writes what they should
    be, and the DNS worker what the provider has."""

    id: str
    meta: Meta = field(default_factory=Meta)
    zone: str = ""
    stack: str = ""
    """The stack of a service that has, or last had, this host."""
    wanted: tuple[str, ...] = ()
    """The addresses that the name should have, sorted. Once it has some, it never becomes empty."""
    unused_since: float = 0.0
    """When the host's last route was removed; 0 while it has one."""
    removing: bool = False
    """Whether the name has been unused for so long that its records must go."""
    take_over: bool = False
    """Whether an administrator has asked to replace the name's existing records. It applies once."""
    owned: bool = False
    """Whether the provider had this cluster's ownership record for the name."""
    ours: tuple[str, ...] = ()
    """The addresses that the cluster may have written or has taken over, and so may remove."""
    published: tuple[str, ...] = ()
    """Those of them that the provider had."""
    ttl: int = 0
    """Their TTL at the provider, in seconds; 0 if unknown."""
    reason: Reason | None = None
    """What went wrong at the last visit to the provider."""
    alias_of: str = ""
    """The owned name that the user's CNAME makes this one an alias of. It then needs no records."""
    hides_wildcard: bool = False
    """Whether the user's records at or below this owned name keep a wildcard from answering for it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DnsAddress(Message):
    """An IP address at which visitors can reach a node's proxy. It is also the object's id."""

    id: str
    meta: Meta = field(default_factory=Meta)
    node_id: str = ""
    probed: bool = False
    """Whether the leader tests the address. It may be unable to reach one that a router forwards."""
    reason: Reason | None = None
    """Why the address is left out of the records; None if it belongs in them."""
    failures: int = 0
    """How often it has failed without a long pause. Each failure doubles the time that it must be stable to return."""
    failed_at: float = 0.0
    must_recover: bool = False
    """Whether it was left out because of a failure."""
    returns_at: float = 0.0
    """When it has been stable for long enough; 0 unless it is recovering."""
    leaving_until: float = 0.0
    """Until when it is left out because its node is about to leave the cluster."""
    cached_until: float = 0.0
    """Until when resolvers may still return it, after it was last removed from a name or got a shorter TTL."""
