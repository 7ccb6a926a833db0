"""Read a volume's state from its record, for `why`, events, metrics and the web UI."""

from __future__ import annotations

from collections.abc import Mapping

from pyswarm.objects import Reason, Volume
from pyswarm.status.reasons import backup_failure, copy_failure


def failures(volume: Volume) -> Mapping[str, Reason]:
    """Return why the volume's last `backup` and last `copy` failed, if its spec asks for them."""
    found = {
        "backup": backup_failure(volume.backups) if volume.spec.backup is not None else None,
        "copy": copy_failure(volume) if volume.spec.copies > 1 else None,
    }
    return {kind: why for kind, why in found.items() if why is not None}


def failing(volume: Volume) -> Mapping[str, str]:
    """Return the texts of `failures`."""
    return {kind: why.text for kind, why in failures(volume).items()}


def on_its_way(volume: Volume) -> str:
    """Return `moving` or `restoring`; "" if the volume is doing neither."""
    return "" if volume.move is None else "restoring" if volume.move.snapshot else "moving"


def copied_at(volume: Volume) -> float:
    """Return the time of the volume's newest copy; 0 if it has none."""
    return max((copy.at for copy in volume.copies), default=0.0)
