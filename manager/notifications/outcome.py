"""The outcome of one attempt to send a notification, which the sending process reports to the manager."""

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    accepted: bool = False
    """Whether at least one recipient got the message."""
    error: str = ""
    """The failures that a retry may overcome."""
    refusal: str = ""
    """The failures that are final."""
    waiting: Sequence[str] = ()
    """The mail addresses that have yet to get the message."""
    throttled: bool = False
    """Whether the error is a rate limit, which says nothing about this message."""

    @property
    def is_stuck(self) -> bool:
        """Return whether nobody got the message, so that the same attempt can be repeated."""
        return bool(self.error) and not self.accepted
