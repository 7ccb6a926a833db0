"""Finds the volumes of two stacks that stand for each other, by name or by where they are mounted. Does no I/O."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.removal import delete_volume
from manager.mounts import replica_volumes
from manager.mounts.anonymous_places import list_anonymous_places
from pyswarm.identity.stack_names import member_key, stack_of
from pyswarm.objects import SLOT_OF_LABEL, Service, Volume
from pyswarm.objects.anonymous_volumes import (
    clean_path,
    is_within,
)
from pyswarm.rules.volumes.directories import written_path
from pyswarm.rules.volumes.volume_owners import display_name, with_owner
from pyswarm.rules.volumes.volume_titles import bound_path


class _Place(NamedTuple):
    service: str
    """Its name within the stack."""
    replica: str
    target: str
    subpath: str = "/"


def match_volumes(view: View, volumes: Sequence[Volume], offered: Sequence[Volume]) -> dict[str, Volume]:
    """Return the partners that the volumes have among the `offered` ones, by the volumes' names. Each serves once."""
    left = {_name_in_stack(partner): partner for partner in offered}
    partners = {v.spec.name: left.pop(key) for v in volumes if (key := _name_in_stack(v)) in left}
    for volume in (volume for volume in volumes if volume.spec.name not in partners):
        places = set(_list_places(view, volume))
        if key := next(
            (k for k, other in left.items() if places.intersection(_list_places(view, other))), None
        ):
            partners[volume.spec.name] = left.pop(key)
    return partners


def _name_in_stack(volume: Volume) -> str:
    return bound_path(volume) or member_key(stack_of(volume), display_name(volume))


def _list_places(view: View, volume: Volume) -> Iterator[_Place]:
    stack, name = stack_of(volume), volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name)
    if owner := volume.owner:
        yield _Place(member_key(stack, owner.service), owner.replica, owner.path)
        return
    replica = "1" if name == volume.spec.name else volume.spec.name.rpartition(".")[2]
    for service in view.stack(stack).members(Service):
        for mount in service.spec.task.container.mounts:
            place = _Place(member_key(stack, service.spec.name), replica, clean_path(mount.target))
            if volume.node_path and (path := written_path(mount)) and is_within(path, volume.node_path):
                yield place._replace(subpath=clean_path(path.removeprefix(volume.node_path)))
            elif mount.source == name and not mount.read_only:
                yield place._replace(subpath=clean_path(mount.volume_subpath))


def assign_owners(tx: Transaction, stack: str, source: str, created: Sequence[str]) -> None:
    """Give the `created` volumes that are such places to their services."""
    for place in list(list_anonymous_places(tx.view, stack, source)):
        volume, owner = tx.view.by_name(Volume, place.spec.name), place.owner
        if volume is None or volume.owner or owner is None or place.spec.name not in created:
            continue
        # A Redis saves as it stops for the switch, and would go on with that file.
        for written in replica_volumes.named(tx.view, display_name(place)):
            delete_volume(tx, written)
        tx.put(with_owner(volume, owner))
