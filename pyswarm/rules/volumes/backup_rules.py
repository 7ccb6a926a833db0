"""Decides where a volume is backed up, and which of its backups to restore. Does no I/O."""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Literal

from pyswarm.api.node_commands import AttachPath, Backup
from pyswarm.docker.labels import BACKUP_LABEL, KEPT_OF
from pyswarm.errors import Invalid, NotFound
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.backups.reference import LATEST, BackupReference, restore_command
from pyswarm.rules.backups.secret_file import variables_in
from pyswarm.rules.backups.series import is_copy, latest_series, same_writer, series_at, times_by_series
from pyswarm.rules.data.engines import POSTGRESQL
from pyswarm.rules.volumes.changed_files import holds_changed_file
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.specs import BACKUP_KEYS, BackupSpec, ClusterSpec, DataBackupSpec, ServiceSpec

Exclusion = Literal["opted-out", "per-node", "external", "kept", "unused"]
"""Why the cluster's backups leave a volume out. An `external` volume has the driver option `type` or `device`."""
EXCLUSION_CAUSES: Mapping[Exclusion, str] = {
    "per-node": "each node has its own data",
    "external": "its driver options name a type or device",
    "kept": "it holds the replaced data of another volume",
    "unused": "no service writes to it any more, or it has opted out",
}
KEEP_ALL: Mapping[str, str] = {"last": "all"}
"""The `keep` of a request that turns pruning off. It is stored as an empty `keep`."""
DEFAULT_SCHEDULE = DataBackupSpec(
    every=86_400.0, keep={"last": "5", "daily": "7", "weekly": "4", "monthly": "6"}
)
NO_OVERRIDES = BackupSpec(to="", secret="", inherited=BACKUP_KEYS)
"""What a volume without backup settings has."""
OPTED_OUT = "it has opted out with `backup: false`; remove that to make backups or to use earlier ones"


def backup_settings(volume: Volume, cluster: ClusterSpec) -> BackupSpec | None:
    """Return a volume's effective backup settings: the cluster's, overridden key by key. None means no backups.

    A volume without a home node has no data to back up yet, but can be restored."""
    own, shared = volume.spec.backup or NO_OVERRIDES, data_settings(cluster)
    if not own.to:
        if shared is None or exclusion(volume):
            return None
        # Only together: the cluster's password must not be sent to another destination.
        own = replace(own, to=shared.to, secret=shared.secret)
    schedule = shared or DEFAULT_SCHEDULE
    return replace(own, inherited=(), **{key: getattr(schedule, key) for key in own.inherited})


def exclusion(volume: Volume) -> Exclusion | None:
    """Return why the cluster's settings do not apply to a volume without its own destination, or None if they do."""
    spec = volume.spec
    if spec.labels.get(BACKUP_LABEL) == "false":
        return "opted-out"
    if volume.is_unused:
        return "unused"
    if spec.driver.options.get("type") or spec.driver.options.get("device"):
        return "external"
    if (spec.per_node and not holds_changed_file(volume)) or (volume.scattered and not volume.node_id):
        return "per-node"
    return "kept" if KEPT_OF in spec.labels else None


def as_used_by(volume: Volume, users: Iterable[ServiceSpec]) -> Volume:
    """Return the volume marked as scattered if a global service mounts it and it has no home node. The tasks of such a
    service leave no trace in the record. The result is for display, and must not be stored."""
    is_global = any(spec.mode.kind.startswith("global") for spec in users)
    return replace(volume, scattered=True) if is_global and not volume.node_id else volume


def data_settings(cluster: ClusterSpec) -> BackupSpec | None:
    """Return the settings of the data repository, which holds volumes and images, or None if the cluster has none.

    The secret that they name is the state's. Nodes must get only `data_secret` of its content."""
    state, data = cluster.backup, cluster.data_backup
    if state is None or not state.to or data is None:
        return None
    return BackupSpec(
        to=data_location(state.to),
        secret=state.secret,
        every=data.every,
        keep=data.keep,
        point_in_time=data.point_in_time,
    )


def attach_request(volume: Volume, cluster: ClusterSpec) -> AttachPath:
    """Return the command that precedes any work on the node's directory that the volume stands for."""
    return AttachPath(
        name=volume.spec.name,
        path=volume.node_path,
        destination=cluster.backup.to.removeprefix("local:") if cluster.backup else "",
        must_exist=not volume.gets_new_data,
    )


def log_retention(volume: Volume, cluster: ClusterSpec) -> float:
    """Return the seconds for which the log of the volume's PostgreSQL is kept, or 0 if none is saved."""
    settings = backup_settings(volume, cluster)
    return settings.point_in_time if settings is not None and holds_postgresql(volume) else 0.0


def is_current_log(volume: Volume, cluster: ClusterSpec) -> bool:
    """Return whether the recorded history is that of the volume's present data, home node and destination."""
    log, generation, settings = volume.log, generation_of(volume), backup_settings(volume, cluster)
    if not log.history or settings is None or not settings.point_in_time:
        return False
    return (log.generation, log.epoch, log.destination) == (generation.id, generation.epoch, settings.to)


def has_log_base(volume: Volume) -> bool:
    """Return whether the recorded history has a base copy."""
    log, backups = volume.log, volume.backups
    return bool(log.history) and backups.tried_history == log.history and backups.at >= log.since


def find_logged_stack(volume: Volume) -> str:
    """Return the stack to restore after a loss of the volume, or "". A volume's own restore replays no log."""
    return stack_of(volume) if volume.log.history else ""


def has_postgresql_files(volume: Volume) -> bool:
    return POSTGRESQL.name in (content.database.engine for content in volume.contents if content.database)


def holds_postgresql(volume: Volume) -> bool:
    """Return whether the volume has a PostgreSQL whose log can be saved."""
    return has_postgresql_files(volume) and not (volume.is_scratch or volume.node_path)


def log_location(volume_name: str, backup: BackupSpec, cluster: ClusterSpec) -> str:
    """Return the location of the repository for a volume's log. It has the password of the volume's backups."""
    is_shared = in_data_repository(backup, cluster)
    return _below(cluster.backup.to if cluster.backup and is_shared else backup.to, f"log-{volume_name}")


def keeps_all(cluster: ClusterSpec) -> bool:
    """Return whether no backup of the state, a volume or an image is deleted from the cluster's destination."""
    return cluster.data_backup is not None and not cluster.data_backup.keep


def in_data_repository(backup: BackupSpec, cluster: ClusterSpec) -> bool:
    """Return whether a volume's settings name the cluster's data repository."""
    state = cluster.backup
    return state is not None and (backup.to, backup.secret) == (data_location(state.to), state.secret)


def data_location(destination: str) -> str:
    """Return the location of the data repository at a cluster's destination."""
    return _below(destination, "volumes")


def _below(destination: str, name: str) -> str:
    scheme, _, rest = destination.partition(":")
    if scheme in ("b2", "azure", "gs", "swift") and ":" not in rest:  # only a bucket
        return f"{destination}:{name}"
    return f"{destination}{name}" if destination.endswith((":", "/")) else f"{destination}/{name}"


def data_secret(secret: str) -> str:
    """Return restic's variables for the data repository, given those for the state's.

    Its password is derived one-way, because the state's password gives control of the cluster. Raises Invalid unless
    the password is given as RESTIC_PASSWORD alone."""
    variables = variables_in(secret)
    password = variables.pop("RESTIC_PASSWORD", "")
    if not password or any(name.startswith("RESTIC_PASSWORD") for name in variables):
        raise Invalid(
            "the secret of the cluster's backups needs a line RESTIC_PASSWORD=..., and no password file or command"
        )
    variables["RESTIC_PASSWORD"] = _data_password(password)
    return "".join(f"{name}={value}\n" for name, value in variables.items())


@lru_cache(maxsize=4)
def _data_password(password: str) -> str:
    """Derive the password slowly, so that a worker cannot test guesses quickly. Backups depend on these parameters."""
    return hashlib.scrypt(password.encode(), salt=b"pyswarm-volumes", n=16384, r=8, p=1, dklen=32).hex()


def latest_candidates(backups: Sequence[Backup], series: str, at: int | None = None) -> Sequence[Backup]:
    """Return the backups whose newest is "latest" for the volume that writes `series`. Raises NotFound if they could be
    those of several volumes, or if all are newer than the Unix time `at`.

    A provisional backup is of a volume that may be the empty successor of a lost one, so only a time selects it."""
    if at is not None:
        backups = [each for each in backups if not each["provisional"] or each["time"] < at + 1] or backups
    times = times_by_series((each["series"], each["time"]) for each in backups)
    chosen = latest_series(times, series)
    own = [each for each in backups if each["series"] in chosen]
    if at is None and own and all(each["provisional"] for each in own):
        chosen = list(times)
    if len(chosen) > 1:
        newest = {each["series"]: each for each in backups}
        choices = ", ".join(
            f"{newest[id]['id'][:8]} ({'a copy, ' if is_copy(id) else ''}{rfc3339(newest[id]['time'])[:16]})"
            for id in chosen
        )
        raise NotFound(f"several volumes of this name have backups: choose one with --snapshot: {choices}")
    if at is None or not chosen:
        return [each for each in backups if same_writer(each["series"], chosen[0])]
    if not (ids := series_at(times, chosen[0], at)):
        raise NotFound(
            t"the volume has no backup from {rfc3339(at)[:19]}Z or earlier: `pyswarm volume backups` lists them"
        )
    return [each for each in backups if each["series"] in ids and each["time"] < at + 1]


def choose_backup(backups: Sequence[Backup], wanted: str, series: str = "") -> Backup:
    """Return the backup that `wanted` names (see `BackupReference`) for the volume that writes `series`. `backups`
    are sorted oldest first. Raises NotFound."""
    reference = BackupReference.parse(wanted)
    if reference.snapshot == LATEST:
        found = latest_candidates(backups, series, reference.at)[-1:]
    else:
        found = [each for each in backups if each["id"].startswith(reference.snapshot)]
    if len(found) != 1:
        last = (
            ", ".join(f"{each['id'][:8]} ({rfc3339(each['time'])[:16]})" for each in backups[-5:]) or "none"
        )
        raise NotFound(
            f"{len(found) or 'no'} backups match the id {reference.snapshot!r}; the most recent are: {last}"
        )
    return found[0]


def choose_group(
    backups: Mapping[str, Sequence[Backup]],
    named: str,
    wanted: str,
    series: str = "",
    *,
    target: str = "",
    node: str = "",
) -> Mapping[str, Backup]:
    """Choose one backup for each volume of a group, so that all were taken at the same time. Raises NotFound.

    `wanted` is the id of a backup of the volume `named`. The other volumes get their backups from the same time. If
    `wanted` is "latest", the newest time at which every volume has a backup is used. `series` is that of `named`.

    The error's advice repeats the restore's `node`, and its `target` volume if that is not `named`."""
    by_time = {
        name: {each["time"]: each for each in volume_backups} for name, volume_backups in backups.items()
    }
    reference = BackupReference.parse(wanted)
    latest = reference.snapshot == LATEST
    candidates = latest_candidates(backups[named], series, reference.at) if latest else backups[named]
    complete = [
        each
        for each in candidates
        if all(each["time"] in volume_backups for volume_backups in by_time.values())
    ]
    if latest and all(map(_were_made_separately, backups.values())):
        return {name: choose_backup(volume_backups, wanted) for name, volume_backups in backups.items()}
    chosen = choose_backup(complete if latest and complete else candidates, wanted, series)
    if missing := [name for name, volume_backups in by_time.items() if chosen["time"] not in volume_backups]:
        alone = restore_command(target or named, reference, node=node, only=True)
        raise NotFound(
            f"volume {', '.join(missing)} has no backup from the same moment as backup {chosen['id'][:8]} of "
            f"{named}: choose another backup, or restore only this volume with `{alone}`"
        )
    return {name: volume_backups[chosen["time"]] for name, volume_backups in by_time.items()}


def _were_made_separately(backups: Sequence[Backup]) -> bool:
    """Return whether a volume has only snapshots from before 0.3.0, which share no moment with other volumes'."""
    return bool(backups) and not any(backup["series"] for backup in backups)
