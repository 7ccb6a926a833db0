"""Records which channels know of a problem, so that each gets one message about it, and one about its end."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.notifications import outbox, problems, undelivered
from manager.notifications.alarms.alarm import Alarm, incident_id
from manager.notifications.alarms.channels import channel_key
from pyswarm.docker import human
from pyswarm.objects import Channel, Incident, Notice


def match(view: View, alarms: Iterable[Alarm]) -> dict[str, Alarm]:
    """Return the alarms by the ids of their incidents. An alarm continues any that are stored under its former keys."""
    by_id: dict[str, Alarm] = {}
    for alarm in alarms:
        ids = [incident_id(key) for key in (alarm.key, *alarm.former_keys)]
        first, *others = [id for id in ids if view.get(Incident, id)] or ids[:1]
        by_id[first] = alarm
        by_id.update((id, replace(alarm, notice=None)) for id in others)
    return by_id


def not_notified(id: str, notice: Notice, now: float, view: View) -> list[Channel]:
    """Return the channels whose filters match an incident, and whose queue should get its message now."""
    incident = _covering_incident(view, id, notice)
    return [
        channel
        for channel in view.all(Channel)
        if outbox.wants(channel, notice)
        and id != incident_id(channel_key(channel))
        and (incident is None or _is_due(channel, incident, now))
    ]


def _is_due(channel: Channel, incident: Incident, now: float) -> bool:
    if channel.id in incident.channels:
        return False
    if channel.id not in incident.missed_by:
        return True
    # In a full queue, the message would push out another.
    return len(channel.outbox) < outbox.MAX_WAITING and undelivered.is_resend_due(channel, incident, now)


def report(
    id: str, alarm: Alarm, notice: Notice, duration: float, stacks: tuple[str, ...], tx: Transaction
) -> None:
    """Tell the channels that have this filter of `stacks`, for whose readers the notice is worded."""
    channels = [channel for channel in not_notified(id, notice, tx.now, tx.view) if channel.stacks == stacks]
    outbox.post(tx, replace(notice, incident=id), channels)
    tx.put(_with_channels(tx.view, id, alarm, replace(notice, at=tx.now - duration), channels))


def told_by_deploy(id: str, alarm: Alarm, now: float, view: View) -> list[Channel]:
    """Return the channels that know of a problem only from the message about a failed deploy."""
    deploy = alarm.failed_deploy
    if deploy is None or alarm.notice is None:
        return []
    failure = replace(alarm.notice, topic="deploy-failure")
    channels = not_notified(id, alarm.notice, now, view)
    return [
        channel
        for channel in channels
        if channel.added_at <= deploy.finished_at
        and outbox.wants(channel, failure)
        # A message that was dropped since then may have been the deploy's.
        and not (channel.dropped_at and channel.dropped_at >= deploy.finished_at)
    ]


def take_over_from_deploy(id: str, alarm: Alarm, tx: Transaction) -> None:
    """Open an incident without a message, so that the channels that know of a failed deploy hear of the recovery."""
    if alarm.notice is not None:
        channels = told_by_deploy(id, alarm, tx.now, tx.view)
        incident = _with_channels(tx.view, id, alarm, replace(alarm.notice, at=tx.now), channels)
        names = (channel.id for channel in channels)
        tx.put(replace(incident, told_by_deploy=(*incident.told_by_deploy, *names)))


def forget_channel(name: str, tx: Transaction) -> None:
    """Take a removed channel out of the incidents, and delete those that concern no other channel."""
    for incident in list(tx.view.all(Incident)):
        rest = undelivered.without_channel(incident, name)
        if not rest.channels and not rest.missed_by:
            tx.delete(incident)
        elif rest != incident:
            tx.put(rest)


def close(id: str, gone_for: float, tx: Transaction) -> None:
    if (incident := tx.view.get(Incident, id)) is None:
        return
    opened = incident.notice
    duration = human.duration(max(0.0, tx.now - gone_for - opened.at)).lower()
    if incident.subject_id and problems.is_retired(tx.view, incident.subject_id):
        body = f"It was removed or stopped after {duration}."
        notice = replace(opened, level="info", title=f"Closed: {opened.title}", body=body)
    else:
        body = f"The problem ended after {duration}."
        notice = replace(opened, level="success", title=f"Resolved: {opened.title}", body=body)
    tx.delete(incident)
    if not opened.final:
        outbox.queue(
            tx, notice, (channel for channel in tx.view.all(Channel) if channel.id in incident.channels)
        )


def _covering_incident(view: View, id: str, notice: Notice) -> Incident | None:
    """Return the stored incident, unless it is a mere warning about what has failed since."""
    incident = view.get(Incident, id)
    has_worsened = incident is not None and incident.notice.level == "warning" and notice.level == "failure"
    return None if has_worsened else incident


def _with_channels(
    view: View, id: str, alarm: Alarm, notice: Notice, channels: Sequence[Channel]
) -> Incident:
    """Return the incident, which is opened or renewed if necessary, with these channels as notified."""
    incident = _covering_incident(view, id, notice)
    if incident is None:
        stored = view.get(Incident, id) or Incident(id=id, subject_id=alarm.subject_id)
        incident = replace(
            stored, notice=replace(notice, body="", incident=id), channels=(), told_by_deploy=(), missed_by=()
        )
    names = [channel.id for channel in channels]
    missed_by = tuple(name for name in incident.missed_by if name not in names)
    return replace(incident, channels=(*incident.channels, *names), missed_by=missed_by)
