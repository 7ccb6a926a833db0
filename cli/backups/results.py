"""The data of the results of the commands for volumes and databases."""

from collections.abc import Iterable, Sequence
from typing import TypedDict

from pyswarm.objects import Volume
from pyswarm.operations.volumes.copies import ReplacedData


class PreviousData(TypedDict):
    """Where the data is that a command has replaced: in a restore point, or else in another volume."""

    volume: str
    restore_point: str | None
    kept_in: str | None


class ChangedVolume(TypedDict):
    volume: str
    node_id: str
    """The node that has the data, or is getting it."""
    previous: Sequence[PreviousData]


class RestoredVolume(ChangedVolume):
    restore_point: str | None
    """None for a backup that the node has looked up itself."""


class RestoredPath(TypedDict):
    path: str
    restore_point: str
    changes: int
    overwritten: str | None
    """The restore point with the files as they were before."""


class VolumePointId(TypedDict):
    volume: str
    restore_point: str


class BackedUp(TypedDict):
    backups: Sequence[VolumePointId]


class Purged(TypedDict):
    purged: Sequence[VolumePointId]


class VerifiedBackup(VolumePointId):
    time: str
    size: int
    has_checksum: bool


class ChangedDatabase(TypedDict):
    service: str
    previous: Sequence[PreviousData]


def list_previous(replaced: Iterable[ReplacedData]) -> list[PreviousData]:
    return [
        PreviousData(volume=data.volume.spec.name, restore_point=data.point_id, kept_in=data.kept_in or None)
        for data in replaced
    ]


def describe_volume(volume: Volume, replaced: Iterable[ReplacedData]) -> ChangedVolume:
    node_id = volume.move.to if volume.move else volume.node_id
    return ChangedVolume(volume=volume.spec.name, node_id=node_id, previous=list_previous(replaced))


def describe_backups(volumes: Iterable[Volume]) -> BackedUp:
    points = [VolumePointId(volume=v.spec.name, restore_point=v.backups.snapshot) for v in volumes]
    return BackedUp(backups=points)
