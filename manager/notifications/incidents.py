"""Records which channels know of a problem, so that each gets one message about it, and one about its end."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.notifications import outbox, problems
from manager.notifications.alarms.alarm import Alarm
from manager.planner import Transaction
from manager.state import View
from pyswarm.docker import human
from pyswarm.objects import Channel, Incident, Notice


def incident_id(key: str) -> str:
    return hashlib.sha256(key.encode()).hexdigest()[:25]


def match(view: View, alarms: Iterable[Alarm]) -> dict[str, Alarm]:
    """Return the alarms by the ids of their incidents. An alarm continues any that are stored under its former keys."""
    by_id: dict[str, Alarm] = {}
    for alarm in alarms:
        ids = [incident_id(key) for key in (alarm.key, *alarm.former_keys)]
        first, *others = [id for id in ids if view.get(Incident, id)] or ids[:1]
        by_id[first] = alarm
        by_id.update((id, replace(alarm, notice=None)) for id in others)
    return by_id


def record_subject(id: str, alarm: Alarm, tx: Transaction) -> None:
    """Complete an incident of a release up to 0.7.0."""
    if incident := tx.view.get(Incident, id):
        tx.put(replace(incident, subject_id=alarm.subject_id))


def not_notified(id: str, notice: Notice, view: View) -> list[Channel]:
    """Return the channels whose filters match an incident and that have not been notified of it yet."""
    incident = _covering_incident(view, id, notice)
    notified = incident.channels if incident else ()
    return [
        channel
        for channel in view.all(Channel)
        if channel.id not in notified and outbox.wants(channel, notice)
    ]


def report(id: str, alarm: Alarm, notice: Notice, duration: float, tx: Transaction) -> None:
    channels = not_notified(id, notice, tx.view)
    outbox.post(tx, replace(notice, incident=id), channels)
    _record(tx, id, alarm, replace(notice, at=tx.now - duration), channels)


def told_by_deploy(id: str, alarm: Alarm, view: View) -> list[Channel]:
    """Return the channels that know of a problem only from the message about a failed deploy."""
    deploy = alarm.failed_deploy
    if deploy is None or alarm.notice is None:
        return []
    failure = replace(alarm.notice, topic="deploy-failure")
    channels = not_notified(id, alarm.notice, view)
    return [
        channel
        for channel in channels
        if channel.added_at <= deploy.finished_at and outbox.wants(channel, failure)
    ]


def take_over_from_deploy(id: str, alarm: Alarm, tx: Transaction) -> None:
    """Open an incident without a message, so that the channels that know of a failed deploy hear of the recovery."""
    if alarm.notice is not None:
        _record(tx, id, alarm, replace(alarm.notice, at=tx.now), told_by_deploy(id, alarm, tx.view))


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
    if not opened.final:
        outbox.queue(
            tx, notice, (channel for channel in tx.view.all(Channel) if channel.id in incident.channels)
        )
    tx.delete(incident)


def _covering_incident(view: View, id: str, notice: Notice) -> Incident | None:
    """Return the stored incident, unless it is a mere warning about what has failed since."""
    incident = view.get(Incident, id)
    has_worsened = incident is not None and incident.notice.level == "warning" and notice.level == "failure"
    return None if has_worsened else incident


def _record(tx: Transaction, id: str, alarm: Alarm, notice: Notice, channels: Sequence[Channel]) -> None:
    incident = _covering_incident(tx.view, id, notice)
    if incident is None:
        stored = tx.view.get(Incident, id) or Incident(id=id, subject_id=alarm.subject_id)
        incident = replace(stored, notice=replace(notice, body="", incident=id), channels=())
    tx.put(replace(incident, channels=(*incident.channels, *(channel.id for channel in channels))))
