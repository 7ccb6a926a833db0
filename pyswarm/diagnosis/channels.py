"""Says what is wrong with a notification channel, and what to do about it."""

from pyswarm.next_steps import advised
from pyswarm.objects import Channel


def describe_failure(channel: Channel) -> str:
    """Return a sentence about a channel that has an error."""
    state = "Delivery failed" if channel.refusal else "Cannot deliver at present"
    return f"{state}: {channel.error.rstrip('.')}."


def remedy_for(channel: Channel) -> str:
    return advised(
        t"Correct the cause, then run `pyswarm notification test {channel.id}`. "
        t"To change the URL, run `pyswarm notification rm {channel.id}` and add the channel again."
    )
