"""Names the restore points on the nodes, and decides when they expire. Does no I/O.

The data of each is a *kept volume*: a volume whose labels say what it was, and why it is kept. Users never see it as a
volume, unless a service has written to it, which makes it an ordinary one."""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Literal, get_args

from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF, KEPT_SOURCE
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Node, NodeState, Service, Volume, VolumeBackups
from pyswarm.rules.volumes.generations import generation_of, has_data

KeptCause = Literal[
    "replaced", "checkpoint", "failover", "removed", "discarded", "moved", "replica", "overwritten"
]
"""`discarded` is an anonymous volume whose task has ended. `moved` is what a move has left on the former home node, and
`replica` is a replica of a removed volume. `overwritten` has only the files that a restore of single files replaced."""
DUPLICATES: tuple[KeptCause, ...] = ("moved", "replica")
"""The causes of data that another node had too when it was kept."""
_OF_LIVE_VOLUMES: tuple[KeptCause, ...] = ("replaced", "checkpoint", "failover")
INFIX = ".kept-"
DAY = 86400.0


def lifetime(cause: KeptCause) -> float:
    return 14 * DAY if cause in ("replaced", "failover", "overwritten") else 7 * DAY


def kept_name(name: str, at: float, id: str) -> str:
    """Name kept data of the volume `name`. `id` is random, because several nodes may keep it in the same second."""
    return f"{name[:200]}{INFIX}{datetime.fromtimestamp(at, UTC):%Y%m%d-%H%M%S}-{id[:4]}"


def kept_labels(name: str, cause: KeptCause, *, stack: str = "", title: str = "") -> dict[str, str]:
    """Return the labels for kept data of the volume `name`, which users may know by another `title`."""
    labels = {KEPT_OF: name, KEPT_CAUSE: cause, **(stack_labels(stack) if stack else {})}
    return labels if title in ("", name) else {**labels, KEPT_SOURCE: title}


def is_kept(volume: Volume) -> bool:
    return KEPT_OF in volume.spec.labels and not volume.uses


def without_kept(volumes: Iterable[Volume]) -> list[Volume]:
    return [volume for volume in volumes if not is_kept(volume)]


def list_ordinary(volumes: Iterable[Volume]) -> list[Volume]:
    """Return what users see as volumes: neither restore points nor the records of the nodes' directories."""
    return [volume for volume in without_kept(volumes) if not volume.node_path]


def is_unfinished(kept: Volume) -> bool:
    """Return whether the volume only reserves a name for a checkpoint that has not been completed."""
    return kept.is_checkpoint and not kept.kept_at


def cause_in(labels: Mapping[str, str]) -> KeptCause:
    return next((cause for cause in get_args(KeptCause) if cause == labels.get(KEPT_CAUSE)), "replaced")


def cause_of(kept: Volume) -> KeptCause:
    return "checkpoint" if kept.is_checkpoint else cause_in(kept.spec.labels)


def is_of_same_time(cause: KeptCause, at: float, other: float) -> bool:
    """Return whether kept data with these two times belongs together. Clients remove volumes one after the other."""
    return abs(at - other) <= (60.0 if cause == "removed" else 0.0)


def title_of(kept: Volume) -> str:
    """Return the name by which users know the volume whose data this is."""
    return kept.spec.labels.get(KEPT_SOURCE) or kept.spec.labels[KEPT_OF]


def select_kept(volumes: Iterable[Volume], *names: str) -> list[Volume]:
    """Return the finished kept data of the volumes with these names or titles, or else of all; oldest first."""
    wanted = {name.replace(".1:", ":", 1) for name in names}  # the first replica's number is optional
    points = sorted(
        (v for v in volumes if is_kept(v) and not is_unfinished(v)), key=lambda kept: kept.kept_at
    )
    return [
        p
        for p in points
        if not names or wanted & {p.spec.labels[KEPT_OF], title_of(p).replace(".1:", ":", 1)}
    ]


def find_removed(kept: Iterable[Volume]) -> Volume | None:
    """Return the last removed volume among this kept data, without a home node, and with the id of that data."""
    last = max((data for data in kept if data.original), key=lambda data: data.kept_at, default=None)
    if last is None or last.original is None:
        return None
    backups = VolumeBackups(series=last.original_series)
    return Volume(
        id=last.id, spec=last.original, owner=last.original_owner, contents=last.contents, backups=backups
    )


def find_expiries(
    volumes: Iterable[Volume], services: Iterable[Service], nodes: Iterable[Node]
) -> dict[str, float]:
    """Return the time at which each kept volume expires, by name. One that has to stay for now is left out, and so are
    the others of its time, without which it is of little use."""
    by_name = {volume.spec.name: volume for volume in volumes}
    expiring = [volume for volume in by_name.values() if volume.expires_at and is_kept(volume)]
    mounted = {mount.source for service in services for mount in service.spec.task.container.mounts}
    reachable = {node.id for node in nodes if node.status.state == NodeState.READY}

    def has_to_stay(kept: Volume) -> bool:
        if kept.spec.name in mounted:
            return True
        original = find_original(by_name, kept)
        return original is not None and not (_supersedes(original, kept) and original.node_id in reachable)

    staying = {kept.kept_at for kept in expiring if not is_unfinished(kept) and has_to_stay(kept)}
    return {
        kept.spec.name: kept.expires_at
        for kept in expiring
        if is_unfinished(kept) or kept.kept_at not in staying
    }


def find_original(volumes: Mapping[str, Volume], kept: Volume) -> Volume | None:
    """Return the volume that went on after this earlier state of it. A later volume of its name does not count."""
    original = volumes.get(kept.spec.labels[KEPT_OF])
    is_same = original is not None and original.meta.created_at <= kept.meta.created_at
    return original if is_same and cause_of(kept) in _OF_LIVE_VOLUMES else None


def _supersedes(original: Volume, kept: Volume) -> bool:
    """Return whether the volume still has the data that followed the kept data."""
    has_lost_data = (
        generation_of(original).origin == "empty" and max(original.replaced_at, default=0.0) >= kept.kept_at
    )
    # Until the user has chosen between two lines of its data, any earlier state may be needed.
    return has_data(original) and not (has_lost_data or original.other_data)
