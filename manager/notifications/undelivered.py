"""Keeps a channel from counting as notified by a message that reached nobody, and decides when it is tried again."""

from dataclasses import replace

from manager.core.planner import Transaction
from pyswarm.objects import Channel, Incident, Notice

MIN_RESEND_DELAY, MAX_RESEND_DELAY = 20.0, 300.0
RESEND_SHARE = 0.25
"""A channel that refuses a problem is tried again after this share of the problem's age, within those seconds."""


def record(tx: Transaction, channel: Channel, dropped: Notice) -> None:
    """Store a channel whose queue has just lost a message."""
    channel = replace(channel, dropped_at=tx.now)
    if dropped.recipients or dropped.is_good_news:  # with `recipients`, the other addresses have it
        tx.put(channel)
        return

    related = (
        notice for notice in channel.outbox if dropped.incident and notice.incident == dropped.incident
    )
    sequel = next(related, None)
    if sequel is None:
        for incident in list(tx.view.all(Incident)):
            if _was_told_by(dropped, incident, channel.id):
                missed = without_channel(incident, channel.id)
                tx.put(replace(missed, missed_by=(*missed.missed_by, channel.id)))
    elif sequel.is_good_news:
        channel = replace(channel, outbox=tuple(notice for notice in channel.outbox if notice != sequel))
    tx.put(channel)


def is_resend_due(channel: Channel, incident: Incident, now: float) -> bool:
    """Return whether to queue a problem again that the channel has missed.

    A channel that has taken no message since is tried too, because nothing else would show that it works again."""
    if channel.delivered_at > channel.dropped_at:
        return True
    delay = min(max(MIN_RESEND_DELAY, RESEND_SHARE * (now - incident.notice.at)), MAX_RESEND_DELAY)
    return now - channel.dropped_at >= delay


def without_channel(incident: Incident, name: str) -> Incident:
    return replace(
        incident,
        channels=tuple(other for other in incident.channels if other != name),
        told_by_deploy=tuple(other for other in incident.told_by_deploy if other != name),
        missed_by=tuple(other for other in incident.missed_by if other != name),
    )


def _was_told_by(notice: Notice, incident: Incident, channel_name: str) -> bool:
    if notice.incident:
        return notice.incident == incident.id
    is_failed_deploy = notice.topic == "deploy-failure" and notice.stack == incident.notice.stack
    return is_failed_deploy and channel_name in incident.told_by_deploy
