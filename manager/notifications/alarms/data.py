"""The alarms for data that a service has left behind, which `why` tells about a volume even if it is healthy."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.state import View
from manager.notifications.alarms.alarm import Alarm
from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.identity.stack_names import read_stack_label, stack_of
from pyswarm.objects import Notice, Volume
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.volumes import group_messages, left_data
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.codes import Code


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
            if volume.id != group_messages.with_same_failover(volume, cluster.volumes)[0].id:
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
                title=f"Volume {display_name(volume)} failed over to its copy from {utc(volume.started_from)}",
                body=body,
                final=True,
            )
            key, *former_keys = (
                f"volume/{id}/failover/{volume.node_id}" for id in _group_since_failover(volume, cluster)
            )
            yield Alarm(key, notice, former_keys=tuple(former_keys))


def _group_since_failover(volume: Volume, cluster: Snapshot) -> list[str]:
    """Return the ids of the volume and of those in whose name its failover may have been reported. Since then, members
    may have joined the group, left it, or got their newer data back."""
    same_time = (
        other
        for other in cluster.volumes
        if (other.started_from, stack_of(other)) == (volume.started_from, stack_of(volume))
    )
    group = (volume, *group_messages.members(volume, cluster.volumes), *same_time)
    return list(dict.fromkeys(member.id for member in group))


def _held_back_failovers(cluster: Snapshot) -> Iterator[Alarm]:
    for volume in cluster.volumes:
        if choice := explanations.held_back_failover(volume, cluster):
            group = group_messages.members(volume, cluster.volumes)
            named = next(member for member in group if explanations.held_back_failover(member, cluster))
            if named.id == volume.id:
                title = f"The failover of volume {display_name(volume)} needs a decision"
                notice = Notice(topic="service", stack=stack_of(volume), title=title, body=choice)
                yield Alarm(f"volume/{volume.id}/held-back", notice, subject_id=volume.id)


def _left_data(cluster: Snapshot) -> Iterator[Alarm]:
    for volume in cluster.volumes:
        for use in volume.uses:
            if use.left is not None and use.left.code == Code.DATA_LEFT_IN_VOLUME:
                title = f"The data of {use.service} at {use.path} was left in volume {display_name(volume)}"
                notice = Notice(
                    topic="service", level="warning", stack=use.stack, title=title, body=use.left.text
                )
                yield Alarm(f"volume/{volume.id}/left/{use.service}{use.path}", notice)
