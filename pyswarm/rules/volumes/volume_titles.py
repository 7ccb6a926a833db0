"""Names volumes in messages as their Compose file does. An advised command needs the real name instead."""

from collections.abc import Sequence

from pyswarm.docker.labels import KEPT_OF
from pyswarm.identity.mentions import mention
from pyswarm.objects import SLOT_OF_LABEL, Volume
from pyswarm.rules.bundles.names import PATH_LABEL
from pyswarm.rules.volumes.volume_owners import display_name, inherited_at
from pyswarm.status.phrases import Phrase, join, phrase


def bound_path(volume: Volume) -> str | None:
    """Return the bind that the volume stands for, such as `./data` or `/srv/data`."""
    labels = volume.spec.labels
    if SLOT_OF_LABEL in labels or KEPT_OF in labels:
        return None  # only its name tells it from the other volumes with that path
    return volume.node_path or labels.get(PATH_LABEL)


def describe_volume(volume: Volume) -> str:
    """Return `./data`, `the anonymous volume of shop_db at /data` or `volume shop_data`."""
    return bound_path(volume) or inherited_at(volume) or f"volume {volume.spec.name}"


def mention_name(volume: Volume) -> Phrase:
    """Return the name that users may type, for a volume that the reader may not see."""
    return mention(volume, display_name(volume))


def mention_volume(volume: Volume) -> Phrase:
    """Return `describe_volume` for a volume that the reader may not see."""
    title = bound_path(volume) or inherited_at(volume)
    return mention(volume, title) if title else phrase("volume {}", mention(volume))


def mention_volumes(volumes: Sequence[Volume]) -> Phrase:
    """List one or more volumes. The anonymous volumes of a service's replicas appear once."""
    *others, last = dict.fromkeys(map(mention_volume, volumes))
    return phrase("{} and {}", join(", ", others), last) if others else last
