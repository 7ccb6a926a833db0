"""Choose the backup to restore, for one volume or for a group of volumes that are backed up together. Does no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pyswarm.api.node_commands import Backup
from pyswarm.clock import rfc3339
from pyswarm.errors import NotFound

LATEST = "latest"


def choose_backup(backups: Sequence[Backup], wanted: str) -> Backup:
    """Return the backup whose id starts with `wanted`, or the newest backup if `wanted` is "latest". `backups` are
    sorted oldest first. Raises NotFound.

    "latest" skips provisional backups, unless there are no others. A new volume's first scheduled backups are
    provisional. So if a volume was removed and then recreated under the same name, "latest" still selects the old
    volume's data."""
    if wanted in ("", LATEST):
        found = ([each for each in backups if not each["provisional"]] or backups)[-1:]
    else:
        found = [each for each in backups if each["id"].startswith(wanted)]
    if len(found) != 1:
        last = (
            ", ".join(f"{each['id'][:8]} ({rfc3339(each['time'])[:16]})" for each in backups[-5:]) or "none"
        )
        raise NotFound(f"{len(found) or 'no'} backups match the id {wanted!r}; the most recent are: {last}")
    return found[0]


def choose_group(backups: Mapping[str, Sequence[Backup]], named: str, wanted: str) -> Mapping[str, Backup]:
    """Choose one backup for each volume of a group, so that all were taken at the same time. Raises NotFound.

    `wanted` is the id of a backup of the volume `named`. The other volumes get their backups from the same time. If
    `wanted` is "latest", the newest time at which every volume has a backup is used."""
    by_time = {
        name: {each["time"]: each for each in volume_backups} for name, volume_backups in backups.items()
    }
    complete = [
        each
        for each in backups[named]
        if all(each["time"] in volume_backups for volume_backups in by_time.values())
    ]
    if wanted == LATEST and all(
        volume_backups and not any(each["series"] for each in volume_backups)
        for volume_backups in backups.values()
    ):
        # 0.2.0 backed up each volume separately.
        return {name: volume_backups[-1] for name, volume_backups in backups.items()}
    chosen = choose_backup(complete if wanted == LATEST and complete else backups[named], wanted)
    if missing := [name for name, volume_backups in by_time.items() if chosen["time"] not in volume_backups]:
        raise NotFound(
            f"volume {', '.join(missing)} has no backup from the same moment as backup {chosen['id'][:8]} of "
            f"{named}: choose another backup, or restore only this volume with `pyswarm volume restore "
            f"--only {named}`"
        )
    return {name: volume_backups[chosen["time"]] for name, volume_backups in by_time.items()}
