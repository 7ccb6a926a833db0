"""Decides which replica takes over when a volume's node is lost.

A volume's live data is on one node, its home node. When that node has been down for the volume's `failover` time, the
node with the newest replica becomes the new home node. The previous home node keeps its data: see
`node_agent.volumes.moves`.

Two nodes never write to a volume at once. If the old home node is only cut off from the managers, its agent stops the
volume's tasks before the `failover` time is up (`node_agent.fence`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from manager.orchestrator.volume_replication import consistency_group, snapshot_time, specs_with_volume
from manager.orchestrator.volume_users import eligible_targets, is_data_missing, users
from manager.scheduler.volume_affinity import awaits_disk_check
from manager.state import Changed, Key, Plan, View
from manager.volume_generations import copy_on, is_swapping, with_home, without_move
from pyswarm.objects import (
    Node,
    NodeState,
    Service,
    Task,
    Volume,
)
from pyswarm.rules.tasks import lost, running
from pyswarm.status.codes import Code
from pyswarm.validation.volume_groups import (
    unfenced,
)

FAILOVER_POLL = 10.0
"""Seconds between checks of whether a node with a replica can run the volume's services by now."""


class VolumeFailover:
    """The reconciler that performs volume failover: when a volume's home node is lost, it makes a node with a replica
    the new home node, so that the volume's services can resume."""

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
            )
            return () if same else self.everything(view)
        if isinstance(obj, Task) and obj.status.reason and obj.status.reason.code == Code.VOLUME_DATA_MISSING:
            return self.everything(view)
        # An inherited volume blocks a failover until it is removed, or its service stops using it.
        if isinstance(obj, Service) and view.inherited_volumes(obj.spec.name):
            return self.everything(view)
        if isinstance(obj, Volume) and obj.owner:
            return self.everything(view)
        if isinstance(obj, Volume):
            # With a lost home node, it may have held up the failover of its whole group.
            return self.everything(view) if obj.node_id and lost(view.node(obj.node_id)) else ()
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("failover", v.id) for v in view.volumes() if v.spec.failover is not None]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        settled: set[str] = set()
        for key in keys:
            volume = view.get(Volume, key[1])
            if volume is None or volume.id in settled or not volume.node_id or volume.spec.failover is None:
                continue
            if (due_at := _failover_time(view, volume, volume.spec.failover)) is None:
                continue
            if due_at > now:
                plan.wake_at(key, due_at)
                continue
            group = consistency_group(view, volume)
            if not _fenced_by(view, group, volume) or any(_is_uncertain(view, member) for member in group):
                continue
            if node_id := _failover_target(view, group):
                for member in group:
                    plan.put(with_home(without_move(member), node_id, now))
                    settled.add(member.id)
            elif any(view.is_ready(copy.node_id) for copy in volume.copies):
                plan.wake_at(key, now + FAILOVER_POLL)
        return plan


def _failover_time(view: View, volume: Volume, delay: float) -> float | None:
    """Return from when on the volume may fail over, or None while its home node can serve it or is rebooting."""
    home = view.node(volume.node_id)
    if home is None:  # a node that was removed by force may still be running
        return (volume.removed_home.down_since if volume.removed_home else 0.0) + delay
    if home.status.state == NodeState.DOWN:
        return None if home.is_expected_back else home.status.since + delay
    # A failover has chosen a replica that was gone, so the next one takes over.
    group = consistency_group(view, volume) if volume.started_from else ()
    is_idle = not any(running(task) for member in group for task in users(view, member.spec.name, home.id))
    return 0.0 if is_idle and any(is_data_missing(view, member) for member in group) else None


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
    """Return whether a recorded replica may be gone: its disk is unchecked, or a restore is about to replace it."""
    is_restoring = volume.move is not None and is_swapping(volume) and view.is_ready(volume.move.to)
    return is_restoring or awaits_disk_check(view, volume)


def _failover_target(view: View, volumes: Sequence[Volume]) -> str | None:
    """Return the node with the newest replicas of all the volumes, among those that can run their services."""
    holders = [n.id for n in eligible_targets(view, volumes) if all(copy_on(v, n.id) for v in volumes)]
    return max(holders, key=lambda id: (min(snapshot_time(v, id) for v in volumes), id), default=None)
