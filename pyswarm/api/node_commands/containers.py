"""Node commands for containers and their files."""

from collections.abc import Sequence
from typing import Any, TypedDict

from pyswarm.api.node_commands.request import Identified, NodeRequest, Nothing, Struct
from pyswarm.plumbing.message import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRequest[Answer](NodeRequest[Answer]):
    """Base class of commands about a task that is running on the node."""

    task: str


class ContainerReference(TypedDict, total=False):
    """Identifies the container of a `FilesRequest`: by its task id, or by a description of a standalone container."""

    task: str
    container: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FilesRequest[Answer](NodeRequest[Answer]):
    """Base class of commands about a task's container or a standalone container, running or not."""

    task: str = ""
    container: str = ""
    """The serialized description of a standalone container (see `pyswarm.transport.packed_tasks.packed`)."""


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
class ForwardPort(TaskRequest[Nothing]):
    """Connect to a TCP port on the container's loopback interface, and relay data both ways. Each direction ends
    separately: the caller's with the end of its input, and the container's with an empty chunk."""

    verb = "task.forward"
    port: int = 0
    """0 makes no connection, and only checks that the command is allowed and supported."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Resize(TaskRequest[Nothing]):
    """Resize the container's own terminal, if it has one."""

    verb = "task.resize"
    rows: int
    cols: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsOfTasks(NodeRequest[dict[str, Struct]]):
    """Return the fields of `pyswarm.objects.ContainerStats` for each of these tasks that runs, by id."""

    verb = "task.stats-of"
    tasks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Health(TaskRequest[Struct]):
    """Return the task's health check results: the `FailingStreak` and `Log` fields of the Engine API's Health."""

    verb = "task.health"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacedBinds(TaskRequest[list[str]]):
    """Return the task's bind sources that have been replaced or removed since its container started."""

    verb = "task.replaced-binds"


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
