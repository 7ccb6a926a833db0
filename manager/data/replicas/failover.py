"""Decides which replica takes over when a volume's node is lost.

A volume's live data is on one node, its home node. The node with the newest replica becomes the new home node once the
leader has reached it, but not the home node, for the volume's `failover` time. A stale replica takes over only at a
user's request: see `_mark_stale_replicas`. The previous home node keeps its data: see `node_agent.volumes.moves`.

Two nodes never write to a volume at once. If the old home node is only cut off from the managers, its agent stops the
volume's tasks before the `failover` time is up (`node_agent.fence`).
"""

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from manager.core.heartbeats import registration_time
from manager.core.state import Changed, Key, Plan, View
from manager.data.replicas.replication import snapshot_time, specs_with_volume
from manager.data.volumes.groups import consistency_group, has_lost_home
from manager.data.volumes.users import eligible_targets, is_data_missing, users
from manager.mounts.volume_affinity import awaits_disk_check
from manager.mounts.volume_generations import copy_on, with_home, without_move
from pyswarm.objects import Node, NodeState, OtherData, Service, Task, Volume, VolumeCopy
from pyswarm.rules.tasks.states import lost, running
from pyswarm.rules.volumes.volume_groups import unfenced
from pyswarm.rules.volumes.volume_state import allowed_copy_age, is_committed
from pyswarm.status.codes import Code
from pyswarm.status.reasons import copy_failure

FAILOVER_POLL = 10.0
"""Seconds between checks of whether a node with a replica can run the volume's services by now."""
_LEADER_STARTS: Key = ("leader", "")
CATCH_UP_TIME = 60.0
"""Seconds that replication gets to succeed after a failure, or after the home node was out of reach."""
SLOW_COPY_GRACE = 300.0
"""Seconds for which a replica may be overdue while no replication fails, as on a busy machine."""


class VolumeFailover:
    """The reconciler that performs volume failover: when a volume's home node is lost, it makes a node with a replica
    the new home node, so that the volume's services can resume."""

    def __init__(self) -> None:
        self._states_known_at = 0.0
        """From this time on, a Ready node is one that this leader reaches, rather than one that an earlier one did."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        if isinstance(obj, Node):
            before, after = change.of(Node)
            same = (
                before is not None
                and after is not None
                and before.status.state == after.status.state
                and before.spec.availability == after.spec.availability
                and before.is_expected_back == after.is_expected_back
                and before.status.restarting_since == after.status.restarting_since
            )
            return () if same else _keys_of(view.volumes())
        if isinstance(obj, Task) and obj.status.reason and obj.status.reason.code == Code.VOLUME_DATA_MISSING:
            return _keys_of(view.volumes())
        # An inherited volume blocks a failover until it is removed, or its service stops using it.
        if isinstance(obj, Service) and view.inherited_volumes(obj.spec.name):
            return _keys_of(view.volumes())
        if isinstance(obj, Volume) and obj.owner:
            return _keys_of(view.volumes())
        if isinstance(obj, Volume):
            # With a lost home node, it may have held up the failover of its whole group.
            return _keys_of(view.volumes() if has_lost_home(view, obj) else [obj])
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [_LEADER_STARTS, *_keys_of(view.volumes())]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        if _LEADER_STARTS in keys:
            self._states_known_at = now + registration_time(view.settings, len(list(view.nodes())))
        plan = Plan()
        settled: set[str] = set()
        for key in keys:
            volume = view.get(Volume, key[1])
            if volume is None or volume.id in settled or not volume.node_id or volume.spec.failover is None:
                continue
            home = view.node(volume.node_id)
            if _needs_failover(view, volume):
                settled.update(member.id for member in self._fail_over(plan, key, view, volume, now))
            elif home is not None and view.is_ready(home.id) and not home.status.restarting_since:
                _mark_stale_replicas(plan, key, volume, self._reached_since(home), now)
        return plan

    def _fail_over(self, plan: Plan, key: Key, view: View, volume: Volume, now: float) -> Sequence[Volume]:
        """Plan the failover of the volume's group, or the next check. Returns the volumes that fail over now."""
        group = consistency_group(view, volume)
        target = _failover_target(view, group)
        if target is None:
            if any(view.is_ready(copy.node_id) and not copy.is_stale for copy in volume.copies):
                plan.wake_at(key, now + FAILOVER_POLL)
            return ()
        if (due_at := self._failover_time(view, volume, target)) > now:
            plan.wake_at(key, due_at)
            return ()
        if not _fenced_by(view, group, volume) or any(_is_uncertain(view, member) for member in group):
            return ()
        for member in group:
            plan.put(_failed_over(view, member, target, now))
        return group

    def _failover_time(self, view: View, volume: Volume, target: Node) -> float:
        """Return from when on `target` may take over a volume that needs a failover."""
        home = view.node(volume.node_id)
        if home is None:  # a node that was removed by force may still be running
            lost_at = volume.removed_home.down_since if volume.removed_home else 0.0
        elif home.status.state == NodeState.DOWN:
            lost_at = home.status.since
        else:
            return 0.0  # the home node has no data to wait for
        # While the leader reached neither node, the fault may have been its own.
        return max(lost_at, self._reached_since(target)) + (volume.spec.failover or 0.0)

    def _reached_since(self, ready_node: Node) -> float:
        return max(ready_node.status.since, self._states_known_at)


def _keys_of(volumes: Iterable[Volume]) -> list[Key]:
    return [("failover", volume.id) for volume in volumes if volume.spec.failover is not None]


def _needs_failover(view: View, volume: Volume) -> bool:
    """Return whether the home node cannot serve the volume, other than during a planned reboot."""
    home = view.node(volume.node_id)
    if home is None:
        return True
    if home.status.state == NodeState.DOWN:
        return not home.is_expected_back
    # A failover has chosen a replica that was gone, so the next one takes over.
    group = consistency_group(view, volume) if volume.started_from else ()
    is_idle = not any(running(task) for member in group for task in users(view, member.spec.name, home.id))
    return is_idle and any(is_data_missing(view, member) for member in group)


def _failed_over(view: View, volume: Volume, target: Node, now: float) -> Volume:
    """Return the volume on its new home node, with an offer of the newer data that it leaves behind."""
    # A home node that is up never served the volume, so the newer data is where the previous failover left it.
    newer = OtherData(node_id=volume.node_id) if lost(view.node(volume.node_id)) else volume.other_data
    moved = with_home(without_move(volume), target.id, now)
    return replace(moved, other_data=newer and replace(newer, went_back_to=moved.started_from))


def _fenced_by(view: View, group: Sequence[Volume], volume: Volume) -> bool:
    """Return whether it is safe to fail over all volumes in `group` once the `failover` time of `volume` has passed.

    The volumes' node may still be running, and only be cut off from the managers. Such a node stops its services by
    itself (fencing). It stops each service after a delay that depends on the shortest `failover` time among that
    service's volumes. The failover is safe only if every service that writes to a volume in `group` has been stopped by
    then.
    """
    limit = volume.spec.failover or 0.0
    fenced_in_time = [
        each
        if (each.spec.failover or 0.0) <= limit
        else replace(each, spec=replace(each.spec, failover=None))
        for each in group
    ]
    return not any(unfenced(fenced_in_time, partial(specs_with_volume, view)))


def _is_uncertain(view: View, volume: Volume) -> bool:
    """Return whether a recorded replica may be gone: its disk is unchecked, or new data is about to replace it."""
    return is_committed(volume) or awaits_disk_check(view, volume)


def _failover_target(view: View, volumes: Sequence[Volume]) -> Node | None:
    """Return the node with the newest replicas of all the volumes, among those that can run their services."""

    def has_fresh_replicas(node: Node) -> bool:
        copies = (copy_on(volume, node.id) for volume in volumes)
        return all(copy is not None and not copy.is_stale for copy in copies)

    def recency(node: Node) -> tuple[float, str]:
        return min(snapshot_time(volume, node.id) for volume in volumes), node.id

    return max(filter(has_fresh_replicas, eligible_targets(view, volumes)), key=recency, default=None)


def _mark_stale_replicas(plan: Plan, key: Key, volume: Volume, reached_since: float, now: float) -> None:
    """Mark the replicas that lack too many writes for an automatic failover.

    A replica's age at the failover does not tell that: nothing is written while the home node is off or has fenced
    itself. So the leader judges while it reaches the home node, as it has from `reached_since` on, and stores the
    result for later leaders. The next successful replication replaces the record, and with it the mark."""
    copies: list[VolumeCopy] = []
    for copy in volume.copies:
        stale_at = max(_stale_time(volume, copy), reached_since + CATCH_UP_TIME)
        if stale_at > now:
            plan.wake_at(key, stale_at)
        copies.append(replace(copy, is_stale=copy.is_stale or stale_at <= now))
    if tuple(copies) != volume.copies:
        plan.put(replace(volume, copies=tuple(copies)))


def _stale_time(volume: Volume, copy: VolumeCopy) -> float:
    # A replica that has outlasted a failover missed no writes during the wait for it.
    behind_since = max((copy.at, *volume.replaced_at))
    overdue_at = behind_since + allowed_copy_age(volume)
    failure = copy_failure(volume)
    keeps_failing_at = failure.since + CATCH_UP_TIME if failure else math.inf
    return min(max(overdue_at, keeps_failing_at), overdue_at + SLOW_COPY_GRACE)
