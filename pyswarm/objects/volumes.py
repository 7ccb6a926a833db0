"""Volumes, with their moves, copies and backups."""

from dataclasses import field, replace
from typing import Literal

from pyswarm.objects.anonymous_volumes import ANONYMOUS, SLOT, is_inherited, mounts_of
from pyswarm.objects.contents import MountContent, PastContent
from pyswarm.objects.meta import Meta, Reason
from pyswarm.objects.tasks import Task
from pyswarm.objects.volume_operations import Copy, Load, Move, Operation, Restore
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import Mount, StrMap, VolumeSpec

MovePhase = Literal["copying", "copied", "stopping", "finishing", "finished"]
GenerationOrigin = Literal["first", "restore", "copy", "empty", "failover"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Generation(Message):
    """A stretch of a volume's history in which only writes change its data. See `pyswarm.rules.volumes.generations`."""

    id: str
    epoch: int = 0
    """Rises with each new generation and each move, so that nodes' data can be ordered without their clocks."""
    origin: GenerationOrigin = "first"
    """`empty` is a start on a node that has no data as far as the record knows."""
    source: str = ""
    """The restored backup, the copied volume, or the id of the previous home node."""
    parent: str = ""
    """The id of the generation that this one replaced or continued."""
    parent_at: float = 0.0
    """After a failover: the time of the parent's state that this generation continues."""
    volume_id: str = ""
    """Tells the data apart from that of a removed volume with the same name."""
    is_in_copy: bool = False
    """Whether its stack is a copy of another. The volume's restore points are then the first to give way."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanBasis(Message):
    """What a plan has seen of a stack and of volumes, by name. See `manager.data.replacements.basis`."""

    revision: str = ""
    variables: str = ""
    generations: StrMap = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class DueScrub(Message):
    """Marks another stack's data until it is scrubbed. See `manager.releases.scrubs`."""

    services: tuple[str, ...] = ()
    """The names of the services that had a scrub when the data came."""
    job: str = ""
    """The name of the job that is running, or has failed."""
    failure: Reason | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacement(Message):
    """The making of new data for volumes. See `manager.data.replacements.states`."""

    id: str
    service_id: str
    """The service whose spec changes with the data, or "" if there is no single one."""
    state: Literal["filling", "pausing", "stopping", "open", "committed", "abandoned"] = "pausing"
    paused: tuple[str, ...] = ()
    """The ids of the services that do not run meanwhile. Those that write to the volumes are added last."""
    expires_at: float = 0.0
    """When the client's lease ends."""
    stack: str = ""
    fills_first: bool = False
    """Whether the new data is made while the services still run, and so without access to their volumes."""
    volumes: tuple[str, ...] = ()
    """The names of all its volumes. It is abandoned if one of them leaves it."""
    created: tuple[str, ...] = ()
    """Those of `volumes` that did not exist before it."""
    source_stack: str = ""
    """The other stack whose data `stack` gets a copy of. The commit then pauses the schedules of `stack`."""
    is_loan: bool = False
    """Whether its client only needs a scratch volume for a while, and replaces no data."""
    job_id: str = ""
    """The job that copies the new files after the commit, if no node swaps them. See
    `manager.data.replacements.deliveries`."""
    basis: PlanBasis | None = None
    """What must not change before the commit. None in a loan, and if 0.10.0 began it."""
    is_migrated: bool = False
    """As in `RestoredCode`."""
    scrub: DueScrub | None = None
    """From the commit on: the `Volume.scrub` of the new data."""
    is_in_copy: bool = False
    """From the commit on: as in its `Generation`."""

    @property
    def held_services(self) -> tuple[str, ...]:
        """Return the ids of the services that must not run now."""
        return () if self.state == "filling" else self.paused


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeMove(Message):
    """The progress of the `operation` that runs on a volume.

    The fields from `snapshot` to `copied_from` store that operation in the form that 0.10.0 reads. Only this class
    knows that form."""

    to: str
    """The id of the node that will be the volume's home."""
    group: str
    """With `since`: what the volumes of one operation share. It is the id of one of them."""
    phase: MovePhase = "copying"
    since: float = 0.0
    known: str = ""
    """The id of the last completed incremental transfer. The next transfer sends only what has changed since."""
    error: str = ""
    """Why the operation cannot be done."""
    replacement: Replacement | None = None
    """None in a move, and in a restore or copy that has not begun yet."""
    is_filled: bool = False
    """In a restore or copy: whether `scratch` has all the new data."""
    snapshot: str = ""
    backup: str = ""
    series: str = ""
    any_stack: bool = False
    backup_time: float = 0.0
    backup_group: tuple[str, ...] = ()
    source: str = ""
    copied_from: str = ""

    @property
    def operation(self) -> Operation:
        if self.snapshot:
            return Restore(
                reference=self.snapshot,
                any_stack=self.any_stack,
                expected_time=self.backup_time,
                expected_group=self.backup_group,
                backup_id=self.backup or None,
                series=self.series,
            )
        if self.replacement:
            return Copy(self.copied_from) if self.copied_from else Load()
        return Copy(self.source) if self.source else Move()

    @property
    def scratch(self) -> str:
        """Return the name of the volume in which the `replacement` makes the new data, or "" without one."""
        return self.source if self.replacement else ""

    @property
    def step(self) -> MovePhase:
        """Return the phase to show. While `scratch` is filled, `phase` is one in which 0.10.0 leaves it alone."""
        if self.replacement and self.replacement.state == "filling":
            return "copying" if self.phase == "copied" else "finishing"
        return self.phase

    def with_operation(self, operation: Restore | Copy) -> VolumeMove:
        if isinstance(operation, Copy):
            return replace(self, source=operation.source)
        return replace(
            self,
            snapshot=operation.reference,
            any_stack=operation.any_stack,
            backup_time=operation.expected_time,
            backup_group=operation.expected_group,
            backup=operation.backup_id or "",
            series=operation.series,
        )

    def with_scratch(self, name: str, replacement: Replacement) -> VolumeMove:
        """Return the record of a replacement that begins. Unless it is a restore or a copy, it becomes a load."""
        return replace(self, replacement=replacement, source=name, copied_from=self.source)


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeCopy(Message):
    """A replica of a volume on a node other than its home, to start from if the home node is lost."""

    node_id: str
    at: float
    """The point in time that the replica reflects."""
    known: str = ""
    """The id of the incremental transfer that produced this replica. The next transfer sends only what has changed
    since."""
    freeze: float = 0.0
    """Seconds for which the volume's containers were paused to make this replica; 0 if unknown."""
    generation: str = ""
    """The id of the replica's generation; "" stands for the volume's first."""
    was_home: bool = False
    """In `Volume.replaced_copies`: whether this is the live data that a former home node was left with."""
    series: str = ""
    """In `Volume.replaced_copies`: the series of that data's backups, which continues if the volume returns to it."""
    is_stale: bool = False
    """Whether it was far overdue while the home node was up, so that only a user may fail over to it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OtherData(Message):
    """Data that a volume was started without, and that the user may want instead."""

    node_id: str
    is_newer: bool = False
    """Whether a node has reported it late, so that it may have writes which the record does not know."""
    kept_in: str = ""
    """The name of the kept volume that has the data by now."""
    went_back_to: float = 0.0
    """After an automatic failover: the time of the replica that took over. The node has the later writes."""
    point_id: str = ""
    """The id of the kept volume, unless 0.10.0 recorded it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeBackups(Message):
    """The state of a volume's backups: the last completed one and any pending request."""

    at: float = 0.0
    """The point in time that the last backup reflects."""
    snapshot: str = ""
    """restic's snapshot id of the last backup."""
    asked: float = 0.0
    """When a user last requested a backup."""
    tried: float = 0.0
    """When the last attempt started, whatever its outcome."""
    trouble: str = ""
    """Why the last backup failed, as text (see `reason`)."""
    reason: Reason | None = None
    """Why the last backup failed."""
    series: str = ""
    """The id of the backup series that only this volume writes (see `pyswarm.rules.backups.series`). The retention
    rules (`BackupSpec.keep`) prune only this series, so its backups cannot displace those of another volume with the
    same name. "" until the first backup or restore."""
    provisional_until: float = 0.0
    """Not 0 from a new volume's first backup until its first restore. Only 0.10.0 reads it as a time."""
    freeze: float = 0.0
    """Seconds for which the volume's containers were frozen for the last backup; 0 if unknown."""
    destination: str = ""
    """The repository of the last backup or restore. A backup does not create it again."""
    new_repository: bool = False
    """Whether the user lets the requested backup create a repository that has vanished."""
    generation: str = ""
    """The id of the last backup's generation; "" stands for the volume's first."""
    tried_generation: str = ""
    """The same for the last attempt, whatever its outcome."""
    ahead_of_failover: str = ""
    """The id of a backup that has later writes than the replica from which the last failover started."""
    tried_history: str = ""
    """The history of its database's log for which the last attempt was to be a base copy."""
    has_no_predecessor: bool = False
    """Whether a backup has found no backup of another volume with this name."""
    interruptions: int = 0
    """How many attempts in a row have lost the connection to the node."""

    @property
    def is_unchosen(self) -> bool:
        """Return whether no restore has given the volume its data, so that it may be a lost one's empty successor."""
        return not (self.series or self.snapshot) or bool(self.provisional_until)

    @property
    def is_provisional(self) -> bool:
        return self.is_unchosen and not self.has_no_predecessor


@dataclass(frozen=True, slots=True, kw_only=True)
class LogState(Message):
    """How far the log of a volume's PostgreSQL is known to be at the destination. See
    `manager.data.backups.log_states`."""

    history: str = ""
    """The id of the stretch of log that is being saved; "" before the first upload."""
    since: float = 0.0
    """When the history was recorded."""
    generation: str = ""
    epoch: int = 0
    destination: str = ""
    """With `generation` and `epoch`: what the history belongs to."""
    position: int = 0
    at: float = 0.0
    """The log up to `position` has all commits until this time. While `is_flowing`, both are updated only hourly."""
    is_flowing: bool = False
    gap_from: float = 0.0
    """If this history began because log was lost: the last time that the previous one is known to reach."""
    reason: Reason | None = None
    """Why the log is not being saved, or that it has a recent gap."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification(Message):
    """The outcome of reading a backup as a test, on a schedule or on request."""

    at: float = 0.0
    """When a backup was last found intact."""
    tried: float = 0.0
    """When the last attempt ended, whatever its outcome."""
    reason: Reason | None = None
    """Why the last verification failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedNode(Message):
    """A node that stored a volume's data and has since been removed from the cluster. The volume's record keeps these
    details about it."""

    id: str
    hostname: str = ""
    down_since: float = 0.0
    """The Unix time at which the node went down, or the time of its removal if it was still up then. The node has had
    no answer from the managers since this time. It may still run its tasks for a while, until it stops them by itself
    (fencing)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeOwner(Message):
    """The replica that inherits an anonymous volume. See `pyswarm.objects.anonymous_volumes`."""

    service: str
    """The service's name, which outlasts `stack rm`."""
    replica: str
    """The slot number, or the node's id in a global service."""
    path: str
    """The normalized path at which the volume is mounted."""
    renewed: int = 0
    """The service's count of `--renew-anon-volumes` when the volume was first written."""

    @property
    def slot(self) -> int:
        """Return the slot number, which is 0 in a global service."""
        return int(self.replica) if self.replica.isdecimal() and len(self.replica) < 10 else 0

    @property
    def node_id(self) -> str:
        """Return the id of the replica's node in a global service, and "" in any other."""
        return "" if self.slot else self.replica


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeUse(Message):
    """A path at which a service has written to a volume. See `manager.data.volumes.left_data`."""

    stack: str
    service: str
    slot: int
    path: str
    subpath: str
    """The part of the volume that was mounted, such as `/`."""
    since: float
    left: Reason | None = None
    """Set while the service no longer has this data at the path. Its code is `data-unused` if no service misses it."""
    left_in_version: int = 0
    """The service's `spec_version` that `left` describes."""
    settled: bool = False
    """Whether the data no longer needs a notice, as after `volume copy`."""
    stack_removed: bool = False
    """Whether the whole stack was removed since."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupMembership(Message):
    """Puts a volume into one consistency group with the other volumes of a service's replica."""

    stack: str
    service: str
    """The service's name, which outlasts `stack rm`."""
    replica: str = ""
    """As in `VolumeOwner`, or "" if all replicas mount the volume."""
    writes: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: VolumeSpec = field(default_factory=VolumeSpec)
    node_id: str = ""
    """The id of the volume's home node, which holds its data. It is "" if the volume was never written to, or if each
    node has its own separate volume of this name.

    The scheduler sets the home node when it places the first task that mounts the volume. Afterwards the home node
    changes when the volume moves or fails over, or when a user sets it."""
    scattered: bool = False
    """Whether several nodes have, or will have, their own independent data for this volume, so that it has no home
    node."""
    anywhere: bool = False
    """Whether a user has cleared the volume's home node (the node that holds its data). The next task that mounts the
    volume may then start on any node. On a node without the data, it gets an empty volume, even if the data still
    exists elsewhere."""
    move: VolumeMove | None = None
    """The progress of the running `operation`, if any. The data remains on the home node until `node_id` changes."""
    trouble: str = ""
    """Why the volume's last move or restore failed, as text (see `move_reason`)."""
    copies: tuple[VolumeCopy, ...] = ()
    """The replicas of the current generation, or of the state that a failover continued."""
    copy_trouble: str = ""
    """Why the volume has fewer or older replicas than it should, as text (see `copy_reason`)."""
    started_from: float = 0.0
    """After a failover: the Unix time at which the replica that became the volume's data was taken."""
    backups: VolumeBackups = field(default_factory=VolumeBackups)
    stranded: bool = False
    """Whether the volume failed to move off its home node while that node was being drained. See `is_stranded`."""
    move_reason: Reason | None = None
    """Why the volume's last move or restore failed."""
    copy_reason: Reason | None = None
    """Why there are fewer or older copies than the spec asks for."""
    removed_home: RemovedNode | None = None
    """Details of the node that held the volume's data (its home node), recorded when that node was removed from the
    cluster. They are out of date once the field `node_id` names a different node."""
    verification: Verification = field(default_factory=Verification)
    owner: VolumeOwner | None = None
    """Set on an inherited volume. Only the managers write it, because it decides what a service mounts."""
    uses: tuple[VolumeUse, ...] = ()
    failed_over_from: str = ""
    """With `started_from`: the id of the previous home node."""
    generation: Generation | None = None
    """None until the volume first moves or gets other data. Read it with `generation_of`."""
    stored_on: str = ""
    """The home node's id, once that node is known to have the data. It then never creates the volume again."""
    replaced_copies: tuple[VolumeCopy, ...] = ()
    """The replaced data on other nodes. A user can return to it, until incoming data makes it a kept volume."""
    unchecked_nodes: tuple[str, ...] = ()
    """The ids of the nodes whose disks may contradict this record. See `manager.data.requests.disk_check`."""
    other_data: OtherData | None = None
    """Set until the user chooses between that data and the volume's present data."""
    replaced_at: tuple[float, ...] = ()
    """The times of the last restores, copies and failovers, whose data another release may have written."""
    unchecked_epoch: int = 0
    """With `unchecked_nodes`: the epoch from which on their data may have gone its own way."""
    failed_targets: tuple[str, ...] = ()
    """The ids of the nodes that the home node's drain does not try again, until the home node has been `active`."""
    moved_at: float = 0.0
    """When the last move to another node was completed."""
    database_subpaths: tuple[str, ...] = ()
    """Only `manager.migrations` reads it, into `contents`."""
    settings_from: str = ""
    """The name of the volume from which `spec` has taken `copies`, `every` and `failover`, if they are not its own."""
    memberships: tuple[GroupMembership, ...] = ()
    """What ties the volume to its consistency group. See `manager.data.volumes.groups`."""
    kept_at: float = 0.0
    """In a kept volume: when its data was snapshotted or began to be replaced, or 0 if unknown. The kept volumes of a
    consistency group belong together if this is equal."""
    contents: tuple[MountContent, ...] = ()
    """The databases that tasks last found in the volume, one for each mounted part. It outlasts their services."""
    is_scratch: bool = False
    """Whether it takes the new data of a replacement. The managers delete it when that has ended."""
    past_contents: tuple[PastContent, ...] = ()
    """Oldest first. They tell which version's files a backup or a kept volume has."""
    awaits_replica: bool = False
    """Whether a `pre_deploy` command has written this inherited volume, and no replica has started on it yet."""
    predates_record: bool = False
    """Whether a node already had the volume when a task's mount made this record. It then joins no stack by itself."""
    log: LogState = field(default_factory=LogState)
    expires_at: float = 0.0
    """In a kept volume: when it may be deleted. See `pyswarm.rules.volumes.kept_data`."""
    is_checkpoint: bool = False
    """Whether this kept volume is a copy of data that stayed in use."""
    original: VolumeSpec | None = None
    original_owner: VolumeOwner | None = None
    original_series: str = ""
    """In the kept volume of a removed one: what it takes to create that again, and to continue its backups."""
    node_path: str = ""
    """The directory on the home node that this record stands for. See `pyswarm.rules.volumes.directories`."""
    is_unused: bool = False
    """With `node_path`: whether the record only remains for its restore points."""
    scrub: DueScrub | None = None
    """While this is set, only its stack's databases run, and its data gets no backup, replica or restore point."""

    @property
    def operation(self) -> Operation | None:
        return self.move.operation if self.move else None

    @property
    def gets_new_data(self) -> bool:
        return isinstance(self.operation, Restore | Copy | Load)

    @property
    def replacement(self) -> Replacement | None:
        """Return the replacement that is making new data for this volume, if any."""
        return self.move.replacement if self.move else None

    @property
    def is_stranded(self) -> bool:
        """Return whether a drain has failed to move the volume, and is not trying again. Its tasks keep running."""
        return self.stranded and bool(self.trouble)


SLOT_OF_LABEL = "pyswarm.slot-of"
"""Label on a per-slot volume (one volume per replica). Its value is the volume name in the service's spec."""


def volume_name(task: Task, mount: Mount) -> str:
    """Return the name of the volume that a task's mount refers to: `data.2` for slot 2 of a service with per-slot
    volumes, and "" for a mount without a named volume."""
    if mount.type not in ("volume", "cluster") or not mount.source:
        return ""
    # The name of a Compose project's anonymous volume. Other templates are left to the agent.
    name = mount.source.replace(SLOT, str(task.slot)) if ANONYMOUS in mount.volume_labels else mount.source
    return f"{name}.{task.slot}" if task.slot_volumes and not is_inherited(task, mount) else name


def writes_to(task: Task, name: str) -> bool:
    """Return whether the task is a writer of the volume: one of its mounts of it is not read-only. Any other task that
    mounts the volume is a reader."""
    return any(volume_name(task, mount) == name and not mount.read_only for mount in mounts_of(task))


def only_reads(task: Task, name: str) -> bool:
    """Return whether the task is a reader of the volume."""
    return any(volume_name(task, mount) == name for mount in mounts_of(task)) and not writes_to(task, name)


DIRECTORY_PREFIX = "pyswarm-path-"
"""Begins the name of each volume with a `node_path`, and so those of its restore points and scratch volumes."""


def is_directory_data(name: str) -> bool:
    """Return whether the volume of this name has files of a node's directory, which are for administrators."""
    return name.startswith(DIRECTORY_PREFIX)
