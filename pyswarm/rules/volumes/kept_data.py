"""Decides when kept data expires, and sums it up in one line. Does no I/O.

Kept data is a checkpoint, or data that other data has replaced. Only what a user's request has superseded gets an
`expires_at`, and even that stays while it may be the only copy of anything."""

import time
from collections.abc import Callable, Iterable, Sequence

from pyswarm.docker.labels import KEPT_OF
from pyswarm.objects import Node, NodeState, Service, Volume
from pyswarm.rules.volumes.generations import generation_of, has_data

CHECKPOINT_LIFETIME = 7 * 86400.0
REPLACED_LIFETIME = 14 * 86400.0


def is_kept(volume: Volume) -> bool:
    return KEPT_OF in volume.spec.labels


def is_unfinished(kept: Volume) -> bool:
    """Return whether the volume only reserves a name for a checkpoint that has not been completed."""
    return kept.is_checkpoint and not kept.kept_at


def select_unmounted(volumes: Iterable[Volume], services: Iterable[Service]) -> list[Volume]:
    """Return the kept volumes, except those that a service has put to use."""
    mounted = _list_mounted(services)
    return [volume for volume in volumes if is_kept(volume) and volume.spec.name not in mounted]


def without_spare_checkpoints(volumes: Iterable[Volume]) -> list[Volume]:
    """Leave out the checkpoints of volumes that still exist. They hold up no node's removal."""
    return _without_spare(volumes, lambda kept: kept.is_checkpoint)


def without_expiring(volumes: Iterable[Volume]) -> list[Volume]:
    """Leave out the checkpoints and the replaced data of volumes that still exist. Neither needs a backup."""
    return _without_spare(volumes, lambda kept: bool(kept.expires_at))


def _without_spare(volumes: Iterable[Volume], is_spare: Callable[[Volume], bool]) -> list[Volume]:
    by_name = {volume.spec.name: volume for volume in volumes}
    return [
        volume
        for volume in by_name.values()
        if not is_spare(volume) or volume.uses or volume.spec.labels.get(KEPT_OF) not in by_name
    ]


def _list_mounted(services: Iterable[Service]) -> set[str]:
    return {mount.source for service in services for mount in service.spec.task.container.mounts}


def find_expiries(
    volumes: Iterable[Volume], services: Iterable[Service], nodes: Iterable[Node]
) -> dict[str, float]:
    """Return the time at which each kept volume expires, by name. One that has to stay for now is left out, and so are
    the others of its restore point, without which it is of little use."""
    by_name = {volume.spec.name: volume for volume in volumes}
    expiring = [volume for volume in by_name.values() if volume.expires_at and is_kept(volume)]
    mounted = _list_mounted(services)
    reachable = {node.id for node in nodes if node.status.state == NodeState.READY}

    def has_to_stay(kept: Volume) -> bool:
        # A service that has mounted it may have written what no other volume has.
        if kept.spec.name in mounted or kept.uses:
            return True
        original = by_name.get(kept.spec.labels[KEPT_OF])
        return original is None or not (_supersedes(original, kept) and original.node_id in reachable)

    staying = {kept.kept_at for kept in expiring if not is_unfinished(kept) and has_to_stay(kept)}
    return {
        kept.spec.name: kept.expires_at
        for kept in expiring
        if is_unfinished(kept) or kept.kept_at not in staying
    }


def _supersedes(original: Volume, kept: Volume) -> bool:
    """Return whether the volume still has the data that followed the kept data."""
    is_namesake = original.meta.created_at > kept.meta.created_at
    has_lost_data = (
        generation_of(original).origin == "empty" and max(original.replaced_at, default=0.0) >= kept.kept_at
    )
    # Until the user has chosen between two lines of its data, any earlier state may be needed.
    return has_data(original) and not (is_namesake or has_lost_data or original.other_data)


def summarize(kept: Sequence[Volume], expiries: dict[str, float]) -> str:
    """Return a line such as `2 checkpoints and 1 replaced volume, expiring by 2027-01-20`; "" for no volumes."""
    kept = [volume for volume in kept if not is_unfinished(volume)]
    expiring = [volume for volume in kept if volume.spec.name in expiries]
    checkpoints = {volume.kept_at for volume in expiring if volume.is_checkpoint}
    replaced = [volume for volume in expiring if not volume.is_checkpoint]
    counts = (_count(len(checkpoints), "checkpoint"), _count(len(replaced), "replaced volume"))
    parts: list[str] = []
    if expiring:
        last = time.gmtime(max(volume.expires_at for volume in expiring))
        parts.append(f"{' and '.join(filter(None, counts))}, expiring by {time.strftime('%Y-%m-%d', last)}")
    if staying := _count(len(kept) - len(expiring), "volume"):
        parts.append(f"{staying} that may be the only copy, and will not expire")
    return "; ".join(parts)


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'s' * (number != 1)}" if number else ""
