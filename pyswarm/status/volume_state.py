"""How a volume is, by its record: one answer for `why`, events, metrics and the page; pure."""

from __future__ import annotations

from collections.abc import Mapping

from pyswarm.objects import Volume


def failing(volume: Volume) -> Mapping[str, str]:
    """Why its last `backup`, and its last `copy`, came to nothing, as far as it is to have any."""
    found = {
        "backup": volume.backups.trouble if volume.spec.backup is not None else "",
        "copy": volume.copy_trouble if volume.spec.copies > 1 else "",
    }
    return {what: why for what, why in found.items() if why}


def on_its_way(volume: Volume) -> str:
    """`moving` or `restoring`; "" for one that stays as it is."""
    return "" if volume.move is None else "restoring" if volume.move.snapshot else "moving"


def copied_at(volume: Volume) -> float:
    """The moment that its newest copy is of; 0 without any."""
    return max((copy.at for copy in volume.copies), default=0.0)
