"""Finds the volumes of two stacks that stand for each other, by name or by where they are mounted. Does no I/O."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.removal import delete_volume
from manager.mounts import replica_volumes
from pyswarm.identity.stack_names import member_key, member_name, stack_of
from pyswarm.identity.workloads import keeps_anonymous_volumes
from pyswarm.objects import SLOT_OF_LABEL, Service, Volume
from pyswarm.objects.anonymous_volumes import (
    clean_path,
    generated_name,
    is_anonymous,
    is_within,
    may_declare,
    renewal_count,
)
from pyswarm.rules.volumes.directories import written_path
from pyswarm.rules.volumes.volume_owners import display_name, inherited_volume, with_owner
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


def list_anonymous_places(view: View, stack: str, source: str) -> Iterator[Volume]:
    """Yield a record, without an id, for each anonymous volume of the source that the stack's services would mount.

    A service's own gets a record only once it has written there, which a Redis may never have done."""
    for owner in filter(None, (volume.owner for volume in view.stack(source).members(Volume))):
        service = view.service_named(member_name(stack, member_key(source, owner.service)))
        if service is None or stack_of(service) != stack or not keeps_anonymous_volumes(service.spec):
            continue
        container, tasks = service.spec.task.container, view.tasks_of_service(service.id)
        covered = {clean_path(mount.target) for mount in container.mounts if not is_anonymous(mount)}
        is_declared = not tasks or any(may_declare(task, owner.path) for task in tasks)
        if is_declared and owner.path not in covered and 0 < owner.slot <= max(service.replicas, 1):
            own = replace(owner, service=service.spec.name, renewed=renewal_count(container.labels))
            name = generated_name(f"{service.id} {own.replica} {own.renewed}", own.path)
            yield inherited_volume(name, stack, own)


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
