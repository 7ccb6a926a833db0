"""Messages with which a client learns whether a drained node can be switched off."""

from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmRoutesResponse(Message):
    unconfirmed: tuple[str, ...] = ()
    """The ids of the ready nodes that did not confirm in time that they use the current proxy and network tables."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeImagesRequest(Message):
    node_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldImagesResponse(Message):
    """The images of which a node has the only copy."""

    copying: tuple[str, ...] = ()
    """Those that its drain is copying to another node."""
    staying: tuple[str, ...] = ()
