"""Notification channels, and the notices and incidents that are reported to them."""

from dataclasses import field
from typing import Literal

from pyswarm.objects.meta import Meta
from pyswarm.plumbing.message import Message, dataclass

Topic = Literal["deploy", "deploy-failure", "service", "node", "disk", "backup", "certificate"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Notice(Message):
    """One message to a notification channel."""

    id: str = ""
    at: float = 0.0
    topic: Topic = "deploy"
    stack: str = ""
    level: Literal["failure", "warning", "success", "info"] = "failure"
    title: str = ""
    body: str = ""
    final: bool = False
    """Whether it reports something that has happened, so that no message about its end follows."""
    recipients: tuple[str, ...] = ()
    """The mail addresses that still await the message, if others no longer do; () means all."""
    incident: str = ""
    """The id of the incident whose beginning or end it reports, if any."""

    @property
    def is_good_news(self) -> bool:
        return self.level in ("success", "info")


@dataclass(frozen=True, slots=True, kw_only=True)
class Channel(Message):
    """A destination of notifications. Its id is its name. See `manager.notifications`."""

    id: str
    meta: Meta = field(default_factory=Meta)
    added_at: float = 0.0
    url: bytes = b""
    """The destination's URL, encrypted. Empty in every API response."""
    service: str = ""
    """The kind of destination, as Apprise names it."""
    topics: tuple[Topic, ...] = ()
    stacks: tuple[str, ...] = ()
    """The stacks to send notifications about; () means all. The field `topics` filters by topic in the same way."""
    outbox: tuple[Notice, ...] = ()
    """The undelivered messages, oldest first."""
    delivered_at: float = 0.0
    error: str = ""
    """Why the last delivery attempt failed. In API responses, it includes `refusal`."""
    dropped: int = 0
    """The number of messages that were dropped without being delivered."""
    heartbeat: float = 0.0
    """If set, the channel gets no messages. Instead, its URL is requested at this interval, in seconds."""
    attempted_at: float = 0.0
    """When the last heartbeat began."""
    refusal: str = ""
    """Why a message was given up for some or all recipients. It stays until a message reaches them all."""
    dropped_at: float = 0.0
    """When a message was last dropped."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident(Message):
    """A problem that has been reported and is not resolved yet."""

    id: str
    meta: Meta = field(default_factory=Meta)
    notice: Notice = field(default_factory=Notice)
    """The notification about the problem, without its body. Its `at` field is the time at which the problem began."""
    channels: tuple[str, ...] = ()
    """The notification channels that have received the message about the problem, or still have it in their queue."""
    subject_id: str = ""
    """The id of the service, node, volume or channel that has the problem, if it is about one."""
    told_by_deploy: tuple[str, ...] = ()
    """Those of `channels` whose message is that of a failed deploy."""
    missed_by: tuple[str, ...] = ()
    """The channels whose message was dropped. They get it again while the problem lasts."""
