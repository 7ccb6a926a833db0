"""Read a volume's state from its record, for `why`, events, metrics and the web UI."""

from collections.abc import Mapping
from dataclasses import replace

from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Cluster, Node, Reason, Volume, VolumeMove
from pyswarm.objects.volume_operations import Copy, Load, Move, Restore
from pyswarm.rules.tasks.states import lost
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.specs import COPY_EVERY
from pyswarm.status.codes import Code
from pyswarm.status.reasons import backup_failure, copy_failure, reason

SLOW_FREEZE = (
    "while the changed files are read (about a second per GiB, if cached); XFS and btrfs clone them instead"
)
COPY_GRACE, BACKUP_GRACE = 60.0, 600.0
"""Grace periods in seconds. A volume's replica is overdue after two replication intervals plus `COPY_GRACE`, and its
backup after one and a half backup intervals plus `BACKUP_GRACE`."""


def with_settings(volume: Volume, cluster: Cluster | None) -> Volume:
    """Return the volume as if the backup settings that it gets from the cluster were its own. The other functions here
    expect that. The result is for display, and must not be stored."""
    if cluster is None or (settings := backup_settings(volume, cluster.spec)) == volume.spec.backup:
        return volume
    # The first backup is not late before the cluster has had its settings for long enough.
    meta = replace(volume.meta, updated_at=max(volume.meta.updated_at, cluster.meta.updated_at))
    return replace(volume, meta=meta, spec=replace(volume.spec, backup=settings))


def failures(volume: Volume) -> Mapping[str, Reason]:
    """Return why the volume's last backup, verification and replication failed, under the keys `backup`,
    `verification` and `copy`, and under `log` the problem of its database's log. A key is present only if the volume's
    spec enables that operation and it has failed."""
    found = {
        "backup": backup_failure(volume.backups) if volume.spec.backup is not None else None,
        "verification": volume.verification.reason if volume.spec.backup is not None else None,
        "copy": copy_failure(volume) if volume.spec.copies > 1 else None,
        "log": volume.log.reason if volume.spec.backup is not None else None,
    }
    if volume.scattered and not volume.node_id:
        wanted = {"backup": volume.spec.backup is not None, "copy": volume.spec.copies > 1}
        return {kind: reason(Code.VOLUME_UNPROTECTED) for kind in wanted if wanted[kind]}
    return {kind: why for kind, why in found.items() if why is not None}


def late(volume: Volume, now: float) -> Mapping[str, Reason]:
    """Return a reason for each of the volume's overdue operations, under the keys `backup` and `copy` (replication).

    An operation is overdue if its last success is too old, whether or not an attempt has failed since. For replication,
    the oldest replica counts. If there is no backup or replica yet, the time is measured from the last change of the
    volume's record."""
    spec, deadlines = volume.spec, dict[str, tuple[float, float]]()
    if spec.backup is not None and spec.backup.every:
        deadlines["backup"] = (volume.backups.at, 1.5 * spec.backup.every + BACKUP_GRACE)
    if spec.copies > 1:
        oldest = min((copy.at for copy in volume.copies), default=0.0)
        deadlines["copy"] = (oldest, allowed_copy_age(volume))
    found: dict[str, Reason] = {}
    for kind, (last, allowed) in deadlines.items():
        start = last or volume.meta.updated_at
        if volume.node_id and start and now > start + allowed:
            found[kind] = replace(reason(Code.PROTECTION_LATE, kind=kind), since=start + allowed)
    return found


def allowed_copy_age(volume: Volume) -> float:
    """Return the age in seconds from which on a replica is overdue."""
    return 2 * (volume.spec.every or COPY_EVERY) + COPY_GRACE


def last_freeze(volume: Volume) -> float:
    """Return how long the volume's containers were paused while its newest replica or backup was taken, in seconds.
    Returns 0 if unknown."""
    snapshots = [(copy.at, copy.freeze) for copy in volume.copies]
    return max([*snapshots, (volume.backups.at, volume.backups.freeze)])[1]


def lacks_reflinks(node: Node) -> bool:
    """Return whether the node is known to keep its volumes on a file system that cannot clone files."""
    return bool(node.description.volume_filesystem) and not node.description.volume_reflinks


def failing(volume: Volume) -> Mapping[str, str]:
    """Return the error texts of the volume's failed operations, under the keys of `failures`."""
    return {kind: why.text for kind, why in failures(volume).items()}


def on_its_way(volume: Volume) -> str:
    """Return `moving`, `restoring` or `copying`; "" if the volume is doing none of these."""
    words = {Move: "moving", Restore: "restoring", Copy: "copying", Load: "copying"}
    return words[type(volume.operation)] if volume.operation else ""


def move_outcome(move: VolumeMove) -> str:
    """Return the word that completes "the volume was"."""
    return {Move: "moved", Restore: "restored", Copy: "filled", Load: "filled"}[type(move.operation)]


def copied_at(volume: Volume) -> float:
    """Return the time of the volume's newest copy; 0 if it has none."""
    return max((copy.at for copy in volume.copies), default=0.0)


def is_committed(volume: Volume) -> bool:
    """Return whether the volume is in a replacement that can no longer be abandoned."""
    return volume.replacement is not None and volume.replacement.state == "committed"


def is_swap_stuck(volume: Volume, target: Node | None) -> bool:
    """Return whether a committed replacement cannot put the volume's new data in place on the node `target` for now."""
    move = volume.move
    if move is None or not is_committed(volume) or move.phase == "finished":
        return False
    return bool(move.error) or lost(target)


def describe_stuck_swap(volume: Volume, nodes: Mapping[str, Node]) -> str | None:
    """Return why the volume's new data is not in place yet and how to give it up, if its swap is stuck."""
    if volume.move is None or not is_swap_stuck(volume, target := nodes.get(volume.move.to)):
        return None
    name, host = volume.spec.name, target.hostname_or_id if target else volume.move.to
    cause = f"node {host} is down" if lost(target) else f"node {host} reports: {volume.move.error}"
    if job := volume.replacement and volume.replacement.job_id:
        return (
            f"The new files are not in place, because {cause}. The managers keep trying: see `pyswarm logs {job}`. "
            f"To give them up, and leave their service stopped, run `pyswarm service rm {job}`"
        )
    commands = f"`pyswarm volume restore {name}`"
    if stack := stack_of(volume):
        commands = f"`pyswarm stack restore {stack}` or {commands}"
    return (
        f"The new data of {name} is not in place, because {cause}. The managers keep trying, and its services wait. "
        f"To give that data up, run {commands}"
    )
