"""Stores the settings that volumes take from their consistency groups. See `pyswarm.validation.group_settings`.

A deploy cannot do this, because anonymous and per-slot volumes get their records later."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from manager.orchestrator.volume_replication import consistency_group, specs_with_volume
from manager.state import Changed, Key, Plan, View
from pyswarm.objects import SLOT_OF_LABEL, Service, Task, Volume
from pyswarm.validation.group_settings import extend_settings, follow, is_source


class GroupSettings:
    """The reconciler. It has one key for all volumes."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        # A task reveals whether its image still declares an inherited volume's path.
        if isinstance(obj, (Volume, Service)) or (isinstance(obj, Task) and obj.inherited_volumes):
            return self.everything(view)
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("group-settings", "")]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        failing_over = [volume for volume in view.volumes() if volume.spec.failover is not None]
        wanted: dict[str, Volume] = {}
        for source in filter(is_source, failing_over):
            if source.id not in wanted:
                wanted |= {member.id: member for member in extend_settings(consistency_group(view, source))}
        for volume in failing_over:
            if volume.id not in wanted:
                wanted[volume.id] = _outside_group(view, volume)
        return Plan(puts=[volume for volume in wanted.values() if volume != view.get(Volume, volume.id)])


def _outside_group(view: View, follower: Volume) -> Volume:
    """Return the record for a follower that no service uses together with a source."""
    source = view.by_name(Volume, follower.settings_from)
    if source is None or any(
        specs_with_volume(view, source.spec.labels.get(SLOT_OF_LABEL, source.spec.name))
    ):
        return follow(follower, ())
    # After `stack rm` the source still fails over, and its data may be useless without the follower's.
    return follow(follower, [source])
