"""Keeps the volumes that the managers create for a preview, such as anonymous ones, out of the backups."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.stack_kinds import IS_BACKED_UP
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.rules.stacks.previews import restricted_volume


class PreviewVolumes:
    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        return _keys(view, filter(None, change.of(Volume)[1:]))

    def everything(self, view: View) -> Iterable[Key]:
        return _keys(view, view.volumes())

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        volumes = filter(None, (view.get(Volume, id) for _, id in keys))
        return Plan(puts=[replace(volume, spec=restricted_volume(volume.spec)) for volume in volumes])


def _keys(view: View, volumes: Iterable[Volume]) -> list[Key]:
    excluded = (volume for volume in volumes if not IS_BACKED_UP.holds(view.stack(stack_of(volume)).kind))
    return [("volume", volume.id) for volume in excluded if volume.spec != restricted_volume(volume.spec)]
