"""The alarms for data that a service has left behind, which `why` tells about a volume even if it is healthy."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from manager.notifications.alarms.alarm import Alarm
from manager.state import View
from pyswarm.diagnosis import domains, explanations, volume_groups
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.objects import (
    Notice,
)
from pyswarm.risks import left_data
from pyswarm.stack_names import read_stack_label, stack_of
from pyswarm.volume_owners import display_name


def data_alarms(view: View, cluster: Snapshot) -> Iterator[Alarm]:
    yield from _empty_starts(cluster)
    yield from _failovers(view, cluster)
    yield from _held_back_failovers(cluster)
    yield from _left_data(cluster)


def _empty_starts(cluster: Snapshot) -> Iterator[Alarm]:
    for volume in cluster.volumes:
        if volume.other_data and volume.other_data.went_back_to:
            continue  # the failover's own message says so
        if notices := left_data.notices(volume, cluster.known.nodes):
            labels = volume.spec.labels
            title = (
                f"Volume {display_name(volume)} started on {cluster.host(volume.node_id)} without its data"
            )
            if volume.owner and not volume.other_data:
                title = f"Replica {volume.owner.service}.{volume.owner.replica} started with an empty volume"
            notice = Notice(
                topic="service",
                level="warning",
                stack=read_stack_label(labels),
                title=title,
                body="\n".join(reason.text for reason in notices),
            )
            yield Alarm(f"volume/{volume.id}/left/{volume.node_id}", notice)


def _failovers(view: View, cluster: Snapshot) -> Iterator[Alarm]:
    for volume in cluster.volumes:
        if volume.started_from and volume.failed_over_from:
            if volume.id != volume_groups.with_same_failover(volume, cluster.volumes)[0].id:
                continue  # that member's message covers this one
            newest = view.revisions(stack_of(volume))[-1:]
            body = explanations.lost_writes(volume, replace(cluster, revisions=newest))
            if left_data.notices(volume, cluster.known.nodes):
                # The commands change once the previous node is back, so a stored message does not quote them.
                body += f" The newer data is kept: `pyswarm why {volume.spec.name}` shows how to choose."
            notice = Notice(
                topic="service",
                level="warning",
                stack=stack_of(volume),
                title=f"Volume {display_name(volume)} failed over to its copy from {domains.utc(volume.started_from)}",
                body=body,
                final=True,
            )
            # The key must stay the same while members are added, or get their newer data back one by one.
            oldest = min(
                volume_groups.members(volume, cluster.volumes), key=lambda m: (m.meta.created_at, m.id)
            )
            yield Alarm(f"volume/{oldest.id}/failover/{volume.node_id}", notice)


def _held_back_failovers(cluster: Snapshot) -> Iterator[Alarm]:
    for volume in cluster.volumes:
        if choice := explanations.held_back_failover(volume, cluster):
            group = volume_groups.members(volume, cluster.volumes)
            named = next(member for member in group if explanations.held_back_failover(member, cluster))
            if named.id == volume.id:
                title = f"The failover of volume {display_name(volume)} needs a decision"
                notice = Notice(topic="service", stack=stack_of(volume), title=title, body=choice)
                yield Alarm(f"volume/{volume.id}/held-back", notice, subject_id=volume.id)


def _left_data(cluster: Snapshot) -> Iterator[Alarm]:
    for volume in cluster.volumes:
        for use in volume.uses:
            if use.left is not None:
                title = f"The data of {use.service} at {use.path} was left in volume {display_name(volume)}"
                notice = Notice(
                    topic="service", level="warning", stack=use.stack, title=title, body=use.left.text
                )
                yield Alarm(f"volume/{volume.id}/left/{use.service}{use.path}", notice)
