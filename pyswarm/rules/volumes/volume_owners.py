"""Names an inherited volume after its owner, and shows the owner in the volume's labels. Does no I/O.

Decisions use `Volume.owner`. The labels are for filters."""

from dataclasses import replace

from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Volume, VolumeOwner
from pyswarm.objects.anonymous_volumes import (
    LEFT_ON_LABEL,
    OWNER_REPLICA_LABEL,
    OWNER_SERVICE_LABEL,
    PATH_LABEL,
    RENEWED_LABEL,
    clean_path,
)
from pyswarm.specs import Driver, VolumeSpec

_LABELS = OWNER_SERVICE_LABEL, OWNER_REPLICA_LABEL, PATH_LABEL, RENEWED_LABEL


def display_name(volume: Volume) -> str:
    """Return the name that users see and may type. For an inherited volume that is `shop_db:/data`, or
    `shop_db.2:/data` beyond the first replica. For a node's directory it is the path."""
    if (owner := volume.owner) is None:
        return volume.node_path or volume.spec.name
    return f"{owner.service}{'' if owner.replica == '1' else f'.{owner.replica}'}:{owner.path}"


def answers_to(volume: Volume, ref: str) -> bool:
    """Return whether `ref` is `SERVICE[.REPLICA]:PATH` and names the volume's owner, or is its node's directory."""
    if volume.node_path:
        return ref.startswith("/") and clean_path(ref) == volume.node_path
    owner, (replica, _, path) = volume.owner, ref.partition(":")
    if owner is None or clean_path(path) != owner.path:
        return False
    return replica == f"{owner.service}.{owner.replica}" or (replica == owner.service and owner.slot <= 1)


def inherited_at(volume: Volume) -> str:
    """Return how a sentence describes an inherited volume, or "" for any other volume."""
    return f"the anonymous volume of {owner.service} at {owner.path}" if (owner := volume.owner) else ""


def inherited_volume(name: str, stack: str, owner: VolumeOwner) -> Volume:
    """Return the record of a new inherited volume, still without an id and a home node."""
    spec = VolumeSpec(name=name, labels=stack_labels(stack), driver=Driver(name="local"))
    return with_owner(Volume(id="", spec=spec), owner)


def with_owner(volume: Volume, owner: VolumeOwner | None) -> Volume:
    """Return the volume with this owner, and with labels that say the same."""
    labels = {key: value for key, value in volume.spec.labels.items() if key not in _LABELS}
    if owner is None:
        labels.pop(LEFT_ON_LABEL, None)
    else:
        values = owner.service, owner.replica, owner.path, owner.renewed
        labels |= {key: str(value) for key, value in zip(_LABELS, values, strict=True) if value}
    return replace(volume, owner=owner, spec=replace(volume.spec, labels=labels))
