"""Decides what an attempt to send changes in a channel, and which messages may overtake another. Does no I/O."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from manager.notifications.outcome import Outcome
from pyswarm.objects import Channel, Notice

EXPIRY = 24 * 3600.0
"""Seconds after which a message that keeps failing is dropped."""
MAX_ERROR = 500


def after_attempt(channel: Channel, notice: Notice, outcome: Outcome, now: float) -> Channel:
    """Return the channel after an attempt to send one of its waiting messages."""
    if outcome.error and now - notice.at > EXPIRY:
        outcome = given_up(outcome)
    if outcome.is_stuck:
        outbox = channel.outbox
    elif outcome.waiting:
        remainder = replace(notice, recipients=tuple(outcome.waiting))
        outbox = tuple(remainder if queued.id == notice.id else queued for queued in channel.outbox)
    else:
        outbox = tuple(queued for queued in channel.outbox if queued.id != notice.id)

    # A success with some recipients says nothing about the failures of the others.
    tried_everybody = not (notice.recipients or outcome.waiting or outcome.error)
    earlier_refusal = "" if tried_everybody else channel.refusal
    earlier_error = channel.error if any(queued.recipients for queued in outbox) else ""
    is_dropped = len(outbox) < len(channel.outbox) and not outcome.accepted
    return replace(
        channel,
        outbox=outbox,
        error=outcome.error[:MAX_ERROR] or earlier_error,
        refusal=outcome.refusal[:MAX_ERROR] or earlier_refusal,
        delivered_at=now if outcome.accepted else channel.delivered_at,
        dropped=channel.dropped + 1 if is_dropped else channel.dropped,
    )


def after_test(channel: Channel, outcome: Outcome, now: float) -> Channel:
    """Return the channel after a test message, which shows whether a refusal still holds."""
    if outcome.accepted:
        channel = replace(channel, delivered_at=now)
    if outcome.error and not outcome.refusal:
        return channel
    return replace(
        channel, refusal=outcome.refusal[:MAX_ERROR], error=channel.error if channel.outbox else ""
    )


def with_all_failures(channel: Channel) -> Channel:
    """Return the channel as users see it, with its refusal included in its error."""
    return replace(channel, error=join_failures(channel.refusal, channel.error))


def given_up(outcome: Outcome) -> Outcome:
    """Return the outcome with its error made final."""
    return Outcome(accepted=outcome.accepted, refusal=join_failures(outcome.refusal, outcome.error))


def join_failures(refusal: str, error: str) -> str:
    return f"{refusal}; {error}" if refusal and error and refusal != error else refusal or error


def overtakers(stuck: Notice, later: Sequence[Notice]) -> Iterator[Notice]:
    """Yield the later messages that may be sent before a stuck one."""
    passed = [stuck]
    for notice in later:
        if not notice.recipients and not any(_must_follow(notice, earlier) for earlier in passed):
            yield notice
        passed.append(notice)


def _must_follow(notice: Notice, earlier: Notice) -> bool:
    """Return whether the messages would leave a false impression in the opposite order."""
    same_incident = bool(notice.incident) and notice.incident == earlier.incident
    # A failed deploy's message belongs to no incident, but also reports the outage that the deploy caused.
    ends_failed_deploy = (
        notice.is_good_news and earlier.topic == "deploy-failure" and notice.stack == earlier.stack
    )
    return same_incident or ends_failed_deploy
