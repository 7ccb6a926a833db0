"""Decides which backup series a restored volume or cluster writes, and when a backup may create its repository."""

from collections.abc import Collection
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.objects import Cluster, Object, Verification, Volume, VolumeBackups, VolumeCopy
from pyswarm.objects.volume_operations import Restore
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.rules.backups.series import copy_of, descends_from, is_copy, same_writer, taken_over
from pyswarm.rules.volumes.backup_rules import backup_settings, in_data_repository

UNTIL_CHOSEN = 1e12
"""For `VolumeBackups.provisional_until`: a time that 0.10.0 never reaches."""


def series_of(volume: Volume) -> str:
    return volume.backups.series or volume.id


def destination_of(view: View, volume: Volume) -> str:
    """Return the repository that the volume is backed up to, or "" if it has none."""
    backup = backup_settings(volume, view.settings)
    return backup.to if backup is not None else ""


def as_copy(obj: Object, writer: str) -> Object:
    """Return a record of a cluster that is restored on a new machine, with a series of its own. The cluster that was
    backed up may still be running."""
    match obj:
        case Cluster():
            series = copy_of(obj.series, writer)
            return replace(obj, backup_series=series, state_verification=Verification())
        case Volume():
            return replace(obj, backups=replace(obj.backups, series=copy_of(series_of(obj), writer)))
        case _:
            return obj


def after_restore(volume: Volume, restore: Restore, writer: str) -> VolumeBackups:
    """Return the backup status of a volume that was restored from the series `restore.series`.

    A volume keeps its own series. Only a new volume, whose backups are still provisional, becomes a copy."""
    backups, series = volume.backups, series_of(volume)
    if BackupReference.parse(restore.reference).volume:  # series are related only within one volume name
        return replace(backups, series=series, provisional_until=0.0)
    related = descends_from(series, restore.series) or descends_from(restore.series, series)
    if backups.is_provisional and not related and not same_writer(series, restore.series):
        series = copy_of(restore.series, writer)
    destination = volume.spec.own_destination or backups.destination
    return replace(backups, series=series, provisional_until=0.0, destination=destination)


def after_failover(volume: Volume, start: VolumeCopy, writer: str) -> VolumeBackups:
    """Return the backup status of a volume that continues from the data on another node."""
    backups = replace(volume.backups, ahead_of_failover="")
    is_related = same_writer(backups.series, start.series) or descends_from(backups.series, start.series)
    if start.series and not is_related:  # it returns from an empty start
        return replace(backups, series=start.series, provisional_until=0.0)
    if start.was_home or backups.at <= start.at:
        return backups
    # The last backup may be the only copy of the writes since the replica, and a new series never prunes it.
    series = series_of(volume) if is_copy(backups.series) else taken_over(copy_of(series_of(volume), writer))
    return replace(backups, series=series, provisional_until=0.0, ahead_of_failover=backups.snapshot)


def with_new_series(volume: Volume, series: str) -> Volume:
    """Return the volume's record, changed so that its future backups belong to a new series with the id `series`.

    A series is a sequence of backups of the same evolving data, and each backup stores the id of its series. A new
    series is needed when the volume no longer holds the data that its previous backups were made from.
    """
    if volume.spec.backup is None and not volume.backups.series:
        return volume
    backups = replace(volume.backups, series=series, provisional_until=UNTIL_CHOSEN, has_no_predecessor=False)
    return replace(volume, backups=backups)


def take_over_volume(volume: Volume) -> Volume:
    """Make a copy the successor of the series that it was restored from. Raises Conflict if it is no copy."""
    if not is_copy(volume.backups.series):
        raise Conflict(
            f"volume {volume.spec.name} has no backups to take over: it was not restored from those of "
            "another volume, or has taken them over already"
        )
    series = taken_over(volume.backups.series)
    return replace(volume, backups=replace(volume.backups, series=series, provisional_until=0.0))


def request_state_backup(
    tx: Transaction, cluster: Cluster, *, take_over: bool, new_repository: bool
) -> Cluster:
    """Let the state's next backup create its repository, or take over from the cluster that this one was restored from.

    A takeover includes the volumes that were restored with the cluster. Raises Conflict if there is nothing to do."""
    if new_repository:
        if cluster.spec.backup is None or not cluster.spec.backup.to:
            raise Conflict("the cluster has no backup destination: set one with `pyswarm backup --to`")
        cluster = replace(cluster, new_backup_repository=True)
    if take_over:
        if not is_copy(cluster.backup_series):
            raise Conflict(
                "this cluster has no backups to take over: it was not restored on a new machine, or has taken "
                "them over already"
            )
        writer = cluster.backup_series[cluster.backup_series.rindex("/") :]
        for volume in list(tx.view.volumes()):
            if volume.backups.series.endswith(writer):
                successor = take_over_volume(volume)
                if destination_of(tx.view, volume) and volume.node_id:  # a backup records the takeover
                    successor = replace(successor, backups=replace(successor.backups, asked=tx.now))
                tx.put(successor)
        cluster = replace(cluster, backup_series=taken_over(cluster.backup_series))
    tx.put(cluster)
    return cluster


def end_restore(tx: Transaction, cluster: Cluster, service_ids: Collection[str]) -> Cluster:
    """Let a restored cluster start these services, and make its own backups."""
    remaining = {service.id for service in tx.view.services()}.difference(service_ids)
    held = tuple(id for id in cluster.unrestored_services if id in remaining)
    cluster = replace(cluster, restoring=False, unrestored_services=held)
    tx.put(cluster)
    return cluster


def withholds_state(cluster: Cluster) -> bool:
    """Return whether the cluster must not send its state by itself, because it is an incomplete copy. A further
    recovery would have to choose between that and the original."""
    return cluster.restoring or (bool(cluster.unrestored_services) and is_copy(cluster.backup_series))


def expects_repository(view: View, volume: Volume, to: str) -> bool:
    """Return whether the cluster has used the destination `to` before, so that a missing repository is an error.

    Other volumes and the state count too: a repository that a new volume created would hide the loss from them. A
    directory may be local to each node, so it counts only for the same node. No backup creates the cluster's data
    repository."""
    backup = backup_settings(volume, view.settings)
    if backup is not None and in_data_repository(backup, view.settings):
        return True
    if volume.backups.new_repository:
        return False
    remote = not to.startswith("/")
    if any(
        other.backups.destination == to and (remote or other.node_id == volume.node_id)
        for other in view.volumes()
    ):
        return True
    cluster, home = view.cluster, view.node(volume.node_id)
    if cluster is None or cluster.spec.backup is None or cluster.new_backup_repository:
        return False
    leads = home is not None and home.manager_status is not None and home.manager_status.leader
    return cluster.spec.backup.to == to and (remote or leads)
