"""What visitors, `status` and the channel must get during a failure."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

MINUTE = 60
"""Seconds within which `status` and the channel must name a failure's cause."""
REQUESTS_FAIL = r"\d+% of the requests for \S+ fail"


class Effect(StrEnum):
    """What a failure does to visitors until its repair."""

    SERVED = "served"
    DISTURBED = "disturbed"
    """Any number of requests may fail."""
    NO_WRITES = "no writes"
    DOWN = "down"


@dataclass(frozen=True)
class Delay:
    """A longer time for the channel, which the manual states with its reason."""

    page: str
    words: str
    seconds: float
    starts_at_repair: bool = False


@dataclass(frozen=True)
class Promise:
    """The texts are regular expressions. Without any, nothing may be reported."""

    effect: Effect
    status: Sequence[str] = ()
    """All of these must be in one reading of `status`."""
    channel: Sequence[str] = ()
    """Each of these must be in some mail."""
    never: Sequence[str] = ()
    """Wrong causes, which neither may name."""
    delay: Delay | None = None

    @property
    def is_silence(self) -> bool:
        return not self.status and not self.channel

    @property
    def channel_seconds(self) -> float:
        return self.delay.seconds if self.delay else MINUTE

    @property
    def is_told_after_repair(self) -> bool:
        return self.delay is not None and self.delay.starts_at_repair


def named(effect: Effect, *causes: str, log: str | None = None, never: Sequence[str] = ()) -> Promise:
    """Return the promise that both views name the causes. Only a mail has the app's log lines."""
    return Promise(effect, status=causes, channel=(*causes, log) if log else causes, never=never)
