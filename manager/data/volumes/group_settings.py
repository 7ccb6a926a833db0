"""Stores the settings that volumes take from their consistency groups. See `pyswarm.rules.volumes.group_settings`.

A deploy cannot do this, because anonymous and per-slot volumes get their records later."""

from collections.abc import Collection, Iterable

from manager.core.state import Changed, Key, Plan, View
from manager.data.volumes.groups import consistency_group
from pyswarm.objects import Service, Task, Volume
from pyswarm.rules.volumes.group_settings import extend_settings, follow, is_source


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
                wanted[volume.id] = follow(volume, ())
        return Plan(puts=[volume for volume in wanted.values() if volume != view.get(Volume, volume.id)])
