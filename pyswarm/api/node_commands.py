"""What a node's agent can be asked: a class for each command, with its arguments, and what the answer is.

`pyswarm.remote.node_client.ask` sends one. It travels as a `NodeCommand`: its `verb`, and as JSON the fields that are
not at their default. Verbs and the names of fields stay as they are: clients and agents of other versions know them.
"""

from __future__ import annotations

import json
import types
import typing
from collections.abc import Mapping, Sequence
from dataclasses import MISSING, Field, field
from functools import cache
from typing import Any, ClassVar, Generic, TypedDict, TypeVar, Union, cast

from pyswarm.api import NodeCommand
from pyswarm.errors import Invalid
from pyswarm.transport.message import Message, dataclass, own_fields

Answer = TypeVar("Answer")
Ask = TypeVar("Ask", bound="NodeRequest[Any]")
Struct = Mapping[str, Any]  # Any: a struct of the Engine API
Nothing = dict[str, str]
"""The answer `{}`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRequest(Message, Generic[Answer]):
    """A command; `Answer` is the JSON of its result."""

    verb: ClassVar[str]
    exact: ClassVar[bool] = False
    """An agent that does not know an argument refuses it; else it does without."""

    def command(self, node: str = "", *, eof: bool = True) -> NodeCommand:
        """As it travels to a node; without `eof` data follow."""
        return NodeCommand(node=node, verb=self.verb, args=self.arguments(), eof=eof)

    def arguments(self) -> str:
        """The fields as JSON."""
        given = {each.name: (getattr(self, each.name), each) for each in own_fields(self)}
        return json.dumps({name: value for name, (value, each) in given.items() if value != _default(each)})


def _default(argument: Field[Any]) -> object:
    """MISSING for one that has to be given."""
    return argument.default if argument.default_factory is MISSING else argument.default_factory()


def read(request: type[Ask], arguments: str) -> Ask:
    """The counterpart of `arguments`. Raises Invalid."""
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
    """What each argument may be in JSON."""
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
    """The Engine API's ImageSummaries."""

    verb = "image.ls"
    all: bool = False
    """Steps of builds, too."""
    users: bool = True
    """Count their containers, which takes longer."""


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
    """As in X-Registry-Auth, here and below."""
    platform: str = ""
    bars: bool = False
    """The progress tells of bytes."""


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
    """Rows of `Untagged` and `Deleted`."""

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
    """Made before this Unix time."""
    labels: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    keep: tuple[str, ...] = ()
    """References of images that stay."""
    steps: str = ""
    """Those alone that builds have left: the `old` ones, or `all`. Agents of 0.1.0 take no notice of it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageHistory(NodeRequest[Sequence[Struct]]):
    """The Engine API's HistoryResponseItems."""

    verb = "image.history"
    name: str


class Resolved(TypedDict):
    pinned: str
    """`name:tag@sha256:...`"""
    digest: str
    created: float


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolveImage(NodeRequest[Resolved]):
    verb = "image.resolve"
    reference: str
    auth: str = ""
    built: bool = False
    """Only if it was built in the cluster; `created` is the time of its making."""


class Identified(TypedDict):
    id: str


@dataclass(frozen=True, slots=True, kw_only=True)
class EnsureImage(NodeRequest[Identified]):
    """Have it as for a task, from another node or its registry."""

    verb = "image.ensure"
    reference: str
    policy: str = ""
    auth: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeImage(NodeRequest[Struct]):
    """The Engine API's DistributionInspect."""

    verb = "image.describe"
    reference: str
    auth: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListTags(NodeRequest[list[str]]):
    """The tags that the registry has."""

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
    """The Engine API's results."""

    verb = "image.search"
    term: str
    limit: int = 25
    auth: str = ""


class BuildSecret(TypedDict, total=False):
    """A secret for `RUN --mount=type=secret,id=...`: its value, or a file of the node as its source."""

    id: str
    source: str
    value: str


def build_secret(id: str, data: bytes) -> BuildSecret:
    """Bytes that are no UTF-8 travel as lone surrogates."""
    return BuildSecret(id=id, value=data.decode(errors="surrogateescape"))


RED = "\x1b[91m"


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildImage(NodeRequest[Identified]):
    """Everything that Compose's `build` can say."""

    verb = "image.build"
    exact = True
    context: str
    """A directory of the node, the URL of a git repository or archive, or "-": a tar archive follows."""
    dockerfile: str = ""
    """Path, relative to the context; "" is Dockerfile (or Containerfile)."""
    dockerfile_inline: str = ""
    tags: tuple[str, ...] = ()
    args: Mapping[str, str] = field(default_factory=dict[str, str])
    target: str = ""
    cache_from: tuple[str, ...] = ()
    cache_to: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    network: str = ""
    """"", host or default: the node's network; none; or `container:` and the id of a task of the node: that one's."""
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
    """Of the steps' containers, by buildah's names for them."""
    mark_errors: bool = False
    """Begin what a step writes to its standard error with RED."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyImage(NodeRequest[Nothing]):
    """Pieces of its files, each with the file's name."""

    verb = "image.save"
    reference: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveImages(NodeRequest[Nothing]):
    """An archive of docker's with them all, in pieces."""

    verb = "image.archive"
    references: tuple[str, ...] = ()


class Loaded(TypedDict):
    loaded: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadImages(NodeRequest[Loaded]):
    """Those of the docker archive that follows: their names."""

    verb = "image.load"
    platforms: tuple[str, ...] = ()
    """Those alone that are for one of these: `linux/arm64`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportImage(NodeRequest[Identified]):
    """Make an image of a root file system."""

    verb = "image.import"
    source: str
    """The URL of its tar archive, or "-": it follows."""
    name: str = ""
    message: str = ""
    changes: tuple[str, ...] = ()
    """Lines of a Dockerfile."""
    platform: str = ""
    """`linux/arm/v7`; the node's own where it is not said."""


# ------------------------------------------------------------------------------------------------- volumes


@dataclass(frozen=True, slots=True, kw_only=True)
class ListVolumes(NodeRequest[Sequence[Struct]]):
    """The Engine API's volumes."""

    verb = "volume.ls"


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeCopies(NodeRequest[Sequence[Struct]]):
    """`Name`, `Size`, `Writer`, `WrittenAt` and `CopiedAt` of the volumes that the node has."""

    verb = "volume.copies"
    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeVolume(NodeRequest[bool]):
    """Have an empty volume before a container mounts it; whether it is new."""

    verb = "volume.create"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveVolume(NodeRequest[Struct]):
    """Answers with what it was, as `VolumeCopies` does."""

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
"""The commands `before` and `after` the moment at which nobody writes to a volume."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendVolume(NodeRequest[Nothing]):
    """The pass `number` of a volume's copy, with what became different since another one: pieces, each with the name
    of the part that it belongs to."""

    verb = "volume.send"
    name: str
    number: str
    since: str = ""
    still: Mapping[str, Sequence[str]] | None = None
    """The volume as it is at one moment, though it is in use."""
    to: str = ""
    """The node that takes it."""
    at: str = ""
    """Where that node listens for it. Pieces come where it cannot be reached."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReceiveVolume(NodeRequest[Nothing]):
    """Take the pieces of `SendVolume`, which follow."""

    verb = "volume.receive"
    name: str
    number: str
    since: str = ""
    source: str = ""
    """The node that sends them, which may also bring the pass itself."""


class Digest(TypedDict):
    digest: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DigestVolume(NodeRequest[Digest]):
    verb = "volume.digest"
    name: str
    arriving: bool = False
    """Of the copy that is on its way, not of the volume."""
    links: bool = True
    """Count the names of each file."""
    of: str = ""
    """Of what this pass sent."""


class Settled(TypedDict):
    kept: str
    """The volume that is kept of what was there."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SettleVolume(NodeRequest[Settled]):
    """The copy takes the volume's place."""

    verb = "volume.settle"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    copied: float = 0.0
    """It stays a copy: of this moment."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveVolume(NodeRequest[Nothing]):
    """A tar archive of a volume as it is at one moment."""

    verb = "volume.save"
    name: str
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadVolume(NodeRequest[Settled]):
    """Make a volume of a tar archive, which follows."""

    verb = "volume.load"
    name: str
    labels: Mapping[str, str] = field(default_factory=dict[str, str])


class BackedUp(TypedDict):
    snapshot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BackUpVolume(NodeRequest[BackedUp]):
    """Back a volume up as it is at one moment; see `pyswarm.specs.BackupSpec`."""

    verb = "volume.backup"
    name: str
    to: str
    secret: str
    """What the secret holds."""
    keep: Mapping[str, str] = field(default_factory=dict[str, str])
    still: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    series: str = ""
    """`keep` applies only to backups of this series."""
    provisional: bool = False
    """Do not let the backup become the `latest` if another series has backups."""


class Restored(TypedDict):
    series: str
    """The series of the backup; "" if it has none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreVolume(NodeRequest[Restored]):
    """Fetch a backup, as `ReceiveVolume` does a copy."""

    verb = "volume.restore"
    name: str
    to: str
    secret: str
    snapshot: str
    number: str = ""
    """What has come under it is not fetched again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DiscardVolume(NodeRequest[Nothing]):
    """What came of the copy goes."""

    verb = "volume.discard"
    name: str


# ------------------------------------------------------------------------------------------------- the node


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskUse(NodeRequest[dict[str, Struct]]):
    """Of `images`, `volumes` and `containers` how many there are (`total`, `active`) and their bytes (`size`,
    `reclaimable`)."""

    verb = "system.df"


class Way(TypedDict):
    """What a node has to reach."""

    name: str
    address: str
    port: int
    what: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Examine(NodeRequest[Sequence[Struct]]):
    """How the machine is: the fields of `pyswarm.api.Finding`."""

    verb = "node.doctor"
    now: float
    """The managers' time."""
    ways: tuple[Way, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RepairNetwork(NodeRequest[Sequence[str]]):
    """What the kernel did not have as it should, and has now."""

    verb = "node.repair"


class End(TypedDict):
    """Of a way that VXLAN's packets take."""

    number: int
    """From 1 on, of all nodes that take part."""
    address: str


class Passed(TypedDict):
    delay: float
    """Seconds there and back; below 0 when nothing came."""
    large: bool
    """Whether packets as large as the link takes came back, too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Probe(NodeRequest[Mapping[str, Passed]]):
    """Whether VXLAN's packets reach the peers, which do the same meanwhile: by their numbers."""

    verb = "node.probe"
    number: int
    """This node's."""
    seconds: float
    peers: tuple[End, ...] = ()


class Settings(TypedDict):
    """Those of a node's own settings that may change while it is in its cluster (`pyswarm.host.nodeconfig`)."""

    metrics_addr: str
    docker_addr: str
    insecure_registries: Sequence[str]
    generic_resources: Sequence[str]
    engine_labels: Mapping[str, str]
    log_format: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeSettings(NodeRequest[Settings]):
    """The node's settings, with the changes, all or none. Whoever reads them begins anew; containers go on."""

    verb = "node.settings"
    changes: Mapping[str, Any] = field(default_factory=dict[str, Any])
    """Some fields of `Settings`."""


class Outcome(TypedDict):
    phase: str
    """See `node_agent.self_update.installing`."""
    text: str


class Program(TypedDict):
    """The pyswarm that is installed, and what became of the last upgrade."""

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
    """Keep the package that follows, if it is what was sent."""

    verb = "node.take"
    name: str
    digest: str
    """SHA-256 in hexadecimal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade(NodeRequest[Nothing]):
    """Put packages that were taken in the place of what is installed."""

    verb = "node.upgrade"
    packages: tuple[str, ...]
    """Their names."""
    dry: bool = False
    """Only look whether they could be installed."""
    patience: float = 180.0
    """Seconds in which the node has to be back; else it has its former version again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmUpgrade(NodeRequest[Nothing]):
    """Whether the new version stays, or the former one comes back."""

    verb = "node.judge"
    good: bool
    text: str = ""


# ------------------------------------------------------------------------------------------------- containers


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRequest(NodeRequest[Answer]):
    """About a task that runs on the node."""

    task: str


class ContainerReference(TypedDict, total=False):
    """The first two fields of a FilesRequest."""

    task: str
    container: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FilesRequest(NodeRequest[Answer]):
    """About the container of a task, or one that was made by hand, whether it runs or not."""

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
    """Stop its main process and start it anew in the same container."""

    verb = "task.restart"
    timeout: float | None = None
    """Seconds from the stop signal to SIGKILL."""
    signal: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StopLike(TaskRequest[Nothing]):
    """How it is to be stopped when the managers say so."""

    verb = "task.stopping"
    timeout: float | None = None
    signal: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pause(TaskRequest[Nothing]):
    verb = "task.pause"
    paused: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Resize(TaskRequest[Nothing]):
    """The container's own terminal, if it has one."""

    verb = "task.resize"
    rows: int
    cols: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Stats(TaskRequest[Struct]):
    """The fields of `pyswarm.objects.ContainerStats`."""

    verb = "task.stats"


@dataclass(frozen=True, slots=True, kw_only=True)
class Health(TaskRequest[Struct]):
    """`FailingStreak` and `Log` of the Engine API's Health."""

    verb = "task.health"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckUser(TaskRequest[str]):
    """Why no command can be run as `NAME[:GROUP]` in its container; "" if one can."""

    verb = "task.user"
    user: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes(NodeRequest[dict[str, int]]):
    """Bytes that each container has written, by its task's id."""

    verb = "task.sizes"


@dataclass(frozen=True, slots=True, kw_only=True)
class Top(FilesRequest[Any]):  # Any: rows or a struct
    """A row of `ps -ef` for each process; with `args` `titles` and `rows` of the node's `ps ARGS`."""

    verb = "task.top"
    args: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatFile(FilesRequest[Struct]):
    """The Engine API's stat of a file."""

    verb = "task.stat"
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadFiles(FilesRequest[Nothing]):
    """A file or directory as a tar archive, in pieces."""

    verb = "task.read"
    path: str
    bare: bool = False
    """Without what is mounted in it."""
    socket: str = ""
    """Beside the one of Docker's Engine API on this machine: the archive is written there, and not sent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteFiles(FilesRequest[Nothing]):
    """Unpack the tar archive that follows into a directory."""

    verb = "task.write"
    path: str
    keep: bool = False
    """With the owners that it names."""
    any_kind: bool = False
    """A directory may take a file's place, and the other way round."""
    socket: str = ""
    """As for `ReadFiles`: the archive is read there, and does not follow."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes(FilesRequest[Sequence[Struct]]):
    """What differs from the image, as the Engine API tells it."""

    verb = "task.changes"


@dataclass(frozen=True, slots=True, kw_only=True)
class Commit(FilesRequest[Identified]):
    """Make an image of the container."""

    verb = "task.commit"
    name: str = ""
    author: str = ""
    comment: str = ""
    pause: bool = True
    instructions: tuple[str, ...] = ()
    """Lines of a Dockerfile."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateContainer(FilesRequest[Nothing]):
    """It keeps to the limits of its spec from now on, should it run."""

    verb = "container.update"


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitNetworks(NodeRequest[Nothing]):
    """Answered when a container made by hand, called by its id, is on these networks, should it run."""

    verb = "container.connected"
    container: str
    networks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class AwaitRemoval(NodeRequest[Nothing]):
    """Answered when nothing is left here of tasks that the managers have removed: no image or volume is in use."""

    verb = "task.gone"
    tasks: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetContainer(NodeRequest[Nothing]):
    """Remove the files of a container made by hand, called by its id, that was never started."""

    verb = "container.forget"
    container: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneContainers(NodeRequest[Nothing]):
    """Remove the files of all whose ids are not to be kept."""

    verb = "container.prune"
    keep: tuple[str, ...] = ()


# Names from earlier releases.
Judge = ConfirmUpgrade
