"""Collects the alarms for all that is unwell, from the verdicts that `status` and `why` show. Does no I/O."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.domains.certificates import status as certificate_status
from manager.notifications.alarms.alarm import MINOR_GRACE, Alarm, is_reported
from manager.notifications.alarms.backups import cluster_backup_alarms, volume_alarms
from manager.notifications.alarms.channels import channel_alarms, channel_key
from manager.notifications.alarms.data import data_alarms
from manager.notifications.alarms.deploying import context_alarms, update_alarms
from manager.notifications.alarms.domains import dns_alarms, domain_alarms
from manager.notifications.alarms.nodes import node_alarms
from manager.notifications.alarms.services import is_switched_off, service_alarms
from pyswarm.api import DnsResponse, StateBackup
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Channel,
    DnsAddress,
    DnsName,
    GitSource,
    Node,
    PathReport,
    ProxyReport,
    Service,
    Volume,
)
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_state import with_settings


def find(
    view: View,
    reports: Mapping[str, ProxyReport],
    now: float,
    paths: Sequence[PathReport] = (),
    state_backup: StateBackup | None = None,
) -> dict[str, Alarm]:
    """Return the alarms by their keys. `reports` has the latest report of each node's proxy."""
    cluster = _take_snapshot(view, reports, now, paths)
    outages = (*service_alarms(view, cluster), *volume_alarms(cluster), *domain_alarms(view, cluster))
    alarms = (
        *node_alarms(view, cluster),
        *_excuse_maintenance(view, outages),
        *cluster_backup_alarms(view, state_backup, now),
        *data_alarms(view, cluster),
        *dns_alarms(view),
        *update_alarms(view),
        *context_alarms(view, now),
        *channel_alarms(view, cluster),
    )
    reported = (alarm for alarm in alarms if not alarm.notice or is_reported(view, alarm.notice.stack))
    return {key: _most_urgent(group) for key, group in group_by(reported, lambda alarm: alarm.key).items()}


def is_retired(view: View, subject_id: str) -> bool:
    """Return whether an alarm's subject was removed or stopped, which ends its problem without solving it."""
    if service := view.get(Service, subject_id):
        return is_switched_off(service)
    if source := view.get(GitSource, subject_id):
        return bool(source.paused) or not source.settings.follow
    if subject_id in map(channel_key, view.all(Channel)):
        return False
    return view.get(Node, subject_id) is None and view.get(Volume, subject_id) is None


def _take_snapshot(
    view: View, reports: Mapping[str, ProxyReport], now: float, paths: Sequence[PathReport]
) -> Snapshot:
    """Return a snapshot without tasks. The view's indexes find those of one service or node faster."""
    # Restore points raise no alarms, but the times of those that a failover offers show which belong to one notice.
    offered = {volume.other_data.kept_in for volume in view.volumes() if volume.other_data}
    volumes = (volume for volume in view.volumes() if not is_kept(volume) or volume.spec.name in offered)
    return Snapshot(
        known=Known(
            {node.id: node for node in view.nodes()}, {service.id: service for service in view.services()}
        ),
        tasks=(),
        now=now,
        volumes=[with_settings(volume, view.cluster) for volume in volumes],
        domains=certificate_status.domains(view, reports, now, lambda service: True),
        paths=PathMap.of_nodes((node for node in view.nodes() if not node.is_expected_back), paths),
        dns=DnsResponse(addresses=tuple(view.all(DnsAddress)), names=tuple(view.all(DnsName)), now=now),
    )


def _most_urgent(alarms: Sequence[Alarm]) -> Alarm:
    with_notice = (alarm for alarm in alarms if alarm.notice)
    return min(with_notice, key=lambda alarm: alarm.extra_grace, default=alarms[0])


def _excuse_maintenance(view: View, outages: Sequence[Alarm]) -> Iterator[Alarm]:
    """Hold back the notices about whole stacks, because an app often fails while its database pauses."""
    rebooting = set(_stacks_on_rebooting_nodes(view))
    moving = {stack_of(volume) for volume in view.volumes() if volume.move} - {""}
    for alarm in outages:
        if alarm.notice and alarm.notice.stack in rebooting:
            yield replace(alarm, notice=None)
        elif (
            alarm.notice
            and alarm.notice.topic == "service"
            and view.stack(alarm.notice.stack).copy_setting.is_closed
        ):
            yield replace(alarm, notice=None)  # any of its failures may come from a refused connection
        elif alarm.notice and alarm.notice.stack in moving:  # unlike a reboot, a move has no time limit
            yield replace(alarm, extra_grace=MINOR_GRACE)
        else:
            yield alarm


def _stacks_on_rebooting_nodes(view: View) -> Iterator[str]:
    for node in view.nodes():
        if node.reboot and node.is_expected_back:
            services = filter(None, (view.get(Service, service_id) for service_id in node.reboot.awaited))
            yield from map(stack_of, services)
            for volume in view.volumes():
                if node.id in (volume.node_id, *(copy.node_id for copy in volume.copies)):
                    yield stack_of(volume)
