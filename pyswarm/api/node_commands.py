"""The commands that a node's agent accepts: one class per command, with its arguments and result type.

`pyswarm.remote.node_client.ask` sends a command as a `NodeCommand`, which holds its `verb` and, as JSON, the fields
that differ from their defaults. Verbs and field names must not change, because clients and agents of other versions
rely on them."""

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
        """Return the message that carries this command to a node. If `eof` is false, data follows."""
        return NodeCommand(node=node, verb=self.verb, args=self.arguments(), eof=eof)

    def arguments(self) -> str:
        """Return the non-default fields as JSON."""
        given = {each.name: (getattr(self, each.name), each) for each in own_fields(self)}
        return json.dumps({name: value for name, (value, each) in given.items() if value != _default(each)})


def _default(argument: Field[Any]) -> object:
    """Return an argument's default, or MISSING if it is required."""
    return argument.default if argument.default_factory is MISSING else argument.default_factory()


def read(request: type[Ask], arguments: str) -> Ask:
    """Parse the JSON produced by `arguments`. Raises Invalid."""
    try:
        found = json.loads(arguments or "{}")
    except ValueError as error:
        raise Invalid(f"{request.verb}: the arguments are not JSON: {error}") from None
    if not isinstance(found, dict):
        raise Invalid(f"{request.verb}: the arguments are not a JSON object")
    given = cast("Mapping[str, Any]", found)
    kinds = _kinds(request)
    if request.exact and (unknown := sorted(set(given) - set(kinds))):
        raise Invalid(f"{request.verb}: unknown arguments {', '.join(unknown)}")
    values: dict[str, Any] = {name: given[name] for name in kinds if given.get(name) is not None}
    for each in own_fields(request):
        if _default(each) is MISSING and values.get(each.name) in (None, ""):
            raise Invalid(f"{request.verb}: the command needs {each.name!r}")
    for name, value in values.items():
        if not isinstance(value, kinds[name]):
            raise Invalid(f"{request.verb}: {name} cannot be {value!r}")
    made = {name: tuple(value) if isinstance(value, list) else value for name, value in values.items()}
    return cast("Any", request)(**made)


@cache
def _kinds(request: type[NodeRequest[Any]]) -> Mapping[str, tuple[type, ...]]:
    """Return the JSON types that each argument accepts."""
    hints = typing.get_type_hints(request)
    return {each.name: tuple(_json_of(hints[each.name])) for each in own_fields(request)}


def _json_of(hint: Any) -> Sequence[type]:  # Any: a type of `typing`
    origin = typing.get_origin(hint)
    if origin in (Union, types.UnionType):
        return [kind for each in typing.get_args(hint) if each is not type(None) for kind in _json_of(each)]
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
    """Credentials as in X-Registry-Auth. The same holds for `auth` in the other commands."""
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
    """Remove images. Returns rows of `Untagged` and `Deleted`."""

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
    """Only images created before this Unix time."""
    labels: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    keep: tuple[str, ...] = ()
    """References of images to keep."""
    steps: str = ""
    """Prune only the intermediate images of builds: the `old` ones, or `all`. Agents of 0.1.0 ignore this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageHistory(NodeRequest[Sequence[Struct]]):
    """Return an image's history as the Engine API's HistoryResponseItem objects."""

    verb = "image.history"
    name: str


class Resolved(TypedDict):
    pinned: str
    """`name:tag@sha256:...`"""
    digest: str
    created: float
    platforms: NotRequired[list[str]]
    """`os/architecture` of the nodes that can run the image; empty if unknown. Absent before 0.3.0, as is `warning`."""
    warning: NotRequired[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolveImage(NodeRequest[Resolved]):
    verb = "image.resolve"
    reference: str
    auth: str = ""
    built: bool = False
    """Resolve it only if it was built in the cluster; `created` is then its build time."""


class Identified(TypedDict):
    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class EnsureImage(NodeRequest[Identified]):
    """Make the image available as for a task, fetching it from another node or its registry."""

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


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildImage(NodeRequest[Identified]):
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
    """"", `host` or `default` for the node's network; `none`; or `container:` and the id of a task on the node, to
    share its network."""
    extra_hosts: tuple[str, ...] = ()
    """`name:address` or `name=address`."""
    secrets: tuple[BuildSecret, ...] = ()
    ssh: tuple[str, ...] = ()
    """`default` or `id=path`."""
    additional_contexts: Mapping[str, str] = field(default_factory=dict[str, str])
    platforms: tuple[str, ...] = ()
    no_cache: bool = False
    pull: bool = False
    shm_size: int = 0
    ulimits: tuple[str, ...] = ()
    """`name=soft:hard`."""
    privileged: bool = False
    auths: Mapping[str, str] = field(default_factory=dict[str, str])
    """Logins for the registries of base images."""
    limits: Mapping[str, str | Sequence[str]] = field(default_factory=dict[str, str | Sequence[str]])
    """Resource limits of the build steps' containers, under buildah's option names."""
    mark_errors: bool = False
    """Prefix the steps' standard error output with RED."""
    mirror: str = ""
    """With the context "-": instead of an archive, the dialogue of `pyswarm.images.context_listing` follows, and
    updates the node's copy of the context that has this name. Nodes before 0.3.0 refuse this argument."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildInSandbox(BuildImage):
    """Build an image without access to the node. The leader turns the builds of limited users into this."""

    verb = "image.build_in_sandbox"
    owner: str
    """The id of the user, whose build cache is used."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyImage(NodeRequest[Nothing]):
    """Stream an image's files in chunks, each with its file's name."""

    verb = "image.save"
    reference: str
    have: tuple[str, ...] = ()
    """Digests of uncompressed layers to leave out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendImage(NodeRequest[Nothing]):
    """Send an image straight to another node, after a line of progress, or else as CopyImage does. Since 0.3.0."""

    verb = "image.send"
    reference: str
    have: tuple[str, ...] = ()
    to: str = ""
    """The id of the node, which listens `at` this address and port for this `token`."""
    at: str = ""
    token: str = ""
    arriving: bool = False
    """Whether this node has just received the image, and may still be unpacking it."""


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
    """Return `Name`, `Size`, `Writer`, `WrittenAt` and `CopiedAt` for each of the node's volumes."""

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
    """Remove a volume. Returns its last state, in the format of `VolumeCopies`."""

    verb = "volume.rm"
    name: str
    force: bool = False
    moved: bool = False
    """The volume has moved to another node, and no user asked for its removal: it goes to the trash."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneVolumes(NodeRequest[Pruned]):
    verb = "volume.prune"
    all: bool = False
    keep: tuple[str, ...] = ()
    only: tuple[str, ...] = ()
    """If not empty, no other volume is deleted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListTrash(NodeRequest[list[Struct]]):
    """List the volumes in the node's trash: `id`, `name`, `origin`, `reason`, `size`, `trashed`."""

    verb = "trash.ls"


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreTrash(NodeRequest[Nothing]):
    """Turn an entry of the trash into the named volume `name`."""

    verb = "trash.restore"
    id: str
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteTrash(NodeRequest[Nothing]):
    verb = "trash.rm"
    id: str


Still = Mapping[str, Sequence[str]]
"""The commands to run `before` and `after` the moment at which writes to a volume are frozen."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendVolume(NodeRequest[Nothing]):
    """Send copy pass `number` of a volume, with the changes since the pass `since`.

    The data comes in chunks, each with the name of the part that it belongs to."""

    verb = "volume.send"
    name: str
    number: str
    since: str = ""
    still: Mapping[str, Sequence[str]] | None = None
    """If set, send a point-in-time copy of the volume even though it is in use."""
    to: str = ""
    """The receiving node."""
    at: str = ""
    """The address at which that node listens. If it is unreachable, the chunks are returned instead."""
    blocks: bool = False
    """Send large files as their changed blocks. Both agents must be 0.3.0 or later."""
    staged: bool = False
    """Send the pass that `SnapshotVolumes` has staged under this number."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotVolumes(NodeRequest[Nothing]):
    """Stage the pass `number` of several volumes during one freeze. The agent then sends one piece of data, the seconds
    of the freeze, and keeps the passes until the input ends or the connection is lost."""

    verb = "volume.snapshot"
    number: str
    since: Mapping[str, str]
    """Each volume's previous pass, by name."""
    hooks: Mapping[str, Still]
    blocks: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiveVolume(NodeRequest[Nothing]):
    """Receive the chunks from `SendVolume`, which follow."""

    verb = "volume.receive"
    name: str
    number: str
    since: str = ""
    source: str = ""
    """The sending node, which may also deliver the pass directly."""
    blocks: bool = False
    """As in `SendVolume`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasureVolume(NodeRequest[int]):
    """The bytes that a volume takes on the node's disk."""

    verb = "volume.measure"
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeSpace(NodeRequest[Nothing]):
    """Fail unless a whole copy of a volume fits on the node."""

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
    """Digest the incoming copy instead of the volume."""
    links: bool = True
    """Include each file's hard link count."""
    of: str = ""
    """Digest the data that this pass sent."""


class Settled(TypedDict):
    kept: str
    """Name of the volume that preserves the previous contents."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SettleVolume(NodeRequest[Settled]):
    """Replace the volume with the received copy."""

    verb = "volume.settle"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    copied: float = 0.0
    """If set, the volume remains a replica, reflecting this point in time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SettleVolumes(NodeRequest[Mapping[str, str]]):
    """`SettleVolume` for the replicas of a consistency group: all or none. Answers with `kept` by volume."""

    verb = "volume.settle-group"
    labels: Mapping[str, Mapping[str, str]]
    """By volume."""
    copied: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveVolume(NodeRequest[Nothing]):
    """Stream a point-in-time tar archive of a volume."""

    verb = "volume.save"
    name: str
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    others: Mapping[str, Still] = field(default_factory=dict[str, Still])
    """Volumes whose archives of the same moment follow. Each piece has the name of its volume; agents before 0.3.0
    name none and send only the first archive."""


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
    """The secret's contents."""
    keep: Mapping[str, str] = field(default_factory=dict[str, str])
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    series: str = ""
    """`keep` applies only to backups of this series."""
    provisional: bool = False
    """Do not let the backup become the `latest` if another series has backups."""


class GroupBackedUp(TypedDict):
    snapshots: Sequence[str]
    """The backups' ids, in the order of the request."""
    freeze: float
    """Seconds for which containers were frozen."""
    prune_error: str
    """Why old backups could not be removed afterwards."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackUpVolumes(NodeRequest[GroupBackedUp]):
    """Back up the volumes of a consistency group as of one moment."""

    verb = "volume.backup-group"
    volumes: tuple[str, ...]
    """The `arguments` of a `BackUpVolume` for each."""


class Backup(TypedDict):
    id: str
    time: float
    """The same for all backups that were made together."""
    series: str
    """See `pyswarm.objects.VolumeBackups`; "" for a backup made before 0.3.0."""
    checksum: str
    """Of the content; "" for a backup made before 0.3.0."""
    provisional: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ListBackups(NodeRequest[Sequence[Backup]]):
    """The backups under a volume's name, oldest first. For a client, the manager fills in `to` and `secret`."""

    verb = "volume.backups"
    name: str
    to: str = ""
    secret: str = ""


class Verified(TypedDict):
    backup: Backup
    size: int
    """Bytes restored."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifyBackup(NodeRequest[Verified]):
    """Restore a backup to a scratch directory and compare its content. `to` and `secret` as in `ListBackups`."""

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
    """Fetch a backup into an incoming copy, as `ReceiveVolume` does for a transfer."""

    verb = "volume.restore"
    name: str
    to: str
    secret: str
    snapshot: str
    number: str = ""
    """Identifies the pass; data that has already arrived under it is not fetched again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepReplica(NodeRequest[Nothing]):
    """Treat the replica as the node's own data: whatever replaces it keeps it as a `.kept-DATE` volume."""

    verb = "volume.keep-replica"
    name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscardVolume(NodeRequest[Nothing]):
    """Discard the incoming copy."""

    verb = "volume.discard"
    name: str


# ------------------------------------------------------------------------------------- migrating from Docker


@dataclass(frozen=True, slots=True, kw_only=True)
class CallDocker(NodeRequest[Nothing]):
    """Send a request to the Docker daemon on the node's machine, and stream the body of its response."""

    verb = "docker.call"
    socket: str
    """The path of the daemon's Unix socket, as in the other commands for Docker."""
    method: str
    path: str
    body: str = ""
    """JSON."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportDockerImage(NodeRequest[Nothing]):
    """Copy an image from Docker, and give it a name."""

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
    """Base class of the commands for a volume and its counterpart in Docker."""

    socket: str
    name: str
    docker_name: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportDockerVolume(DockerVolumeRequest[Nothing]):
    """Receive a pass of Docker's volume, which is only read. `SettleVolume` then swaps the copy into place."""

    verb = "docker.volume-import"
    number: str
    since: str = ""
    final: bool = False
    """Require that no container writes to the volume, and compare the copy with it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CompareDockerVolume(DockerVolumeRequest[bool]):
    """Return whether the volume's files have the same metadata as those in Docker's volume."""

    verb = "docker.volume-compare"


@dataclass(frozen=True, slots=True, kw_only=True)
class ExportDockerVolume(DockerVolumeRequest[int]):
    """Copy a pass of the volume into Docker's volume `spare`, which is created. Returns the inode of its directory."""

    verb = "docker.volume-export"
    spare: str
    number: str
    since: str = ""
    final: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class SwapDockerVolume(NodeRequest[Nothing]):
    """Exchange the contents of Docker's volume and of its `spare`, unless the volume already has this inode."""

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
    """An endpoint that a node must be able to reach."""

    name: str
    address: str
    port: int
    what: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Examine(NodeRequest[Sequence[Struct]]):
    """Run the machine's health checks. Returns the fields of a `pyswarm.api.Finding` for each problem."""

    verb = "node.doctor"
    now: float
    """The managers' current time."""
    ways: tuple[Way, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairNetwork(NodeRequest[Sequence[str]]):
    """Repair the node's kernel network state. Returns what was wrong and has been fixed."""

    verb = "node.repair"


class End(TypedDict):
    """One node's endpoint in a VXLAN probe."""

    number: int
    """The node's number among all participating nodes, starting at 1."""
    address: str


class Passed(TypedDict):
    delay: float
    """Round-trip time in seconds; negative if there was no reply."""
    large: bool
    """Whether packets of the link's full MTU also came back."""
    mtu: NotRequired[int]
    """The largest MTU that was tried and worked on the path. Nodes of 0.2.0 do not measure it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Probe(NodeRequest[Mapping[str, Passed]]):
    """Test whether VXLAN packets reach the peers, which run the same probe concurrently. Returns results by peer
    number."""

    verb = "node.probe"
    number: int
    """This node's number."""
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
    """See `node_agent.self_update.installing`."""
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
    """Store the package that follows, if it matches its digest."""

    verb = "node.take"
    name: str
    digest: str
    """SHA-256 in hexadecimal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade(NodeRequest[Nothing]):
    """Replace the installed version with previously uploaded packages."""

    verb = "node.upgrade"
    packages: tuple[str, ...]
    """The packages' names."""
    dry: bool = False
    """Only check whether they could be installed."""
    patience: float = 180.0
    """Seconds within which the node must be back; otherwise it rolls back to its previous version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmUpgrade(NodeRequest[Nothing]):
    """Keep the new version, or roll back to the previous one."""

    verb = "node.judge"
    good: bool
    text: str = ""


# ------------------------------------------------------------------------------------------------- containers


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRequest(NodeRequest[Answer]):
    """Base class of commands about a task that is running on the node."""

    task: str


class ContainerReference(TypedDict, total=False):
    """The first two fields of a FilesRequest."""

    task: str
    container: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FilesRequest(NodeRequest[Answer]):
    """Base class of commands about a task's container or a standalone container, running or not."""

    task: str = ""
    container: str = ""
    """See `pyswarm.remote.node_client.packed`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kill(TaskRequest[Nothing]):
    """Send a signal to its main process."""

    verb = "task.kill"
    signal: str = "SIGKILL"


@dataclass(frozen=True, slots=True, kw_only=True)
class Restart(TaskRequest[Nothing]):
    """Stop its main process and start it again in the same container."""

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
    """Return `FailingStreak` and `Log` of the Engine API's Health."""

    verb = "task.health"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckUser(TaskRequest[str]):
    """Return why no command can run as `NAME[:GROUP]` in the container, or "" if one can."""

    verb = "task.user"
    user: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes(NodeRequest[dict[str, int]]):
    """Return the size in bytes of each container's writable layer, by task id."""

    verb = "task.sizes"


@dataclass(frozen=True, slots=True, kw_only=True)
class Top(FilesRequest[Any]):  # Any: rows or a struct
    """Return a `ps -ef` row for each process or, with `args`, the `titles` and `rows` of the node's `ps ARGS`."""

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
    """Exclude anything mounted inside it."""
    socket: str = ""
    """A socket next to this machine's Engine API socket. If set, the archive is written there instead of being sent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteFiles(FilesRequest[Nothing]):
    """Unpack the tar archive that follows into a directory."""

    verb = "task.write"
    path: str
    keep: bool = False
    """Keep the owners recorded in the archive."""
    owner: str = ""
    """A user of the container, as `user[:group]`, who gets the files instead."""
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
    """Apply the resource limits in the container's spec, if it is running."""

    verb = "container.update"


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitNetworks(NodeRequest[Nothing]):
    """Wait until a standalone container, given by id, is attached to these networks, if it is running."""

    verb = "container.connected"
    container: str
    networks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadAccessLog(NodeRequest[int]):
    """Send the lines of the proxy's access log as data. The result is the offset at which the log ends."""

    verb = "proxy.logs"
    routes: tuple[str, ...] = ()
    """The routes to show, each as `SERVICE_ID@ADDRESS`."""
    tail: int = -1
    since: float = 0.0
    follow_from: int = -1
    """If not -1, send the lines after this offset and all that follow, instead of past ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitRemoval(NodeRequest[Nothing]):
    """Wait until the node has cleaned up these removed tasks, so that their images and volumes are no longer in use."""

    verb = "task.gone"
    tasks: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetContainer(NodeRequest[Nothing]):
    """Remove the files of a standalone container, given by id, that was never started."""

    verb = "container.forget"
    container: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneContainers(NodeRequest[Nothing]):
    """Remove the files of all standalone containers except those in `keep`."""

    verb = "container.prune"
    keep: tuple[str, ...] = ()


# Names from earlier releases.
Judge = ConfirmUpgrade
