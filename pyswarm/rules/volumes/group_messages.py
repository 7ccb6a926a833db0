"""Finds the members of a consistency group that one message, and one advised command, can cover.

Each list begins with the member by which a message names the group."""

from collections import defaultdict
from collections.abc import Collection, Iterable

from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.rules.bundles.names import FILE_LABEL
from pyswarm.rules.volumes.volume_groups import connected


def members(volume: Volume, volumes: Collection[Volume], *, readers: bool = True) -> list[Volume]:
    """Return the volume's recorded group. Without `readers`, a read-only mount connects nothing.

    Members of other stacks are left out, because other people may read their messages."""
    mounted: defaultdict[str, defaultdict[str, list[Volume]]] = defaultdict(lambda: defaultdict(list))
    for other in volumes:
        for membership in other.memberships:
            if stack_of(other) == stack_of(volume) and (readers or membership.writes):
                mounted[membership.service][membership.replica].append(other)

    def mounted_with(member: Volume) -> Iterable[Volume]:
        for membership in member.memberships:
            if readers or membership.writes:
                by_replica = mounted[membership.service]
                # The replica "" stands for all replicas. Each list is needed only once.
                for replica in (membership.replica, "") if membership.replica else list(by_replica):
                    yield from by_replica.pop(replica, ())

    return sorted(connected(volume, mounted_with), key=_naming_order)


def _naming_order(volume: Volume) -> tuple[bool, bool, bool, str]:
    """Prefer a named volume that holds the service's data."""
    is_only_read = not any(membership.writes for membership in volume.memberships)
    return is_only_read, volume.owner is not None, FILE_LABEL in volume.spec.labels, volume.spec.name


def with_same_failover(volume: Volume, volumes: Collection[Volume]) -> list[Volume]:
    """Return the members that went back to the same moment as this volume, which has failed over."""
    return [member for member in members(volume, volumes) if member.started_from == volume.started_from]


def with_same_choice(volume: Volume, volumes: Collection[Volume]) -> list[Volume]:
    """Return the members for which the same commands choose between the present data and that before a failover."""
    offer = volume.other_data
    if offer is None or not offer.went_back_to:
        return [volume]
    if not offer.kept_in:
        return [member for member in members(volume, volumes) if member.other_data == offer]
    # `volume restore` brings back the written members whose kept data is known to be of one restore point.
    kept_times = {kept.spec.name: kept.kept_at for kept in volumes}
    if not (point := kept_times.get(offer.kept_in)):
        return [volume]
    return [
        member
        for member in members(volume, volumes, readers=False)
        if member.other_data and kept_times.get(member.other_data.kept_in) == point
    ]
