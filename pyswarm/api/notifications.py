"""Messages of the Control service about notification channels."""

from pyswarm.objects import Channel, Topic
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class AddChannelRequest(Message):
    name: str
    url: str = ""
    """An Apprise URL, or the http(s) URL of a webhook."""
    topics: tuple[Topic, ...] = ()
    stacks: tuple[str, ...] = ()
    """The stacks to send notifications about; () means all. The field `topics` filters by topic in the same way."""
    heartbeat: float | None = None
    """See `Channel.heartbeat`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChannelRequest(Message):
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ChannelsResponse(Message):
    channels: tuple[Channel, ...] = ()
    """The channels, sorted by name, without their URLs and the bodies of their waiting messages."""
