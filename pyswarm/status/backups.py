"""Choose the backup to restore, for one volume or for a consistency group. Does no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pyswarm.api.node_commands import Backup
from pyswarm.clock import rfc3339
from pyswarm.errors import NotFound

LATEST = "latest"


def choose_backup(backups: Sequence[Backup], wanted: str) -> Backup:
    """Return the backup whose id starts with `wanted`, or the newest backup if `wanted` is "latest". `backups` are
    sorted oldest first. Raises NotFound.

    "latest" skips backups that are marked as provisional, unless there are no others. The first scheduled backups of a
    new volume have that mark, so that they do not hide the backups of a removed volume with the same name."""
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
    """Choose the backups from which to restore a group of volumes together: one for each volume, all taken at the same
    time. Raises NotFound.

    That time is the time of the backup that the user asked for: the one with the id `wanted`, of the volume whose name
    is in `named`. If `wanted` is "latest", it is the newest time at which all the volumes have a backup."""
    by_time = {name: {each["time"]: each for each in own} for name, own in backups.items()}
    complete = [each for each in backups[named] if all(each["time"] in own for own in by_time.values())]
    if wanted == LATEST and all(own and not any(each["series"] for each in own) for own in backups.values()):
        return {name: own[-1] for name, own in backups.items()}  # 0.2.0 backed up each volume separately
    chosen = choose_backup(complete if wanted == LATEST and complete else backups[named], wanted)
    if missing := [name for name, own in by_time.items() if chosen["time"] not in own]:
        raise NotFound(
            f"{', '.join(missing)} has no backup from the same moment as backup {chosen['id'][:8]} of "
            f"{named}: choose another backup, or restore only this volume with `pyswarm volume restore "
            f"--only {named}`"
        )
    return {name: own[chosen["time"]] for name, own in by_time.items()}
