"""The alarms of notification channels, which go to the other channels."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.state import View
from manager.notifications import attempts
from manager.notifications.alarms.alarm import MINOR_GRACE, Alarm, incident_id, notice_of
from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.objects import Channel

RETRY_GRACE = 30.0
"""The `extra_grace` of a failure that the next retries may overcome."""


def channel_key(channel: Channel) -> str:
    """Return the key of a channel's alarm. It is also its subject's id, because a stack may have the same name."""
    return f"channel/{channel.id}"


def channel_alarms(view: View, cluster: Snapshot) -> Iterator[Alarm]:
    channels = {channel.id: attempts.with_all_failures(channel) for channel in view.all(Channel)}
    channel_incidents = {incident_id(channel_key(channel)) for channel in channels.values()}
    for answer in explanations.failing_channels(replace(cluster, channels=list(channels.values()))):
        channel = channels[answer.about]
        if channel.refusal:
            grace = 0.0
        elif channel.outbox and all(notice.incident in channel_incidents for notice in channel.outbox):
            grace = MINOR_GRACE  # or two channels that delay each message would report each other for ever
        else:
            grace = RETRY_GRACE
        notice = notice_of("node", f"Notification channel {channel.id} is failing", answer)
        yield Alarm(channel_key(channel), notice, subject_id=channel_key(channel), extra_grace=grace)
