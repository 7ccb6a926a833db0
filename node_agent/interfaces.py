"""The interfaces (Protocols) through which the agent's worker uses the machine.

`runtime/`, `images/`, `storage/`, `network/` and `logs/` implement them; the simulation has fakes. All paths are
absolute. Calls are coroutines that may run in parallel for different tasks. Each is idempotent for the same task,
because an agent that was killed during a call repeats it."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, Protocol

from node_agent.bundles.cache import UnpackedBundle
from pyswarm.api.streams import ExactTimes
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import (
    Config,
    ContainerStats,
    DatabaseFiles,
    IngressPort,
    NetworkTable,
    PeerTable,
    ProxyTable,
    Reason,
    Secret,
    Task,
    Volume,
)
from pyswarm.specs import Healthcheck, Mount, PortConfig, Route

Spawn = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
"""Runs a coroutine in the background, until it ends or its owner stops."""


class ProjectFileConflict(Invalid):
    """Both a container and the project have changed the file `path`, in the mount of `source` at `target`."""

    def __init__(self, path: str, target: str, source: str) -> None:
        self.path = path
        self.source = source
        self.target = target
        super().__init__(f"{path} has changed both in the project and in the container")


class PortInUse(Conflict):
    """Another program listens on a published port. `program` is its process name, or "" if that is unknown."""

    def __init__(self, message: str, program: str = "") -> None:
        self.program = program
        super().__init__(message)


class VolumeDataMissing(Invalid):
    """This node is a volume's home, but does not have its data."""

    def __init__(self, volume: str) -> None:
        self.volume = volume
        super().__init__(f"this node does not have the data of volume {volume}")


class BindSourceMissing(Invalid):
    """The host path of a bind mount does not exist on this node."""

    def __init__(self, source: str) -> None:
        self.source = source
        super().__init__(f'invalid mount config for type "bind": bind source path does not exist: {source}')


@dataclass(frozen=True, slots=True, kw_only=True)
class Paths:
    """An agent's directories, cgroup and socket. Two agents on one machine differ in every field."""

    state: Path
    """On disk, 0700: `tasks/<id>/` (writable layer, log), `volumes/<name>/_data`, `agent.json`, images."""
    run: Path
    """On a tmpfs that pyswarm mounted, 0700: `tasks/<id>/` (bundle, secrets, hosts, resolv.conf), `netns/`."""
    cgroup_parent: str = "/pyswarm"
    """Parent cgroup of all containers, in every hierarchy in use."""
    engine_socket: Path | None = None
    """Where a manager on this node serves Docker's Engine API."""

    @property
    def docker_relay(self) -> Path:
        """The path of the Docker socket for containers on a worker node, which relays to the managers' Engine API.

        It is served only if containers on this node are allowed to use that API.
        """
        return self.run / "docker" / "docker.sock"

    @property
    def docker_socket(self) -> Path | None:
        """The socket that serves pyswarm's Engine API on this node, or None if there is none."""
        offered = (self.engine_socket, self.docker_relay)
        return next((path for path in offered if path is not None and path.is_socket()), None)

    @property
    def access_log(self) -> Path:
        """The path of the HTTP proxy's access log, which has one JSON object per line."""
        return self.state / "proxy" / "access.log"

    def task_state(self, task_id: str) -> Path:
        return self.state / "tasks" / task_id

    def restarting(self, task_id: str) -> Path:
        """Return the marker file that exists while the task's process restarts, to show that its log will continue."""
        return self.task_run(task_id) / "restarting"

    def task_run(self, task_id: str) -> Path:
        return self.run / "tasks" / task_id

    def log(self, task_id: str) -> Path:
        """Return the container's log file, in conmon's k8s-file format. Rotated files end in `.1`, `.2` and so on."""
        return self.task_state(task_id) / "log"

    def mount_source(self, task_id: str, number: int) -> Path:
        """Return the path onto which the agent binds the subpath that a task's mount selects."""
        return self.task_run(task_id) / "mounts" / str(number)

    def shm(self, task_id: str) -> Path:
        """Return the shared memory directory of a task with `ipc: shareable`."""
        return self.task_run(task_id) / "mounts" / "shm"

    def netns(self, task_id: str) -> Path:
        """Return the file onto which the task's network namespace is bind mounted."""
        return self.run / "netns" / task_id


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageConfig:
    """The fields of an image's OCI configuration that the agent uses."""

    id: str
    digest: str
    """The manifest digest, `sha256:...`, or the image id if the store has no manifest digest."""
    entrypoint: tuple[str, ...] = ()
    cmd: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    working_dir: str = ""
    user: str = ""
    volumes: tuple[str, ...] = ()
    exposed_ports: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    stop_signal: str = ""
    healthcheck: Healthcheck | None = None
    shell: tuple[str, ...] = ()
    """The shell for commands in shell form (Dockerfile's SHELL); () means /bin/sh -c."""
    os: str = "linux"
    architecture: str = ""

    @property
    def tcp_ports(self) -> tuple[int, ...]:
        """The exposed TCP ports, sorted."""
        ports = (port.removesuffix("/tcp") for port in self.exposed_ports)
        return tuple(sorted(int(port) for port in ports if port.isdecimal() and len(port) <= 5))


@dataclass(frozen=True, slots=True, kw_only=True)
class BindMount:
    """A mount for the OCI configuration, prepared by the storage or network layer. `options` are as in fstab."""

    source: str
    target: str
    type: str = "bind"
    options: tuple[str, ...] = ("rbind", "rprivate")


def shared_memory(directory: Path) -> BindMount:
    """Return the /dev/shm bind mount for a container that shares an IPC namespace.

    `directory` is the owning task's `Paths.shm` directory.
    """
    return BindMount(source=str(directory), target="/dev/shm", options=("bind", "nosuid", "nodev", "noexec"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Exit:
    """A container's exit status."""

    code: int
    """128 + the signal number if a signal killed the container."""
    oom_killed: bool = False
    finished_at: float = 0.0
    node_out_of_memory: bool = False
    """Whether an OOM kill was caused by the node's memory, not by the container's limit."""
    killed_after: float = 0.0
    """The grace period after which the agent had to kill the container; 0 if it did not."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch:
    """Everything the runtime needs to create a container. It is plain data, so `oci_spec.config.build` is pure."""

    task: Task
    image: ImageConfig
    rootfs: Path
    mounts: Sequence[BindMount] = ()
    """Volumes, binds, tmpfs, secrets, configs, /etc/hosts, /etc/hostname, /etc/resolv.conf, in mount order."""
    netns: Path | None = None
    """The container's network namespace, or None for the host's (`network_mode: host`)."""
    hostname: str = ""
    env: Sequence[str] = ()
    """Variables that override the image's and are overridden by the spec's (HOSTNAME, DOCKER_RESOURCE_*)."""
    cgroup_parent: str = "/pyswarm"
    user: tuple[int, int, tuple[int, ...]] = (0, 0, ())
    """The uid, gid and additional gids. The storage layer resolves them from the image's passwd and group files."""
    home: str = "/root"
    joined: Mapping[str, Path] = field(default_factory=dict[str, Path])
    """Namespaces (`pid`, `ipc`, `uts`) of other containers that this one shares, by kind."""


ExecEvent = tuple[Literal["stdout", "stderr", "exit"], bytes]
"""A chunk of an exec's output. For `exit`, the bytes are the decimal exit code."""
ExecInput = tuple[Literal["stdin", "eof", "resize", "detach"], bytes]
"""A chunk of an exec's input. For `resize`, the bytes are `ROWSxCOLS`; `detach` leaves the command running."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecRequest:
    argv: tuple[str, ...]
    env: tuple[str, ...] = ()
    user: str = ""
    groups: tuple[str, ...] = ()
    """The supplementary groups from the container's spec (`group_add`), which also apply to `user`."""
    working_dir: str = ""
    tty: bool = False
    stdin: bool = False
    privileged: bool = False
    rows: int = 0
    cols: int = 0
    kills_children_first: bool = False
    """Whether an interrupted command leaves no orphans. Only for commands that exit once a child has failed."""
    bulk: bool = False
    """Whether to read the output in large pieces, each a few milliseconds late. That costs much less CPU time."""


class RuntimePort(Protocol):
    """Manages containers by task id, using conmon and an OCI runtime."""

    async def create(self, launch: Launch) -> int:
        """Create the container without starting its process, and return the pid of its init. Raises Invalid with the
        runtime's error message if the spec cannot be run (no such command, bad mount)."""
        ...

    async def start(self, task_id: str) -> None:
        """Start the process of a created container."""
        ...

    async def kill(self, task_id: str, signal: str) -> None:
        """Send a signal (name or number) to the container's init; NotFound when it is not running."""
        ...

    async def pause(self, task_id: str, paused: bool) -> None:
        """Pause or unpause all processes of a running container. SIGKILL also kills paused processes."""
        ...

    async def freeze(self, task_id: str, frozen: bool) -> None:
        """Pause a container for a short time, such as for a volume snapshot, or resume it if `frozen` is False.

        During the pause, new execs and health checks wait instead of failing.
        """
        ...

    async def limit(self, task: Task) -> None:
        """Apply the resource limits of the task's spec to its running container. Raises Invalid."""
        ...

    async def wait(self, task_id: str) -> Exit:
        """Wait for the container to exit; return immediately if it already has.

        If the container's monitor (conmon) was killed, the real exit code is unknown and is reported as 137.
        """
        ...

    async def delete(self, task_id: str) -> None:
        """Remove the container, running or not. Only its log and writable layer are kept."""
        ...

    async def running(self, task_id: str) -> bool:
        """Return whether the container's init process is alive."""
        ...

    def processes(self, task_id: str) -> Sequence[int]:
        """Return the host pids of the container's processes. Raises NotFound if it is not running."""
        ...

    async def has_outside_client(self, task_id: str, ports: Collection[int], subnets: Sequence[str]) -> bool:
        """Return whether a client outside the container and `subnets` is connected to one of `ports`, or to any
        server if none is given."""
        ...

    async def closed_port(
        self, task_id: str, address: str, ports: Collection[int], tls_ports: Collection[int]
    ) -> Reason | None:
        """Return why one of `ports` is closed at the container's IPv4 `address`, or None if all are open.
        Those in `tls_ports` must also answer in TLS."""
        ...

    async def listening_ports(self, task_id: str, max_age: float) -> frozenset[int] | None:
        """Return the TCP ports on which others can reach the container, or None if it has exited.

        While its number of sockets stays the same, the result may be `max_age` seconds old."""
        ...

    async def until_accepting(self, task_id: str, ports: Collection[int]) -> None:
        """Wait until the container accepts a connection on one of these open TCP ports, or has exited."""
        ...

    async def request_status(self, task_id: str, address: str, port: int, route: Route) -> int:
        """Send a route's check to the container's IPv4 `address`, and return the HTTP status; 0 if none came."""
        ...

    async def memory_kills(self, task_id: str) -> int:
        """Return how many of the container's processes the kernel has killed for lack of memory."""
        ...

    async def busy(self, task_id: str) -> bool:
        """Return whether a client may be waiting for a response from the container.

        That is assumed if the container has an incoming TCP connection open, or has a bound UDP socket.
        """
        ...

    async def known(self) -> Sequence[str]:
        """Return the sorted ids of the tasks that have a container on this node, running or exited.

        A restarted agent uses them to adopt the containers.
        """
        ...

    async def exec(
        self, task_id: str, request: ExecRequest, stdin: AsyncIterator[ExecInput]
    ) -> AsyncIterator[ExecEvent]:
        """Run a command in the container, and yield its output followed by an `exit` event.

        Cancelling kills the command.
        """
        ...

    async def attach(
        self, task_id: str, *, rows: int, cols: int, inputs: AsyncIterator[ExecInput], stdin: bool = True
    ) -> AsyncIterator[ExecEvent]:
        """Attach to the streams of the container's main process. The last event is `exit`.

        If the container does not exist yet, this waits for it to be created, and raises NotFound if that takes too
        long.

        Closing the iterator detaches and leaves the process running. Detaching also closes the process's stdin if
        `stdin` is True and the container has Docker's `StdinOnce` setting.
        """
        ...

    async def attached(self, task_id: str) -> None:
        """Wait until a client is or has been attached to the container."""
        ...

    async def probe(self, task_id: str, argv: Sequence[str], timeout: float) -> tuple[int, str]:
        """Run one health check, and return its exit code (124 on timeout) and at most 4 KiB of output."""
        ...

    async def stats(self, task_id: str) -> ContainerStats:
        """Read resource usage from the container's cgroup. Raises NotFound if it has none."""
        ...


class ImagePort(Protocol):
    """Manages images by reference, using buildah and this agent's own image store."""

    def count_arriving_bytes(self) -> int:
        """Return the bytes so far of all images that other nodes are sending. They may share layers."""
        ...

    async def ensure(self, reference: str, policy: str, auth: str) -> ImageConfig:
        """Make the image available locally, pulling it if the policy requires. `auth` is the task's registry_auth.

        Uses an in-memory cache when no pull is needed. Raises Invalid with the registry's reason if the pull fails."""
        ...

    async def mount(self, image: ImageConfig) -> Path:
        """Mount the image's root file system read-only and return its path. All tasks of an image share one mount."""
        ...

    async def release(self, in_use: Sequence[str]) -> None:
        """Unmount the images (by id) that are not in `in_use`."""
        ...


@dataclass(frozen=True, slots=True)
class Finding:
    """What a mount holds."""

    has_content: bool = False
    database: DatabaseFiles | None = None
    is_on_own_disk: bool = False
    """See `MountContent`."""


class DiskPort(Protocol):
    """The disks that hold the tasks' mounts. A call lasts for as long as a mount hangs, but can be cancelled."""

    async def list_paths(
        self, task: Task, image: ImageConfig, volumes: Mapping[str, Volume]
    ) -> Sequence[Path]:
        """Return the node's paths that the task mounts as data. Its templates must have been expanded."""
        ...

    async def find_missing(self, paths: Sequence[Path]) -> Reason | None:
        """Return why a task must wait before it mounts these paths."""
        ...

    async def record_start(self, paths: Sequence[Path]) -> Reason | None:
        """Record the disks on which a container is about to start. Returns why it must not, if one has gone."""
        ...

    async def record_run(self, paths: Sequence[Path]) -> Sequence[Path]:
        """Record which paths of a running container have data. Returns those that may yet get their first."""
        ...

    async def record_end(self, paths: Sequence[Path]) -> None:
        """Record which paths of a container that has ended have data, and forget the others."""
        ...


class StoragePort(Protocol):
    """Root file systems, volumes, secrets and config files of tasks."""

    @property
    def disks(self) -> DiskPort: ...

    async def prepare(
        self,
        task: Task,
        image: ImageConfig,
        lower: Path,
        secrets: Mapping[str, Secret],
        configs: Mapping[str, Config],
        volumes: Mapping[str, Volume],
    ) -> tuple[Path, Sequence[BindMount]]:
        """Prepare a task's file systems: mount its writable layer on top of `lower` (the image's root directory),
        create its volumes (copying the image's content into new ones), and write its secrets and configs to tmpfs.

        Returns the path of the container's root file system, and the container's bind mounts in order. Raises
        Invalid, naming the mount at fault.
        """
        ...

    def check_binds(self, task: Task, image: ImageConfig, lower: Path) -> None:
        """Raise the error that `prepare` would raise for one of the task's bind mounts. Mounts nothing."""
        ...

    async def check_project_files(self, task: Task, bundles: Mapping[str, UnpackedBundle]) -> None:
        """Raise ProjectFileConflict if one of the task's bundles changes a file that a container has changed too."""
        ...

    async def refill_volumes(self, task_id: str) -> None:
        """Bring the unwritten volumes of a stack's task up to date with its image, just before it starts."""
        ...

    async def rebind_subpaths(self, task: Task) -> None:
        """Bind the parts of volumes that a prepared task mounts again, after a volume's data was replaced."""
        ...

    async def mount_project_files(self, launch: Launch, bundles: Mapping[str, UnpackedBundle]) -> None:
        """Apply a prepared task's bundles to its project volumes, and mount both kinds of project files."""
        ...

    async def mount_hook_root(self, task_id: str, lower: Path) -> Path:
        """Mount a writable layer on `lower` for the task's current `pre_start` hook, and return its path."""
        ...

    async def remove_hook_root(self, task_id: str) -> None:
        """Delete the layer of the task's `pre_start` hook. `release` does so too."""
        ...

    async def resolve_user(
        self, task: Task, image: ImageConfig, root: Path
    ) -> tuple[tuple[int, int, tuple[int, ...]], str]:
        """Return the (uid, gid, additional gids) and the home directory of the user that the task runs as."""
        ...

    async def wait_for_write(self, task: Task, path: str) -> None:
        """Return once the task may have written to its anonymous volume at `path`. Some writes go unnoticed."""
        ...

    async def keep_if_written(self, task: Task, path: str) -> bool:
        """Return whether the task has written to its anonymous volume at `path`. If so, the volume outlives it."""
        ...

    async def inspect(self, task: Task, mount: Mount) -> Finding | None:
        """Return what one of the task's mounts holds, or None if it cannot be read. Its templates must be expanded."""
        ...

    async def has_changed_file(self, volume: str) -> bool:
        """Return whether a project volume holds a single file that differs from the shipped one."""
        ...

    async def remove_layer(self, task_id: str) -> None:
        """Delete only the writable layer of a task that has ended. Its anonymous volumes are kept."""
        ...

    async def release(self, task_id: str, *, keep_layer: bool) -> None:
        """Unmount and remove the file systems that `prepare` created for the task.

        The task's log is kept until `forget` is called. The container's writable layer is kept until then too, if
        `keep_layer` is true or the layer belongs to a standalone container.
        """
        ...

    async def forget(self, task_id: str) -> None:
        """Delete all files of a task, including its log. Also accepts the id of a standalone container."""
        ...

    def layer_image(self, owner: str) -> str:
        """Return the id of the image under a standalone container's writable layer, or "" before its first run."""
        ...

    async def known(self) -> Sequence[str]:
        """Return the sorted ids of the tasks that have files or mounts on this node."""
        ...


class ProxyPort(Protocol):
    """The interface to this node's HTTP reverse proxy, which serves the cluster's domains."""

    def take(self, table: ProxyTable) -> None:
        """Replace the proxy's routes with this complete routing table.

        The ingress network must already be configured.
        """
        ...

    async def settled(self) -> bool:
        """Wait until the most recent routing table is in effect. Returns False if that takes too long."""
        ...

    async def remove(self) -> None:
        """Stop the proxy, which otherwise outlives the agent."""
        ...


class NetworkPort(Protocol):
    """Manages this node's part of the overlay networks, VIPs, DNS and published ports."""

    def host_address(self) -> str:
        """Return the address at which containers reach this machine (`host-gateway` in `extra_hosts`)."""
        ...

    async def start(self) -> None:
        """Take over the network state that a previous agent left, or else create it and its nftables tables."""
        ...

    async def attach(self, task: Task) -> Sequence[BindMount]:
        """Create the task's network namespace at Paths.netns(task.id), with loopback, one veth per network,
        addresses, routes, VIPs and DNS. Returns the bind mounts for hosts, hostname and resolv.conf.

        The table of each of the task's networks (its tasks, VIPs and DNS names, as sent by the managers) must have
        been passed to `apply` first.
        """
        ...

    async def persist_resolvers(self) -> None:
        """Make the DNS resolvers of all attached tasks outlive this agent. Call this before a container runs.

        It starts a process, and is separate from `attach` so that tasks that start together share that cost.
        """
        ...

    async def reconnect(self, task: Task) -> None:
        """Connect a running task to the networks that it now lists, without touching unchanged interfaces."""
        ...

    async def publish(self, task: Task) -> Sequence[PortConfig]:
        """Publish the task's host-mode ports and return them with the actual port numbers. Raises Conflict if a port is
        taken."""
        ...

    async def detach(self, task_id: str) -> None:
        """Delete the task's network namespace and everything that belongs to it."""
        ...

    async def apply(
        self,
        networks: Mapping[str, NetworkTable],
        ingress: Sequence[IngressPort],
        tasks: Mapping[str, Task],
        peers: PeerTable,
    ) -> None:
        """Update the kernel's network state and the tasks' DNS to match the arguments, changing only what differs.

        The arguments are the complete desired state, not a delta: each network's tasks, VIPs and DNS names, the routing
        mesh's ports, this node's tasks, and the peer table.
        """
        ...

    async def repair(self) -> Sequence[str]:
        """Correct any drift of the kernel's network state from the networks and published ports that were last passed
        to `apply`. Returns a description of each fix, for the log.
        """
        ...

    async def known(self) -> Sequence[str]:
        """Return the sorted ids of the tasks that have a network namespace on this node."""
        ...

    async def stop(self, *, remove: bool) -> None:
        """Stop serving DNS. With `remove`, also delete all bridges, links, tables and namespaces of this agent."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSelection:
    """Selects the lines to read from a log."""

    follow: bool = False
    tail: int = -1
    """Number of lines from the end of the log; negative means all."""
    since: float = 0.0
    """Unix time. Here and in `until`, 0 means no limit."""
    until: float = 0.0
    stdout: bool = True
    stderr: bool = True
    tail_until: bool = False
    """Count `tail` back from `until` instead of from the end of the log."""
    exact: ExactTimes | None = None
    """See `LogsRequest.exact`."""

    @property
    def streams(self) -> frozenset[str]:
        return frozenset(name for name in ("stdout", "stderr") if getattr(self, name))


@dataclass(frozen=True, slots=True, kw_only=True)
class LogLine:
    task_id: str
    nanos: int
    """Unix time in nanoseconds."""
    stream: Literal["stdout", "stderr"]
    data: bytes
    """The text. It ends with a newline only if it completes a line."""


def added_groups(task: Task) -> tuple[str, ...]:
    """Return the supplementary groups that a task's spec gives to every process in its container."""
    return (*task.spec.container.groups, *task.spec.container.group_add)
