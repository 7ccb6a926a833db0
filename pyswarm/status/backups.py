"""Choose the backup to restore, for one volume or for a group of volumes that are backed up together. Does no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pyswarm.api.node_commands import Backup
from pyswarm.clock import rfc3339
from pyswarm.errors import NotFound
from pyswarm.status.backup_series import is_copy, latest_series, same_writer, times_by_series

LATEST = "latest"


def latest_candidates(backups: Sequence[Backup], series: str) -> Sequence[Backup]:
    """Return the backups whose newest is "latest" for the volume that writes `series`. Raises NotFound if they could be
    those of several volumes.

    Provisional backups are skipped, unless there are no others. A new volume's first scheduled backups are provisional.
    So if a volume was removed and then recreated under the same name, "latest" still selects the old volume's data."""
    backups = [each for each in backups if not each["provisional"]] or backups
    chosen = latest_series(times_by_series((each["series"], each["time"]) for each in backups), series)
    if len(chosen) > 1:
        newest = {each["series"]: each for each in backups}
        choices = ", ".join(
            f"{newest[id]['id'][:8]} ({'a copy, ' if is_copy(id) else ''}{rfc3339(newest[id]['time'])[:16]})"
            for id in chosen
        )
        raise NotFound(f"several volumes of this name have backups: choose one with --snapshot: {choices}")
    return [each for each in backups if same_writer(each["series"], chosen[0])]


def choose_backup(backups: Sequence[Backup], wanted: str, series: str = "") -> Backup:
    """Return the backup whose id starts with `wanted`, or the "latest" for the volume that writes `series`. `backups`
    are sorted oldest first. Raises NotFound."""
    if wanted in ("", LATEST):
        found = latest_candidates(backups, series)[-1:]
    else:
        found = [each for each in backups if each["id"].startswith(wanted)]
    if len(found) != 1:
        last = (
            ", ".join(f"{each['id'][:8]} ({rfc3339(each['time'])[:16]})" for each in backups[-5:]) or "none"
        )
        raise NotFound(f"{len(found) or 'no'} backups match the id {wanted!r}; the most recent are: {last}")
    return found[0]


def choose_group(
    backups: Mapping[str, Sequence[Backup]], named: str, wanted: str, series: str = ""
) -> Mapping[str, Backup]:
    """Choose one backup for each volume of a group, so that all were taken at the same time. Raises NotFound.

    `wanted` is the id of a backup of the volume `named`. The other volumes get their backups from the same time. If
    `wanted` is "latest", the newest time at which every volume has a backup is used. `series` is that of `named`."""
    by_time = {
        name: {each["time"]: each for each in volume_backups} for name, volume_backups in backups.items()
    }
    candidates = latest_candidates(backups[named], series) if wanted == LATEST else backups[named]
    complete = [
        each
        for each in candidates
        if all(each["time"] in volume_backups for volume_backups in by_time.values())
    ]
    if wanted == LATEST and all(
        volume_backups and not any(each["series"] for each in volume_backups)
        for volume_backups in backups.values()
    ):
        # 0.2.0 backed up each volume separately.
        return {name: volume_backups[-1] for name, volume_backups in backups.items()}
    chosen = choose_backup(complete if wanted == LATEST and complete else candidates, wanted, series)
    if missing := [name for name, volume_backups in by_time.items() if chosen["time"] not in volume_backups]:
        raise NotFound(
            f"volume {', '.join(missing)} has no backup from the same moment as backup {chosen['id'][:8]} of "
            f"{named}: choose another backup, or restore only this volume with `pyswarm volume restore "
            f"--only {named}`"
        )
    return {name: volume_backups[chosen["time"]] for name, volume_backups in by_time.items()}
