"""The request to reboot nodes, one at a time."""

from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class RebootNodesRequest(Message):
    """Adds nodes to the series of reboots that is under way, or begins one. A series reboots each node once."""

    node_ids: tuple[str, ...] = ()
    cancel: bool = False
    """Call off the reboots of these nodes instead, unless their machines have been told to reboot."""
    accepted_risks: tuple[str, ...] | None = None
