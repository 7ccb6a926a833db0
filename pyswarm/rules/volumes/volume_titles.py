"""Names volumes in messages as their Compose file does. An advised command needs the real name instead."""

from __future__ import annotations

from collections.abc import Sequence

from pyswarm.docker.labels import KEPT_OF
from pyswarm.objects import SLOT_OF_LABEL, Volume
from pyswarm.rules.bundles.names import PATH_LABEL
from pyswarm.rules.volumes.volume_owners import inherited_at


def bound_path(volume: Volume) -> str | None:
    """Return the relative bind that the volume stands for, such as `./data`."""
    labels = volume.spec.labels
    if SLOT_OF_LABEL in labels or KEPT_OF in labels:
        return None  # only its name tells it from the other volumes with that path
    return labels.get(PATH_LABEL)


def describe_volume(volume: Volume) -> str:
    """Return `./data`, `the anonymous volume of shop_db at /data` or `volume shop_data`."""
    return bound_path(volume) or inherited_at(volume) or f"volume {volume.spec.name}"


def describe_volumes(volumes: Sequence[Volume]) -> str:
    """List one or more volumes. The anonymous volumes of a service's replicas appear once."""
    *others, last = dict.fromkeys(map(describe_volume, volumes))
    return f"{', '.join(others)} and {last}" if others else last
