"""Records and looks up consistency groups: the volumes that move, fail over, and are copied and restored as one.

Each volume stores its memberships, which only `GroupRecorder` writes. Volumes on one node are in the same group if
their memberships connect them. See ADR 0103. A node's directory is backed up and restored with its group, but
takes no part in anything else."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View, named_volumes
from manager.data.volumes.directories import list_services
from manager.mounts import replica_volumes, shared_volumes
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import SLOT_OF_LABEL, GroupMembership, Service, Task, Volume
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.volume_groups import connected, forms_groups, grouping_mounts
from pyswarm.rules.volumes.volume_writers import mounts_volume


def consistency_group(
    view: View, volume: Volume, *, readers: bool = True, directories: bool = False
) -> Sequence[Volume]:
    """Return the volume's recorded group, sorted by name. Without `readers`, a read-only mount connects nothing.

    A request must use `staged_group` instead."""
    visited: set[GroupMembership] = set()

    def mounted_with(member: Volume) -> Iterator[Volume]:
        for membership in set(member.memberships) - visited:
            visited.add(membership)
            for other in view.volumes_with_membership(membership.service, membership.replica):
                if other.node_path and not directories:
                    continue
                if readers or (membership.writes and _is_written_by(other, membership.service)):
                    yield other

    return sorted(connected(volume, mounted_with), key=lambda member: member.spec.name)


def _is_written_by(volume: Volume, service: str) -> bool:
    return any(membership.service == service and membership.writes for membership in volume.memberships)


def groups(view: View, wanted: Callable[[Volume], bool]) -> Iterable[Sequence[Volume]]:
    """Yield each recorded group, reduced to the volumes that pass `wanted`. Groups without one are skipped."""
    seen: set[str] = set()
    directories = any(map(wanted, view.directories()))
    for volume in view.volumes():
        if volume.id not in seen and wanted(volume):
            members = list(filter(wanted, consistency_group(view, volume, directories=directories)))
            seen.update(member.id for member in members)
            yield members


def staged_group(
    view: View, volume: Volume, *, readers: bool = True, directories: bool = False
) -> Sequence[Volume]:
    """Return the volume's group as this round will record it.

    Requests are staged before the reconcilers run. So the records that they see lack the round's deploys, and may
    come from a release that stored no groups."""
    visited: set[str] = set()

    def sharing_a_service(member: Volume) -> Iterator[Volume]:
        for membership in with_memberships(view, member).memberships:
            if membership.service not in visited:
                visited.add(membership.service)
                yield from _find_volumes_of(view, membership.service)

    candidates = {other.id: other for other in connected(volume, sharing_a_service)}
    recorded = {id: with_memberships(view, other) for id, other in candidates.items()}
    group = consistency_group(
        view.with_only(recorded.values()), recorded[volume.id], readers=readers, directories=directories
    )
    return [candidates[member.id] for member in group]


def restore_group(view: View, volume: Volume) -> Sequence[Volume]:
    """Return the volumes that a request takes back in time with this one: those that services write together.

    If their node is lost, the volumes that services only read with them have to come from a backup too."""
    return staged_group(view, volume, readers=has_lost_home(view, volume), directories=True)


def has_lost_home(view: View, volume: Volume) -> bool:
    return bool(volume.node_id) and lost(view.node(volume.node_id))


class GroupRecorder:
    """The reconciler that keeps `Volume.memberships` current. It runs before those that act on groups."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        return [("volume", volume.id) for volume in _find_affected_volumes(view, change)]

    def everything(self, view: View) -> Iterable[Key]:
        return [("volume", volume.id) for volume in view.volumes()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for volume in filter(None, (view.get(Volume, id) for _, id in keys)):
            recorded = with_memberships(view, volume)
            if recorded.memberships != volume.memberships:
                plan.put(recorded)
        return plan


def _find_affected_volumes(view: View, change: Changed) -> Iterator[Volume]:
    match change.obj:
        case Task() as task:  # a replica's tasks decide which volumes it inherits
            yield from view.inherited_volumes(task.service_name, str(task.slot or task.node_id))
        case Volume(owner=owner) as volume:
            yield volume
            if owner:  # it may supersede another inherited volume, or hide a shared one
                yield from view.inherited_volumes(owner.service, owner.replica)
                yield from _find_shareable_volumes(view, view.service_named(owner.service))
        case Service(spec=spec):
            yield from _find_volumes_of(view, spec.name)
        case _:
            pass


def _find_volumes_of(view: View, service_name: str) -> Iterator[Volume]:
    """Yield the volumes that have a membership of the service, or may get one."""
    yield from view.volumes_with_membership(service_name)
    if (service := view.service_named(service_name)) is None:
        return
    yield from view.inherited_volumes(service_name)
    yield from _find_shareable_volumes(view, service)
    yield from (volume for volume in view.directories() if mounts_volume(service.spec, volume))
    names = list(named_volumes(service.spec.task))
    if service.spec.volumes_per_slot:
        yield from (volume for volume in view.volumes() if volume.spec.labels.get(SLOT_OF_LABEL) in names)
    else:
        yield from filter(None, (view.by_name(Volume, name) for name in names))


def _find_shareable_volumes(view: View, service: Service | None) -> Iterator[Volume]:
    for source in service.spec.task.container.volume_sources if service else ():
        yield from view.inherited_volumes(source.service)


def with_memberships(view: View, volume: Volume) -> Volume:
    """Return the volume with the memberships that it should have."""
    mounted = (*_list_named_memberships(view, volume), *_list_inherited_memberships(view, volume))
    memberships = {membership for membership in mounted if not _is_removed(view, membership.service)}
    # A removed service's data still belongs together, until another service writes to it.
    if not any(membership.writes for membership in memberships):
        memberships.update(earlier for earlier in volume.memberships if _is_removed(view, earlier.service))
    ordered = sorted(memberships, key=lambda m: (m.service, m.replica, m.writes))
    return replace(volume, memberships=tuple(ordered))


def _is_removed(view: View, service_name: str) -> bool:
    service = view.service_named(service_name)
    return service is None or service.pending_delete


def _list_named_memberships(view: View, volume: Volume) -> Iterator[GroupMembership]:
    for service in list_services(view, stack_of(volume)) if volume.node_path and not volume.is_unused else ():
        if forms_groups(service.spec) and mounts_volume(service.spec, volume):
            yield _new_membership(service, "", writes=True)
    source = volume.spec.labels.get(SLOT_OF_LABEL, volume.spec.name)
    slot = volume.spec.name.removeprefix(source).removeprefix(".")
    for service in view.services_with_volume(source):
        for mount in grouping_mounts(service.spec, volume):
            yield _new_membership(service, slot, writes=not mount.read_only)


def _list_inherited_memberships(view: View, volume: Volume) -> Iterator[GroupMembership]:
    if volume.owner is None or (replica := replica_volumes.owner(view, volume)) is None:
        return
    successor, _ = replica
    yield _new_membership(successor, volume.owner.replica, writes=True)
    writers = shared_volumes.sharers(view, volume, readers=False)
    for sharer in shared_volumes.sharers(view, volume):
        if forms_groups(sharer.spec):
            yield _new_membership(sharer, "", writes=sharer in writers)


def _new_membership(service: Service, replica: str, *, writes: bool) -> GroupMembership:
    return GroupMembership(stack=stack_of(service), service=service.spec.name, replica=replica, writes=writes)
