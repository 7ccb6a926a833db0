"""Messages about the paths between nodes."""

from dataclasses import field

from pyswarm.objects import EncryptionState, PathReport, Reason
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import EncryptionMode


@dataclass(frozen=True, slots=True, kw_only=True)
class PathsRequest(Message):
    node_id: str = ""
    """Selects the paths from and to one node; "" selects all."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PathsResponse(Message):
    reports: tuple[PathReport, ...] = ()
    """The paths of each node that is not Down. A pair that is not listed uses plain VXLAN, without a known fault."""
    mode: EncryptionMode = "off"
    """The cluster's setting."""
    encryption: EncryptionState = field(default_factory=EncryptionState)
    switching: bool = False
    """Whether some node does not follow `mode` yet."""
    waiting_for: tuple[Reason, ...] = ()
    """What holds up the current step of a switch."""
