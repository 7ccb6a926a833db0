"""The commands that a node's agent accepts: one class per command, with its arguments and result type.

`pyswarm.remote.node_client.ask` sends a command in a `NodeCommand` message. The message holds the command's name (the
class attribute `verb`) and, as JSON, the fields that differ from their defaults. Verbs and field names must not change,
because clients and agents of other versions rely on them."""

from __future__ import annotations

import json
import types
import typing
from collections.abc import Mapping, Sequence
from dataclasses import MISSING, Field, field
from functools import cache
from typing import Any, ClassVar, Generic, NotRequired, TypedDict, TypeVar, Union, cast

from pyswarm.api import NodeCommand
from pyswarm.errors import Invalid
from pyswarm.transport.message import Message, dataclass, own_fields

Answer = TypeVar("Answer")
Ask = TypeVar("Ask", bound="NodeRequest[Any]")
Struct = Mapping[str, Any]  # Any: a struct of the Engine API
Nothing = dict[str, str]
"""The empty result `{}`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRequest(Message, Generic[Answer]):
    """Base class of commands. `Answer` is the JSON type of the result."""

    verb: ClassVar[str]
    exact: ClassVar[bool] = False
    """Whether an agent must refuse unknown arguments instead of ignoring them."""

    def command(self, node: str = "", *, eof: bool = True) -> NodeCommand:
        """Return the message that carries this command to a node. Pass `eof=False` if further messages with input data
        will follow."""
        return NodeCommand(node=node, verb=self.verb, args=self.arguments(), eof=eof)

    def arguments(self) -> str:
        """Return the non-default fields as JSON."""
        given = {each.name: (getattr(self, each.name), each) for each in own_fields(self)}
        return json.dumps({name: value for name, (value, each) in given.items() if value != _default(each)})


def _default(argument: Field[Any]) -> object:
    """Return an argument's default, or MISSING if it is required."""
    return argument.default if argument.default_factory is MISSING else argument.default_factory()


def read(request: type[Ask], arguments: str) -> Ask:
    """Parse a command of the class `request` from its JSON arguments, as `NodeRequest.arguments` produces them. Raises
    Invalid."""
    try:
        found = json.loads(arguments or "{}")
    except ValueError as error:
        raise Invalid(f"{request.verb}: the arguments are not JSON: {error}") from None
    if not isinstance(found, dict):
        raise Invalid(f"{request.verb}: the arguments are not a JSON object")
    given = cast("Mapping[str, Any]", found)
    kinds = _argument_types(request)
    if request.exact and (unknown := sorted(set(given) - set(kinds))):
        raise Invalid(f"{request.verb}: unknown arguments {', '.join(unknown)}")
    values: dict[str, Any] = {name: given[name] for name in kinds if given.get(name) is not None}
    for each in own_fields(request):
        if _default(each) is MISSING and values.get(each.name) in (None, ""):
            raise Invalid(f"{request.verb}: the command needs the argument {each.name!r}")
    for name, value in values.items():
        if not isinstance(value, kinds[name]):
            raise Invalid(
                f"{request.verb}: the argument {name} cannot be {value!r}, which has the wrong type"
            )
    converted = {name: tuple(value) if isinstance(value, list) else value for name, value in values.items()}
    return cast("Any", request)(**converted)


@cache
def _argument_types(request: type[NodeRequest[Any]]) -> Mapping[str, tuple[type, ...]]:
    """Return the JSON types that each argument accepts."""
    hints = typing.get_type_hints(request)
    return {each.name: tuple(_json_types(hints[each.name])) for each in own_fields(request)}


def _json_types(hint: Any) -> Sequence[type]:  # Any: a type of `typing`
    origin = typing.get_origin(hint)
    if origin in (Union, types.UnionType):
        return [
            kind for each in typing.get_args(hint) if each is not type(None) for kind in _json_types(each)
        ]
    if hint is float:
        return [float, int]
    if origin is tuple:
        return [list]
    return [dict if origin is not None else cast("type", hint)]


# ------------------------------------------------------------------------------------------------- images


@dataclass(frozen=True, slots=True, kw_only=True)
class ListImages(NodeRequest[Sequence[Struct]]):
    """List images. Returns the Engine API's ImageSummary objects."""

    verb = "image.ls"
    all: bool = False
    """Include the intermediate images of builds."""
    users: bool = True
    """Count each image's containers, which takes longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InspectImage(NodeRequest[Struct]):
    verb = "image.inspect"
    name: str


class Pulled(TypedDict):
    id: str
    digest: str
    newer: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class PullImage(NodeRequest[Pulled]):
    verb = "image.pull"
    reference: str
    auth: str = ""
    """Registry credentials, encoded as in Docker's X-Registry-Auth header. The `auth` field of the other commands has
    the same form."""
    platform: str = ""
    bars: bool = False
    """Report progress with byte counts."""


class Pushed(TypedDict):
    digest: str
    size: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PushImage(NodeRequest[Pushed]):
    verb = "image.push"
    reference: str
    auth: str = ""
    bars: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TagImage(NodeRequest[Nothing]):
    verb = "image.tag"
    source: str
    target: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveImages(NodeRequest[list[dict[str, str]]]):
    """Remove images. As in the Engine API, the result has an `Untagged` entry for each removed name and a `Deleted`
    entry for each deleted image."""

    verb = "image.rm"
    references: tuple[str, ...]
    force: bool = False
    keep_parents: bool = False


class Pruned(TypedDict):
    deleted: list[str]
    reclaimed: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneImages(NodeRequest[Pruned]):
    verb = "image.prune"
    all: bool = False
    before: float | None = None
    """Prune only images created before this Unix time."""
    labels: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    keep: tuple[str, ...] = ()
    """References of images to keep."""
    steps: str = ""
    """If not "", prune only the build cache (the intermediate images of builds). The value "old" prunes cache that is
    older than an hour, and "all" prunes all of it. Agents of 0.1.0 ignore this field."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageHistory(NodeRequest[Sequence[Struct]]):
    """Return an image's history as the Engine API's HistoryResponseItem objects."""

    verb = "image.history"
    name: str


class Resolved(TypedDict):
    pinned: str
    """The image reference with its digest: `name:tag@sha256:...`."""
    digest: str
    created: float
    platforms: NotRequired[list[str]]
    """The platforms (`os/architecture`) that can run the image; empty if unknown. Agents before 0.3.0 send neither this
    nor `warning`."""
    warning: NotRequired[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolveImage(NodeRequest[Resolved]):
    verb = "image.resolve"
    reference: str
    auth: str = ""
    built: bool = False
    """Resolve the image only if it was built in the cluster. The result's `created` is then its build time."""


class Identified(TypedDict):
    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class EnsureImage(NodeRequest[Identified]):
    """Make the image available on the node in the same way as before a task starts, fetching it from another node or
    from its registry."""

    verb = "image.ensure"
    reference: str
    policy: str = ""
    auth: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeImage(NodeRequest[Struct]):
    """Describe an image in its registry. Returns the Engine API's DistributionInspect."""

    verb = "image.describe"
    reference: str
    auth: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListTags(NodeRequest[list[str]]):
    """List a repository's tags in its registry."""

    verb = "image.tags"
    repository: str
    auth: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckLogin(NodeRequest[Nothing]):
    verb = "image.login"
    server: str
    username: str = ""
    password: str = ""
    identity_token: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchImages(NodeRequest[Sequence[Struct]]):
    """Search a registry. Returns the Engine API's search results."""

    verb = "image.search"
    term: str
    limit: int = 25
    auth: str = ""


class BuildSecret(TypedDict, total=False):
    """A secret for `RUN --mount=type=secret,id=...`, given as its value or as a file on the node."""

    id: str
    source: str
    value: str


def build_secret(id: str, data: bytes) -> BuildSecret:
    """Build a secret from bytes. Bytes that are not valid UTF-8 are sent as lone surrogates."""
    return BuildSecret(id=id, value=data.decode(errors="surrogateescape"))


RED = "\x1b[91m"


class Built(Identified):
    digests: NotRequired[dict[str, str]]
    """The built image's digest for each requested name, as `name:tag`. Agents before 0.4.0 do not send this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildImage(NodeRequest[Built]):
    """Build an image. The fields cover everything in Compose's `build`."""

    verb = "image.build"
    exact = True
    context: str
    """A directory on the node, the URL of a git repository or archive, or "-" if a tar archive follows."""
    dockerfile: str = ""
    """Path relative to the context; "" means Dockerfile (or Containerfile)."""
    dockerfile_inline: str = ""
    tags: tuple[str, ...] = ()
    args: Mapping[str, str] = field(default_factory=dict[str, str])
    target: str = ""
    cache_from: tuple[str, ...] = ()
    cache_to: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    network: str = ""
    """The network of the build steps: "", `host` or `default` for the node's network; `none`; or `container:` and the
    id of a task on the node, to share that task's network."""
    extra_hosts: tuple[str, ...] = ()
    """Additional /etc/hosts entries, each as `name:address` or `name=address`."""
    secrets: tuple[BuildSecret, ...] = ()
    ssh: tuple[str, ...] = ()
    """SSH agent sockets or keys for `RUN --mount=type=ssh`, each as `default` or `id=path`."""
    additional_contexts: Mapping[str, str] = field(default_factory=dict[str, str])
    platforms: tuple[str, ...] = ()
    no_cache: bool = False
    pull: bool = False
    shm_size: int = 0
    ulimits: tuple[str, ...] = ()
    """The ulimits of the build steps, each as `name=soft:hard`."""
    privileged: bool = False
    auths: Mapping[str, str] = field(default_factory=dict[str, str])
    """Logins for the registries of base images."""
    limits: Mapping[str, str | Sequence[str]] = field(default_factory=dict[str, str | Sequence[str]])
    """Resource limits of the build steps' containers, under buildah's option names."""
    mark_errors: bool = False
    """Prefix the build steps' standard error output with the ANSI escape sequence for red (`RED`), so that the client
    can tell it from standard output."""
    mirror: str = ""
    """The name of a cached copy of the build context on the node. If this is set and `context` is "-", the client does
    not send a tar archive. Instead it updates the cached copy, with the protocol in `pyswarm.images.context_listing`.
    Nodes before 0.3.0 refuse this argument."""
    stack: str = ""
    """If the build is part of an automatic deploy from a git repository: the stack that is being deployed. The leader
    has such a build run in a sandbox (see `BuildInSandbox`), unless the user connected the stack to the repository with
    `--privileged`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildSubject(NodeRequest[Identified]):
    """The arguments of a `BuildImage` command that the leader reads before it forwards the command to a node. The other
    arguments are validated by the node that runs the build."""

    verb = BuildImage.verb
    tags: tuple[str, ...] = ()
    stack: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildInSandbox(BuildImage):
    """Build an image in a sandbox that has no access to the node.

    The leader sends this command to the node instead of `BuildImage` in two cases: the build is part of a deploy from
    git, or the requesting user is not an administrator.
    """

    verb = "image.build_in_sandbox"
    owner: str
    """The name of the sandbox, which also selects its build cache. It is the user's id or, for a deploy from git, an id
    derived from the stack."""
    local_bases: bool = False
    """Whether the build may use the node's images as base images."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyImage(NodeRequest[Nothing]):
    """Stream the files that make up a stored image to the caller, in chunks. Each chunk carries the name of its
    file."""

    verb = "image.save"
    reference: str
    have: tuple[str, ...] = ()
    """Digests of uncompressed layers to leave out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendImage(NodeRequest[Nothing]):
    """Send an image directly to another node, and reply with one progress line when the transfer starts. If that node
    cannot be reached, stream the image to the caller instead, as `CopyImage` does. Requires agent version 0.3.0 or
    later."""

    verb = "image.send"
    reference: str
    have: tuple[str, ...] = ()
    to: str = ""
    """The id of the receiving node. That node listens on the address and port in the field `at`, and accepts a
    connection that presents the value of the field `token`."""
    at: str = ""
    token: str = ""
    arriving: bool = False
    """Whether the sending node has only just received the image itself, and may still be unpacking it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveImages(NodeRequest[Nothing]):
    """Stream the images as one Docker archive."""

    verb = "image.archive"
    references: tuple[str, ...] = ()


class Loaded(TypedDict):
    loaded: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadImages(NodeRequest[Loaded]):
    """Load the images in the Docker archive that follows. Returns their names."""

    verb = "image.load"
    platforms: tuple[str, ...] = ()
    """Load only images for one of these platforms, such as `linux/arm64`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportImage(NodeRequest[Identified]):
    """Create an image from a root file system."""

    verb = "image.import"
    source: str
    """The URL of its tar archive, or "-" if the archive follows."""
    name: str = ""
    message: str = ""
    changes: tuple[str, ...] = ()
    """Dockerfile instructions to apply."""
    platform: str = ""
    """A platform such as `linux/arm/v7`; defaults to the node's own."""


# ------------------------------------------------------------------------------------------------- volumes


@dataclass(frozen=True, slots=True, kw_only=True)
class ListVolumes(NodeRequest[Sequence[Struct]]):
    """List the node's volumes in the Engine API's format."""

    verb = "volume.ls"


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeCopies(NodeRequest[Sequence[Struct]]):
    """Describe the node's local data of each volume: `Name`, `Size`, `Writer` (the task that last wrote to it),
    `WrittenAt` and, for a replica, `CopiedAt` (when its snapshot was taken)."""

    verb = "volume.copies"
    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeVolume(NodeRequest[bool]):
    """Create an empty volume before a container mounts it. Returns whether it is new."""

    verb = "volume.create"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveVolume(NodeRequest[Struct]):
    """Remove a volume. Returns a description of the volume as it was before the removal, in the format of
    `VolumeCopies`."""

    verb = "volume.rm"
    name: str
    force: bool = False
    moved: bool = False
    """Whether the volume is being removed because it has moved to another node, and not because a user asked. Its data
    then goes to the trash."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneVolumes(NodeRequest[Pruned]):
    verb = "volume.prune"
    all: bool = False
    keep: tuple[str, ...] = ()
    only: tuple[str, ...] = ()
    """If not empty, prune only the volumes with these names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListTrash(NodeRequest[list[Struct]]):
    """List the removed volumes in the node's trash. Each entry has `id`, `name`, `origin`, `reason`, `size` and
    `trashed`."""

    verb = "trash.ls"


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreTrash(NodeRequest[Nothing]):
    """Restore a removed volume from the node's trash, as the named volume `name`."""

    verb = "trash.restore"
    id: str
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteTrash(NodeRequest[Nothing]):
    verb = "trash.rm"
    id: str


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
    still: Mapping[str, Sequence[str]] | None = None
    """If set, pause the volume's containers briefly, so that a point-in-time copy can be sent while the volume is in
    use. The value has the hook commands to run before and after the pause."""
    to: str = ""
    """The id of the receiving node."""
    at: str = ""
    """The address at which the receiving node listens. If it is unreachable, the chunks are returned to the caller
    instead."""
    blocks: bool = False
    """Send large files as their changed blocks. Both agents must be 0.3.0 or later."""
    staged: bool = False
    """Instead of the live volume, send the snapshot that `SnapshotVolumes` has prepared for the same transfer id
    (`number`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotVolumes(NodeRequest[Nothing]):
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
    blocks: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiveVolume(NodeRequest[Nothing]):
    """Receive a volume transfer: the chunks that `SendVolume` produces follow this command."""

    verb = "volume.receive"
    name: str
    number: str
    since: str = ""
    source: str = ""
    """The id of the sending node, which may also deliver the data over a direct connection."""
    blocks: bool = False
    """Whether large files arrive as their changed blocks (see `SendVolume.blocks`)."""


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


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveVolume(NodeRequest[Nothing]):
    """Stream a point-in-time tar archive of a volume."""

    verb = "volume.save"
    name: str
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    others: Mapping[str, Still] = field(default_factory=dict[str, Still])
    """Further volumes to archive from the same point in time as the volume in the field `name`. Their archives are
    streamed after that volume's, and each chunk carries the name of its volume. Agents before 0.3.0 ignore this field,
    and send chunks without names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadVolume(NodeRequest[Settled]):
    """Create a volume from the tar archive that follows."""

    verb = "volume.load"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])


class BackedUp(TypedDict):
    snapshot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BackUpVolume(NodeRequest[BackedUp]):
    """Make a point-in-time backup of a volume. See `pyswarm.specs.BackupSpec`."""

    verb = "volume.backup"
    name: str
    to: str
    secret: str
    """The contents of the secret with the backup repository's password and credentials."""
    keep: Mapping[str, str] = field(default_factory=dict[str, str])
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    series: str = ""
    """The id of the backup series, which tells this volume's backups from those of an earlier volume with the same
    name. The retention rules in `keep` apply only to backups of this series."""
    provisional: bool = False
    """Mark the backup as provisional: a restore of `latest` skips it if the repository also has backups of an earlier
    volume with the same name (that is, of another series)."""


class GroupBackedUp(TypedDict):
    snapshots: Sequence[str]
    """The backups' ids, in the order of the request."""
    freeze: float
    """Seconds for which the volume's containers were paused."""
    prune_error: str
    """Why old backups could not be removed afterwards."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackUpVolumes(NodeRequest[GroupBackedUp]):
    """Back up several volumes at the same point in time, so that their backups are consistent with each other."""

    verb = "volume.backup-group"
    volumes: tuple[str, ...]
    """One entry per volume: the arguments of a `BackUpVolume` command, as JSON."""


class Backup(TypedDict):
    id: str
    time: float
    """The Unix time of the backup. It is the same for all backups that were made together."""
    series: str
    """The id of the backup's series (see `pyswarm.objects.VolumeBackups`); "" for a backup made before 0.3.0."""
    checksum: str
    """The checksum of the backup's content; "" for a backup made before 0.3.0."""
    provisional: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ListBackups(NodeRequest[Sequence[Backup]]):
    """List the backups made under a volume's name, oldest first.

    The field `to` is the backup repository, and the field `secret` has its password and credentials. When a client
    sends this command, the manager fills in both."""

    verb = "volume.backups"
    name: str
    to: str = ""
    secret: str = ""


class Verified(TypedDict):
    backup: Backup
    size: int
    """The number of bytes that were restored."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifyBackup(NodeRequest[Verified]):
    """Verify a backup by restoring it to a scratch directory and checking its content.

    The field `to` is the backup repository, and the field `secret` has its password and credentials. When a client
    sends this command, the manager fills in both."""

    verb = "volume.verify"
    name: str
    snapshot: str = "latest"
    to: str = ""
    secret: str = ""


class Restored(TypedDict):
    series: str
    """The series of the backup; "" if it has none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreVolume(NodeRequest[Restored]):
    """Download a backup into a staging copy of the volume, like the one that `ReceiveVolume` writes. A later
    `SettleVolume` replaces the volume's data with that copy."""

    verb = "volume.restore"
    name: str
    to: str
    secret: str
    snapshot: str
    number: str = ""
    """The id of this transfer. Data that has already arrived under this id is not downloaded again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepReplica(NodeRequest[Nothing]):
    """Protect the node's replica of a volume from being deleted. If the node later receives a new copy of the volume,
    it saves the replica's data as a separate volume, whose name ends in `.kept-DATE`."""

    verb = "volume.keep-replica"
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscardVolume(NodeRequest[Nothing]):
    """Abandon a volume transfer: delete the copy that the node has received so far, whether complete or not. This
    applies only until `SettleVolume` has replaced the volume's data with the copy."""

    verb = "volume.discard"
    name: str


# ------------------------------------------------------------------------------------- migrating from Docker


@dataclass(frozen=True, slots=True, kw_only=True)
class CallDocker(NodeRequest[Nothing]):
    """Send a request to the Docker daemon on the node's machine, and stream the body of its response."""

    verb = "docker.call"
    socket: str
    """The path of the Docker daemon's Unix socket. The `socket` field of the other Docker commands means the same."""
    method: str
    path: str
    body: str = ""
    """The request body as JSON."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportDockerImage(NodeRequest[Nothing]):
    """Copy an image from the Docker daemon on the node's machine into the node's image store, and give it a name."""

    verb = "docker.image"
    socket: str
    id: str
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadDockerSecret(NodeRequest[Nothing]):
    """Stream a secret that Swarm has mounted in a running container."""

    verb = "docker.secret"
    socket: str
    container: str
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DockerVolumeRequest(NodeRequest[Answer]):
    """Base class of the commands that work on a pyswarm volume (`name`) and the corresponding volume of the machine's
    Docker daemon (`docker_name`)."""

    socket: str
    name: str
    docker_name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportDockerVolume(DockerVolumeRequest[Nothing]):
    """Copy a volume from the Docker daemon on the node's machine into pyswarm. Docker's volume is only read.

    If the field `since` has the id of an earlier transfer, only the changes since then are copied. The copy does not
    replace the pyswarm volume's data until `SettleVolume` is sent.
    """

    verb = "docker.volume-import"
    number: str
    since: str = ""
    final: bool = False
    """Whether this is the last transfer. If so, no container may be writing to Docker's volume, and the finished copy
    is verified against that volume."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CompareDockerVolume(DockerVolumeRequest[bool]):
    """Return whether the files in a pyswarm volume have the same metadata as those in the corresponding Docker
    volume."""

    verb = "docker.volume-compare"


@dataclass(frozen=True, slots=True, kw_only=True)
class ExportDockerVolume(DockerVolumeRequest[int]):
    """Copy a pyswarm volume into a temporary Docker volume, which is created with the name in the field `spare`.

    If the field `since` has the id of an earlier transfer, only the changes since then are copied. Returns the inode
    number of the temporary volume's directory, which `SwapDockerVolume` needs.
    """

    verb = "docker.volume-export"
    spare: str
    number: str
    since: str = ""
    final: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class SwapDockerVolume(NodeRequest[Nothing]):
    """Exchange the directory of the Docker volume `docker_name` with that of the temporary volume which
    `ExportDockerVolume` has filled. The fields `spare` and `inode` have the temporary volume's name and the inode
    number of its directory.

    Does nothing if the Docker volume's directory already has that inode number, so that a repeated command is
    harmless."""

    verb = "docker.volume-swap"
    socket: str
    docker_name: str
    spare: str
    inode: int


# ------------------------------------------------------------------------------------------------- the node


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskUse(NodeRequest[dict[str, Struct]]):
    """Return counts (`total`, `active`) and bytes (`size`, `reclaimable`) for `images`, `volumes` and `containers`."""

    verb = "system.df"


class Way(TypedDict):
    """An address and port that a node must be able to reach, for the connectivity checks of `pyswarm doctor`."""

    name: str
    address: str
    port: int
    what: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Examine(NodeRequest[Sequence[Struct]]):
    """Run the machine's health checks. Returns the fields of a `pyswarm.objects.Finding` for each problem."""

    verb = "node.doctor"
    now: float
    """The managers' current time."""
    ways: tuple[Way, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairNetwork(NodeRequest[Sequence[str]]):
    """Repair the node's kernel network state. Returns a description of each problem that was fixed."""

    verb = "node.repair"


class End(TypedDict):
    """One node's tunnel endpoint in a VXLAN connectivity test (see `Probe`)."""

    number: int
    """The node's number among all participating nodes, starting at 1."""
    address: str


class Passed(TypedDict):
    delay: float
    """Round-trip time in seconds; negative if there was no reply."""
    large: bool
    """Whether test packets as large as the link's MTU also got a reply."""
    mtu: NotRequired[int]
    """The largest MTU that was tried and worked on the path. Nodes of 0.2.0 do not measure it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Probe(NodeRequest[Mapping[str, Passed]]):
    """Test whether VXLAN packets reach the other nodes in `peers`, which run the same test at the same time. Each node
    in the test is identified by a number. Returns the result for each peer, keyed by that number."""

    verb = "node.probe"
    number: int
    """This node's number among the nodes that take part in the test."""
    seconds: float
    peers: tuple[End, ...] = ()


class Settings(TypedDict):
    """The node settings that can change while the node is in a cluster (see `pyswarm.host.nodeconfig`)."""

    metrics_addr: str
    docker_addr: str
    insecure_registries: Sequence[str]
    generic_resources: Sequence[str]
    engine_labels: Mapping[str, str]
    log_format: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeSettings(NodeRequest[Settings]):
    """Apply the changes atomically and return the node's settings. The affected daemons restart; containers keep
    running."""

    verb = "node.settings"
    changes: Mapping[str, Any] = field(default_factory=dict[str, Any])
    """A subset of the fields of `Settings`."""


class Outcome(TypedDict):
    phase: str
    """The phase that the upgrade has reached (see `node_agent.self_update.installing`)."""
    text: str
    since: NotRequired[float]
    """When the phase began, in Unix time."""


class Program(TypedDict):
    """The installed pyswarm version and the outcome of the last upgrade."""

    kind: str
    version: str
    place: str
    system: str
    upgrade: Outcome


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeProgram(NodeRequest[Program]):
    verb = "node.program"


@dataclass(frozen=True, slots=True, kw_only=True)
class TakePackage(NodeRequest[Nothing]):
    """Store the pyswarm package that follows, for a later `Upgrade`, if it matches its digest."""

    verb = "node.take"
    name: str
    digest: str
    """The package's SHA-256 digest in hexadecimal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade(NodeRequest[Nothing]):
    """Replace the installed version with previously uploaded packages."""

    verb = "node.upgrade"
    packages: tuple[str, ...]
    """The names of the packages to install, as uploaded with `TakePackage`."""
    dry: bool = False
    """Only check whether the packages could be installed."""
    patience: float = 180.0
    """Seconds within which the node must be back after the upgrade; otherwise it rolls back to its previous version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmUpgrade(NodeRequest[Nothing]):
    """Finish an upgrade of the node: either keep the new version, or roll back to the previous one."""

    verb = "node.judge"
    good: bool
    text: str = ""


# ------------------------------------------------------------------------------------------------- containers


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRequest(NodeRequest[Answer]):
    """Base class of commands about a task that is running on the node."""

    task: str


class ContainerReference(TypedDict, total=False):
    """Identifies the container of a `FilesRequest`: by its task id, or by a description of a standalone container."""

    task: str
    container: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FilesRequest(NodeRequest[Answer]):
    """Base class of commands about a task's container or a standalone container, running or not."""

    task: str = ""
    container: str = ""
    """The serialized description of a standalone container (see `pyswarm.remote.node_client.packed`)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kill(TaskRequest[Nothing]):
    """Send a signal to the main process of the task's container."""

    verb = "task.kill"
    signal: str = "SIGKILL"


@dataclass(frozen=True, slots=True, kw_only=True)
class Restart(TaskRequest[Nothing]):
    """Stop the main process of the task's container, and start it again in the same container."""

    verb = "task.restart"
    timeout: float | None = None
    """Seconds from the stop signal to SIGKILL."""
    signal: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopLike(TaskRequest[Nothing]):
    """Set the signal and timeout to use when the managers stop the task."""

    verb = "task.stopping"
    timeout: float | None = None
    signal: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pause(TaskRequest[Nothing]):
    verb = "task.pause"
    paused: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Resize(TaskRequest[Nothing]):
    """Resize the container's own terminal, if it has one."""

    verb = "task.resize"
    rows: int
    cols: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Stats(TaskRequest[Struct]):
    """Return the task's stats, as the fields of `pyswarm.objects.ContainerStats`."""

    verb = "task.stats"


@dataclass(frozen=True, slots=True, kw_only=True)
class Health(TaskRequest[Struct]):
    """Return the task's health check results: the `FailingStreak` and `Log` fields of the Engine API's Health."""

    verb = "task.health"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckUser(TaskRequest[str]):
    """Check whether a command can run as the user `NAME[:GROUP]` in the container. Returns the reason if not, and
    otherwise ""."""

    verb = "task.user"
    user: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes(NodeRequest[dict[str, int]]):
    """Return the size in bytes of each container's writable layer, by task id."""

    verb = "task.sizes"


@dataclass(frozen=True, slots=True, kw_only=True)
class Top(FilesRequest[Any]):  # Any: rows or a struct
    """List the container's processes. Without `args`, returns one row per process, as in `ps -ef`. With `args`, runs
    the node's `ps` with these arguments and returns an object with `titles` and `rows`."""

    verb = "task.top"
    args: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatFile(FilesRequest[Struct]):
    """Return a file's stat in the Engine API's format."""

    verb = "task.stat"
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadFiles(FilesRequest[Nothing]):
    """Stream a file or directory as a tar archive."""

    verb = "task.read"
    path: str
    bare: bool = False
    """Exclude the contents of any mounts below the path."""
    socket: str = ""
    """If set, the node writes the archive of the files to the Unix socket with this name, instead of sending it through
    the manager. The socket must be in the same directory as the node's Engine API socket."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteFiles(FilesRequest[Nothing]):
    """Unpack the tar archive that follows into a directory."""

    verb = "task.write"
    path: str
    keep: bool = False
    """Keep the owners recorded in the archive."""
    owner: str = ""
    """The owner to give the unpacked files instead of the one in the archive: a user of the container, as
    `user[:group]`."""
    any_kind: bool = False
    """Allow a directory to replace a file, and vice versa."""
    socket: str = ""
    """As for `ReadFiles`: if set, the archive is read from that socket instead of following the command."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes(FilesRequest[Sequence[Struct]]):
    """List the files that differ from the image, in the Engine API's format."""

    verb = "task.changes"


@dataclass(frozen=True, slots=True, kw_only=True)
class Commit(FilesRequest[Identified]):
    """Create an image from the container."""

    verb = "task.commit"
    name: str = ""
    author: str = ""
    comment: str = ""
    pause: bool = True
    instructions: tuple[str, ...] = ()
    """Dockerfile instructions to apply."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateContainer(FilesRequest[Nothing]):
    """Apply the resource limits in a container's spec to the running container. Does nothing if the container is not
    running."""

    verb = "container.update"


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitNetworks(NodeRequest[Nothing]):
    """Wait until the standalone container with the id in `container` is attached to these networks. Does not wait if
    the container is not running."""

    verb = "container.connected"
    container: str
    networks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadAccessLog(NodeRequest[int]):
    """Stream the lines of the reverse proxy's access log. The result is the offset at which the log ends. To follow the
    log from there, send the command again with that offset in the field `follow_from`."""

    verb = "proxy.logs"
    routes: tuple[str, ...] = ()
    """The domain routes whose requests to show, each as `SERVICE_ID@ADDRESS`."""
    tail: int = -1
    since: float = 0.0
    follow_from: int = -1
    """If not -1, follow the log from this offset, sending new lines as they are written, instead of sending past
    lines."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitRemoval(NodeRequest[Nothing]):
    """Wait until the node has cleaned up these removed tasks, so that their images and volumes are no longer in use."""

    verb = "task.gone"
    tasks: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetContainer(NodeRequest[Nothing]):
    """Remove the files of a standalone container that was never started. The field `container` is its id."""

    verb = "container.forget"
    container: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneContainers(NodeRequest[Nothing]):
    """Remove the files of all standalone containers except those in `keep`."""

    verb = "container.prune"
    keep: tuple[str, ...] = ()


# Aliases for the names that earlier releases used.
Judge = ConfirmUpgrade
