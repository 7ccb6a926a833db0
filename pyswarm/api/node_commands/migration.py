"""Node commands for migrating from Docker."""

from typing import Literal, TypedDict

from pyswarm.api.node_commands.request import NodeRequest, Nothing
from pyswarm.plumbing.message import dataclass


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


BindState = Literal["same", "missing", "other-file", "other-directory"]
"""What a bind mount's source is now, compared with what the container has mounted."""


class BindStates(TypedDict):
    pid: int
    """The container's main process; 0 if it has none."""
    states: list[BindState]


@dataclass(frozen=True, slots=True, kw_only=True)
class CompareDockerBinds(NodeRequest[BindStates]):
    """Compare each of `sources` on the node's machine with the corresponding one of `targets` in a Docker container.
    For an empty target, only the source's existence is checked."""

    verb = "docker.bind-compare"
    socket: str
    container: str
    sources: tuple[str, ...]
    targets: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class DockerVolumeRequest[Answer](NodeRequest[Answer]):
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
