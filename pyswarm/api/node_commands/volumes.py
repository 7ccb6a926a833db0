"""Node commands for volumes, their restore points, and their transfer between nodes."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import NotRequired, TypedDict

from pyswarm.api.node_commands.request import NodeRequest, Nothing, Pruned, Struct
from pyswarm.plumbing.message import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ListVolumes(NodeRequest[Sequence[Struct]]):
    """List the node's volumes in the Engine API's format, without its restore points."""

    verb = "volume.ls"


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeCopies(NodeRequest[Sequence[Struct]]):
    """Describe the node's local data of each volume: `Name`, `Size`, `Writer` (the task that last wrote to it),
    `WrittenAt`, `Generation` and, for a replica, `CopiedAt` (when its snapshot was taken)."""

    verb = "volume.copies"
    names: tuple[str, ...] = ()
    sizes: bool = True
    """Whether to measure the volumes, which walks all their files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeVolume(NodeRequest[bool]):
    """Create an empty volume before a container mounts it. Returns whether it is new."""

    verb = "volume.create"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveVolume(NodeRequest[Struct]):
    """Turn a volume into a restore point. Returns a description of the volume as it was before the removal, in the
    format of `VolumeCopies`."""

    verb = "volume.rm"
    name: str
    force: bool = False
    moved: bool = False
    """Whether the volume is being removed because it has moved to another node, and not because a user asked."""


class KeptVolume(TypedDict):
    """The data of a restore point. See `pyswarm.rules.volumes.kept_data`."""

    name: str
    labels: Mapping[str, str]
    at: float


@dataclass(frozen=True, slots=True, kw_only=True)
class ListKeptVolumes(NodeRequest[list[KeptVolume]]):
    verb = "volume.kept"


@dataclass(frozen=True, slots=True, kw_only=True)
class GiveUpVolume(NodeRequest[KeptVolume | None]):
    """Turn a removed volume's data into a restore point, and return that if there is one. A newer volume of that name
    is left alone. Both times are by the leader's clock."""

    verb = "volume.trash-removed"
    name: str
    volume_id: str
    removed_at: float
    sent_at: float
    skips_trash: bool = False
    """Whether to delete the data for good instead."""
    kept_as: str = ""
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    """With `kept_as`: the restore point's name and labels. A leader of 0.10.0 leaves them to the node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneVolumes(NodeRequest[Pruned]):
    """Sent only by clients of 0.10.0."""

    verb = "volume.prune"
    all: bool = False
    keep: tuple[str, ...] = ()
    only: tuple[str, ...] = ()
    """If not empty, prune only the volumes with these names."""


Still = Mapping[str, Sequence[str]]
"""The hook commands for a volume's snapshot. The key `before` has the command to run before the volume's containers are
paused, and the key `after` has the command to run afterwards."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendVolume(NodeRequest[Nothing]):
    """Send a volume's data to another node, as one of a series of incremental transfers.

    The field `number` is the id of this transfer, and the field `since` is the id of an earlier one. Only the changes
    since that earlier transfer are sent. The data is streamed in chunks, each labelled with the part of the transfer
    that it belongs to."""

    verb = "volume.send"
    name: str
    number: str
    since: str = ""
    to: str = ""
    """The id of the receiving node."""
    at: str = ""
    """The address at which the receiving node listens. If it is unreachable, the chunks are returned to the caller
    instead."""
    staged: bool = False
    """Instead of the live volume, send the snapshot that `SnapshotVolumes` has prepared for the same transfer id
    (`number`)."""
    moving: bool = False
    """Whether the volume is leaving this node, which must be possible even if its disk is full."""


class Frozen(TypedDict):
    """The result of a command that copies volumes while their containers are paused."""

    unsaved: NotRequired[Sequence[str]]
    """Why the copy lacks writes that a server such as Redis has only in memory."""
    at: NotRequired[float]
    """For a checkpoint: the time of its data. A node of 0.10.0 does not say."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotVolumes(NodeRequest[Frozen]):
    """Take snapshots of several volumes, pausing their containers only once. To send a snapshot to another node, the
    caller then issues `SendVolume` with the same transfer id (the field `number`).

    When the snapshots are ready, the agent replies with one data message: the length of the pause in seconds. It keeps
    the snapshots until the caller ends this command's input stream or the connection is lost.
    """

    verb = "volume.snapshot"
    number: str
    since: Mapping[str, str]
    """The id of each volume's previous transfer, by volume name."""
    hooks: Mapping[str, Still]


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckpointVolumes(NodeRequest[Frozen]):
    """Copy volumes into new kept volumes, all from one snapshot. Raises NoSpace if that would cost too much."""

    verb = "volume.checkpoint"
    copies: Mapping[str, str]
    """The name of each volume's copy, by the volume's name."""
    hooks: Mapping[str, Still]
    max_files: int
    max_bytes: int
    """Applies only to a disk without reflinks."""
    dry_run: bool = False
    is_last_resort: bool = False
    """Whether nothing else can save the data, so that the copy may leave less room on the disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiveVolume(NodeRequest[Nothing]):
    """Receive a volume transfer: the chunks that `SendVolume` produces follow this command."""

    verb = "volume.receive"
    name: str
    number: str
    since: str = ""
    source: str = ""
    """The id of the sending node, which may also deliver the data over a direct connection."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasureVolume(NodeRequest[int]):
    """Return the number of bytes that a volume takes on the node's disk."""

    verb = "volume.measure"
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeSpace(NodeRequest[Nothing]):
    """Check that the node has enough free disk space for a whole copy of a volume, and fail if not."""

    verb = "volume.space"
    name: str
    size: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasureRoomForCopy(NodeRequest[int]):
    """Return the bytes that a copy of a stack may still take without displacing anything. They may be negative."""

    verb = "volume.room"
    name: str = ""
    """A volume that is being filled with one. The other stacks' restore points then stay for the next minute."""


class Digest(TypedDict):
    digest: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DigestVolume(NodeRequest[Digest]):
    verb = "volume.digest"
    name: str
    arriving: bool = False
    """Compute the digest of the incoming copy, which a transfer is writing, instead of the volume's current data."""
    links: bool = True
    """Include each file's hard link count."""
    of: str = ""
    """If set, compute the digest of the data as it was sent in the transfer with this id."""


class Settled(TypedDict):
    kept: str
    """The name of a separate volume in which the node preserved the data that was replaced; "" if it preserved none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SettleVolume(NodeRequest[Settled]):
    """Finish a transfer: replace the volume's data on this node with the copy that the node has received."""

    verb = "volume.settle"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    copied: float = 0.0
    """If not 0, the copy that this node has received is stored as a standby replica, while another node keeps the
    volume's live data. The value is then the Unix time of the snapshot that the copy was made from."""
    generation: Struct | None = None
    """The generation of the received data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SettleVolumes(NodeRequest[Mapping[str, str]]):
    """Finish the transfers of several volumes that must stay consistent with each other. On this node, each volume's
    data is replaced with the copy that the node has received, either for all the volumes or for none.

    The node may preserve a volume's old data as a separate volume (see `SettleVolume`). The result maps each volume's
    name to the name of that separate volume."""

    verb = "volume.settle-group"
    labels: Mapping[str, Mapping[str, str]]
    """The labels of each volume, by volume name."""
    copied: float
    generations: Mapping[str, Struct] = field(default_factory=dict[str, Struct])
    """The generation of each received copy, by volume name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveVolume(NodeRequest[Frozen]):
    """Stream a point-in-time tar archive of a volume."""

    verb = "volume.save"
    name: str
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    others: Mapping[str, Still] = field(default_factory=dict[str, Still])
    """Further volumes to archive from the same point in time as the volume in the field `name`. Their archives are
    streamed after that volume's, and each chunk carries the name of its volume."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadVolume(NodeRequest[Settled]):
    """Create a volume from the tar archive that follows."""

    verb = "volume.load"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepReplica(NodeRequest[Nothing]):
    """Protect the node's replica of a volume from being deleted. If the node later receives a new copy of the volume,
    it saves the replica's data as a separate volume, whose name ends in `.kept-DATE`."""

    verb = "volume.keep-replica"
    name: str
    unless_marked: bool = False
    """Leave a replica alone that is marked with its generation, because the node can then judge it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscardVolume(NodeRequest[Nothing]):
    """Abandon a volume transfer: delete the copy that the node has received so far, whether complete or not. This
    applies only until `SettleVolume` has replaced the volume's data with the copy."""

    verb = "volume.discard"
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetPreview(NodeRequest[Nothing]):
    """Delete a removed preview's volumes with their restore points, and give up its images for collection."""

    verb = "preview.forget"
    stack: str
    volumes: tuple[str, ...] = ()
    """Its volumes' names. Those with the stack's label need not be listed."""
    keep: tuple[str, ...] = ()
    """Its volumes that another stack has come to use."""
    sandbox: str = ""
    """The name of a build sandbox to delete too."""
