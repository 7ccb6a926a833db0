"""Migrations of the problems that have been reported to notification channels."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.state import View
from manager.migrations.old_state import OldState
from manager.notifications.alarms.alarm import incident_id
from manager.store import Delete
from pyswarm.objects import GitSource, Incident

_CAUSES = ("unplaced", "held", "unreachable")


def merge_outages(old: OldState) -> Iterator[Incident | Delete]:
    """Up to 0.7.0, each cause of a service's outage was an incident of its own."""
    for service in old.view.services():
        key = f"service/{service.id}"
        causes = (old.view.get(Incident, incident_id(f"{key}/{cause}")) for cause in _CAUSES)
        if former := list(filter(None, causes)):
            id, first = incident_id(key), former[0]
            outage = old.view.get(Incident, id) or replace(
                first, id=id, meta=replace(first.meta, version=0), notice=replace(first.notice, incident=id)
            )
            channels = (channel for incident in (outage, *former) for channel in incident.channels)
            yield replace(outage, channels=tuple(dict.fromkeys(channels)))
            yield from map(Delete, former)


def record_subjects(old: OldState) -> Iterator[Incident]:
    """Up to 0.7.0, an incident did not name the object that is unwell."""
    for key, subject_id in _list_subjects(old.view):
        if (incident := old.view.get(Incident, incident_id(key))) and not incident.subject_id:
            yield replace(incident, subject_id=subject_id)


def _list_subjects(view: View) -> Iterator[tuple[str, str]]:
    """Yield the keys of the alarms that have a subject, each with that subject's id."""
    for service in view.services():
        yield from ((f"service/{service.id}{aspect}", service.id) for aspect in ("", "/missed", "/overlap"))
        yield f"image/{service.id}", service.id
    for volume in view.volumes():
        for kind in ("backup", "verification", "copy", "other"):
            yield f"volume/{volume.id}/{kind}", volume.id
    yield from ((f"node/{node.id}", node.id) for node in view.nodes())
    yield from ((f"git/{source.id}", source.id) for source in view.all(GitSource))
