"""Decides when to refresh the replicas of volumes, and when to back volumes up."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.state import View
from manager.data.volumes.groups import consistency_group, groups
from manager.data.volumes.users import eligible_targets, users
from manager.mounts import replica_volumes, shared_volumes
from manager.mounts.backup_series import UNTIL_CHOSEN, withholds_state
from manager.mounts.volume_affinity import awaits_disk_check
from manager.mounts.volume_generations import copy_on
from pyswarm.objects import (
    Node,
    Reason,
    TaskState,
    Volume,
    VolumeBackups,
    VolumeCopy,
)
from pyswarm.objects.volumes import writes_to
from pyswarm.rules.tasks.states import holds_resources
from pyswarm.rules.volumes.backup_rules import backup_settings, log_retention
from pyswarm.rules.volumes.generations import generation_of, has_data, outdated_replicas
from pyswarm.rules.volumes.volume_groups import (
    failover_obstacle,
)
from pyswarm.specs import COPY_EVERY, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import backup_failure, copy_failure, reason, same, with_copy_failure

RETRY_COPY = 60.0
"""The longest wait, in seconds, before a failed volume replication is retried."""
STARTUP_POLL = 3.0
"""Seconds between checks of whether a service that uses the volume has started."""
BASE_COPY_EVERY = 86_400.0
"""Seconds between the backups of a database whose log is saved, if it has no schedule."""
RETRY_BACKUP = 900.0
"""Maximum seconds before a failed backup is retried."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DueReplication:
    """A pending replication: the volumes of one consistency group whose replicas on one node must be created or
    refreshed."""

    volumes: Sequence[Volume]
    node_id: str

    @property
    def last(self) -> float:
        """Return the snapshot time of the oldest of these volumes' replicas, or 0 if a replica is missing."""
        return min(snapshot_time(volume, self.node_id) for volume in self.volumes)


@dataclass(slots=True)
class ReplicationPlan:
    """The result of checking all replicated volumes: the replications that are due, and when to check again."""

    copies: list[DueReplication] = field(default_factory=list[DueReplication])
    misreported: list[Volume] = field(default_factory=list[Volume])
    """Corrected records for the volumes whose stored replication problem is out of date (see `replica_shortfall`)."""
    next_check: float = math.inf

    def check_at(self, when: float) -> None:
        self.next_check = min(self.next_check, when)


def _is_busy(view: View, group: Sequence[Volume]) -> bool:
    return any(volume.move or volume.scrub or awaits_disk_check(view, volume) for volume in group)


def snapshot_time(volume: Volume, node_id: str) -> float:
    copy = copy_on(volume, node_id)
    return copy.at if copy is not None else 0.0


def specs_with_volume(view: View, name: str) -> Iterable[ServiceSpec]:
    services, volume = list(view.services_with_volume(name)), view.by_name(Volume, name)
    if volume is not None and (owner := replica_volumes.owner(view, volume)):
        services += [owner[0], *shared_volumes.sharers(view, volume)]
    return [service.spec for service in services if not service.pending_delete]


def due(view: View, now: float) -> ReplicationPlan:
    """Return a plan that lists the volume replications that are due now.

    The plan also has an updated record for each volume whose stored replication error is out of date. Volumes that are
    replicated together (a consistency group) all use the shortest of their `every` intervals.
    """
    result = ReplicationPlan()
    for group in groups(view, lambda volume: volume.spec.copies > 1):
        if _is_busy(view, group):
            continue
        if any(view.is_expected_back(copy.node_id) for volume in group for copy in volume.copies):
            # A reboot is no reason to build the replica anew on another node.
            result.check_at(now + STARTUP_POLL)
            continue
        nodes = _replica_nodes(view, group)
        for volume in group:
            if not same(failure := _failure(view, volume, nodes), copy_failure(volume)):
                result.misreported.append(with_copy_failure(volume, failure, now))
        if nodes is None or not view.is_ready(group[0].node_id):
            continue
        if any(is_starting(view, volume) for volume in group):
            result.check_at(now + STARTUP_POLL)
            continue
        if len(nodes) < max(volume.spec.copies for volume in group) - 1:  # any task that ends may make room
            result.check_at(now + min(map(retry_delay, group)))
        for rank, node_id in enumerate(nodes, 1):
            volumes = [volume for volume in group if volume.spec.copies > rank]
            if (when := _next_copy(volumes, node_id)) <= now:
                result.copies.append(DueReplication(volumes=volumes, node_id=node_id))
            else:
                result.check_at(when)
    return result


def _next_copy(volumes: Sequence[Volume], node_id: str) -> float:
    """Return the Unix time at which the replicas of these volumes on the node must next be refreshed. Returns 0
    (immediately) if a replica is missing or of an earlier generation, or if they come from different snapshots."""
    snapshot_times = {snapshot_time(volume, node_id) for volume in volumes}
    if len(snapshot_times) > 1 or not all(_has_current_generation(volume, node_id) for volume in volumes):
        return 0.0
    return snapshot_times.pop() + min(volume.spec.every or COPY_EVERY for volume in volumes)


def _has_current_generation(volume: Volume, node_id: str) -> bool:
    copy = copy_on(volume, node_id)
    return copy is not None and (copy.generation or volume.id) == generation_of(volume).id


def is_untried(volume: Volume) -> bool:
    """Return whether the volume has got a new generation since its last backup attempt."""
    return (volume.backups.tried_generation or volume.id) != generation_of(volume).id


def is_starting(view: View, volume: Volume) -> bool:
    """Return whether the tasks that use the volume are all still starting. They may be in the middle of creating their
    initial files, and a service could not resume from a copy of such half-written data."""
    states = [task.status.state for task in users(view, volume.spec.name, volume.node_id)]
    return bool(states) and TaskState.RUNNING not in states


def retry_delay(volume: Volume) -> float:
    """Return the seconds before a failed replication is retried. The delay is short, because the existing replica falls
    further behind in the meantime."""
    return min(RETRY_COPY, volume.spec.every or COPY_EVERY)


def backups_due(view: View, now: float) -> tuple[Sequence[Sequence[Volume]], float]:
    """Return the consistency groups (volumes that are backed up together) to back up now, and the Unix time at which
    the next group is due, or infinity if none will be. A group is due when any of its volumes is."""
    found: list[Sequence[Volume]] = []
    soonest = math.inf
    for group in groups_to_back_up(view):
        # Retries for a directory that fails alone would displace the other members' backups.
        causes = [v for v in group if not (v.node_path and backup_failure(v.backups) and not _is_asked(v))]
        when = min(_backup_time(view, volume, now) for volume in causes or group)
        if when <= now:
            found.append(group)
        else:
            soonest = min(soonest, when)
    return found, soonest


def groups_to_back_up(view: View) -> Iterable[Sequence[Volume]]:
    """Return the consistency groups that have backups, and can be backed up now."""
    wanted = groups(view, lambda volume: backup_settings(volume, view.settings) is not None)
    return (group for group in wanted if view.is_ready(group[0].node_id) and not _is_busy(view, group))


def _is_asked(volume: Volume) -> bool:
    return volume.backups.asked > volume.backups.tried


def _backup_time(view: View, volume: Volume, now: float) -> float:
    backup, done = backup_settings(volume, view.settings), volume.backups
    if _is_asked(volume):
        return now
    if backup is not None and log_retention(volume, view.settings):
        if volume.log.history not in ("", done.tried_history):
            return now  # a new history of the log needs a base copy
        backup = replace(backup, every=backup.every or BASE_COPY_EVERY)
    if backup is None or not backup.every:
        return math.inf
    if (not done.tried or is_untried(volume)) and is_starting(view, volume):
        return now + STARTUP_POLL
    if is_untried(volume) and has_data(volume) and not (view.cluster and withholds_state(view.cluster)):
        return now
    if (
        not volume.spec.own_destination
        and done.destination not in ("", backup.to)
        and not backup_failure(done)
    ):
        return now  # the cluster has a new destination
    if done.interruptions:  # the delay grows only in case the backup itself is what brings the agent down
        return done.tried + min(backup.every, RETRY_BACKUP, 2**done.interruptions)
    return done.tried + (min(backup.every, RETRY_BACKUP) if backup_failure(done) else backup.every)


def next_backup(volume: Volume, now: float) -> VolumeBackups:
    """Return the volume's backup status, updated for a backup attempt that starts now."""
    done = volume.backups
    if not done.series:
        done = replace(done, series=volume.id, provisional_until=UNTIL_CHOSEN)
    return replace(
        done, tried=now, tried_generation=generation_of(volume).id, tried_history=volume.log.history
    )


def _replica_nodes(view: View, group: Sequence[Volume]) -> Sequence[str] | None:
    """Return the ids of the nodes that should hold replicas of the volumes in `group`, which are replicated together.

    Nodes are sorted by how many of these volumes they already have replicas of, most first. The list has enough nodes,
    if possible, for the volume with the highest `copies` setting. A volume that needs fewer replicas uses the nodes at
    the start of the list. Returns None if no node holds the volumes' live data.
    """
    if view.node(group[0].node_id) is None:
        return None
    eligible = [
        node.id
        for node in eligible_targets(view, consistency_group(view, group[0]))
        if not any(_in_use(view, volume, node) for volume in group)
    ]
    # A node with a replaced replica comes next, so that its data becomes a kept volume, which a user can remove.
    outdated = {copy.node_id for volume in group for copy in outdated_replicas(volume)}
    eligible.sort(key=lambda node_id: node_id not in outdated)
    eligible.sort(key=lambda node_id: -sum(copy_on(volume, node_id) is not None for volume in group))
    return eligible[: max(volume.spec.copies for volume in group) - 1]


def _in_use(view: View, volume: Volume, node: Node) -> bool:
    """Return whether a task on `node` writes to a volume of this name, so that the node cannot also hold a replica.

    This happens with global services, whose tasks each use a separate local volume on their own node.
    """
    return any(holds_resources(t) and writes_to(t, volume.spec.name) for t in view.tasks_of_node(node.id))


def replica_shortfall(view: View, volume: Volume) -> Reason | None:
    """Return why a volume has fewer or older replicas than it should, or None if its replicas are in order."""
    if volume.spec.copies <= 1:
        return None
    group = [each for each in consistency_group(view, volume) if each.spec.copies > 1]
    return _failure(view, volume, _replica_nodes(view, group))


def _failure(view: View, volume: Volume, nodes: Sequence[str] | None) -> Reason | None:
    if nodes is None:
        return None
    if (missing := volume.spec.copies - 1 - len(nodes)) > 0:
        return reason(Code.COPIES_MISSING, count=missing)
    if (failure := copy_failure(volume)) is not None and not _is_structural(volume):
        return failure
    if volume.spec.failover is None:
        return None
    obstacle = failover_obstacle(consistency_group(view, volume), partial(specs_with_volume, view))
    return reason(Code.FAILOVER_BLOCKED, detail=obstacle) if obstacle else None


def _is_structural(volume: Volume) -> bool:
    """Return whether the replication problem in the volume's record is of a kind that a successful copy does not fix:
    there are too few nodes for its replicas, or its failover is blocked."""
    failure = copy_failure(volume)
    return failure is not None and failure.code in (Code.COPIES_MISSING, Code.FAILOVER_BLOCKED)


def with_copy(volume: Volume, copy: VolumeCopy, failure: Reason | None = None, now: float = 0.0) -> Volume:
    """Return the volume's record with `copy` added to its list of replicas. `failure` says what it lacks.

    If the list is then longer than the volume's `copies` setting calls for, the oldest replicas are dropped from it.
    """
    others = sorted((c for c in volume.copies if c.node_id != copy.node_id), key=lambda c: -c.at)
    copied = replace(
        volume,
        copies=(replace(copy, generation=generation_of(volume).id), *others)[
            : max(volume.spec.copies - 1, 1)
        ],
        replaced_copies=tuple(old for old in volume.replaced_copies if old.node_id != copy.node_id),
    )
    return copied if _is_structural(volume) else with_copy_failure(copied, failure, now)
