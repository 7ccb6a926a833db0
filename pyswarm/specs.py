"""The desired state: the specs of services, networks, volumes, secrets, configs, nodes and the cluster.

A spec has three representations: pydantic models for what users write, the frozen dataclasses in this module for
pyswarm's own logic, and protobuf messages on the wire and in the store. Field names are the Engine API's, in
snake_case. `proto/pyswarm/v1/objects.proto` mirrors each class field by field, and a test keeps the two equal.

Units, everywhere: durations and times are float seconds, memory and disk are bytes, and CPU is in billionths of a core
(`nano_cpus`). Mappings are never mutated after construction. `None` means unset, so that each default is applied in one
place, where the value is used."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field, replace
from typing import Literal

from pyswarm.choices import AUTOSCALE_METRICS as AUTOSCALE_METRICS
from pyswarm.choices import KEEP as KEEP
from pyswarm.plumbing.message import Message, dataclass

StrMap = Mapping[str, str]

JOB_KINDS = ("replicated-job", "global-job")
"""The values of `ServiceMode.kind` whose tasks run to completion."""
STACK_LABEL = "com.docker.stack.namespace"
"""Label that ties an object to its stack. It is Swarm's own label, so that Swarm's tools keep working."""
PROJECT_LABEL = "com.docker.compose.project"
"""Docker Compose's project label, set on each container."""
VERSION_OF_LABEL = "pyswarm.version-of"
"""Label on a new version of a stack's secret or config, which a deploy creates when the content changes. Its value is
the object's name in the Compose file."""
IMAGE_LABEL = "com.docker.stack.image"
"""Label with the image as named in the Compose file, before it was pinned to a digest."""


def _map() -> dict[str, str]:
    return {}


@dataclass(frozen=True, slots=True, kw_only=True)
class Driver(Message):
    """A named driver and its options (network, IPAM, volume, log, secret)."""

    name: str = ""
    options: StrMap = field(default_factory=_map)


# ---------------------------------------------------------------------------------------------- containers


@dataclass(frozen=True, slots=True, kw_only=True)
class Healthcheck(Message):
    """A container's health check.

    Unset fields take the image's value, then Docker's default (interval 30 s, timeout 30 s, retries 3, start_period 0,
    start_interval 5 s)."""

    test: tuple[str, ...] = ()
    """The command to run: ("CMD", argv...) or ("CMD-SHELL", command). () inherits the image's check, and ("NONE",)
    disables it."""
    interval: float | None = None
    timeout: float | None = None
    retries: int | None = None
    start_period: float | None = None
    start_interval: float | None = None


DUMP_VOLUME_PATH = "/run/pyswarm-dumps"
"""Where a service without a named volume has the one whose backups carry its dumps."""
BIND_READ_ONLY: Mapping[str, str] = {"writable": "top", "readonly": "whole"}
"""Maps the `recursive` setting of a bind mount to `Mount.bind_read_only`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileOwner(Message):
    """The owner of a shipped file, or of a directory and all below it that has no owner of its own."""

    name: str = ""
    """The path below the mount's source; "" for the source itself."""
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Mount(Message):
    """One entry of `mounts`: a named volume, a bind, a tmpfs, or a read-only image or bundle."""

    type: Literal["bind", "volume", "tmpfs", "image", "cluster", "npipe", "bundle"] = "volume"
    source: str = ""
    """Volume name or path on the node; empty for tmpfs and for anonymous volumes."""
    target: str = ""
    read_only: bool = False
    consistency: str = ""
    bind_propagation: str = ""
    """The mount propagation of a bind mount; "" means rprivate."""
    bind_create_host_path: bool = True
    bind_non_recursive: bool = False
    bind_read_only: str = ""
    """How a read-only bind mount treats the mounts below its source. `whole`: they are read-only too, and the task
    fails if the node cannot do that. `top`: they are left unchanged. "": they are read-only if the node supports it."""
    volume_no_copy: bool = False
    volume_subpath: str = ""
    """The directory or file within the volume or image to mount, instead of all of it."""
    volume_labels: StrMap = field(default_factory=_map)
    volume_driver: Driver | None = None
    tmpfs_size: int = 0
    """The size of a tmpfs in bytes; 0 is unlimited."""
    tmpfs_mode: int = 0
    """Permission bits; 0 means 1777."""
    tmpfs_options: tuple[str, ...] = ()
    """Other tmpfs(5) options, as written there: `exec`, `uid=1000`. Later ones win."""
    project_path: str = ""
    """The relative bind that this volume or bundle stands for, such as `./data`."""
    bundle: str = ""
    """The id of a set of files that a deploy has shipped. A mount of type `bundle` shows them read-only. For a volume,
    they are written into it before the container starts."""
    on_conflict: str = ""
    """What happens to a file in a volume that both a container and the bundle have changed: `keep` the container's
    version, `replace` it, or fail the update ("")."""
    owners: tuple[FileOwner, ...] = ()
    """The owners that the user gave to the files of `project_path`."""
    directory_mode: int = 0
    """The permission bits of a `project_path` directory for which no files are shipped; 0 means 755."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileReference(Message):
    """A reference to a secret or config that a container receives, either as a file on tmpfs or as the value of an
    environment variable."""

    source_id: str = ""
    """Id of the secret or config; resolved by the control API from `source_name` when empty."""
    source_name: str = ""
    target: str = ""
    """File name: absolute, or relative to /run/secrets for a secret and / for a config."""
    uid: str = "0"
    gid: str = "0"
    mode: int = 0o444


@dataclass(frozen=True, slots=True, kw_only=True)
class Ulimit(Message):
    name: str
    soft: int
    hard: int


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceMapping(Message):
    """A host device to add to a container. `path_on_host` is either a path or a Container Device Interface (CDI) name,
    such as `nvidia.com/gpu=0`."""

    path_on_host: str
    path_in_container: str = ""
    permissions: str = "rwm"


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceRequest(Message):
    """Compose's `gpus` and `deploy.resources.reservations.devices`."""

    driver: str = ""
    count: int = 0
    """Number of devices; -1 means all."""
    device_ids: tuple[str, ...] = ()
    capabilities: tuple[str, ...] = ()
    options: StrMap = field(default_factory=_map)


@dataclass(frozen=True, slots=True, kw_only=True)
class BlkioDevice(Message):
    """A block device's weight or rate."""

    path: str
    value: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Hook(Message):
    """A lifecycle command (`post_start`, `pre_stop`), run in the container."""

    command: tuple[str, ...]
    user: str = ""
    privileged: bool = False
    working_dir: str = ""
    env: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class PreStartHook(Message):
    """A container that must succeed before the service's own starts (`pre_start`)."""

    command: tuple[str, ...] = ()
    """The image's command, if empty."""
    user: str = ""
    privileged: bool = False
    working_dir: str = ""
    env: tuple[str, ...] = ()
    image: str = ""
    """The service's image, if empty."""
    per_replica: bool = False
    """Whether every task runs it, instead of one for the whole service."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeSource(Message):
    """A service of the same stack whose anonymous volumes a container mounts, through Compose's `volumes_from`."""

    service: str
    """The service's full name."""
    read_only: bool = False
    except_paths: tuple[str, ...] = ()
    """The normalized paths at which the container asks for an anonymous volume of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerSpec(Message):
    """The container that a task runs. It has the fields of the Engine API's ContainerSpec, plus the `docker run`
    options that Swarm does not support."""

    image: str = ""
    """The image reference. It is pinned as `name:tag@sha256:...` once the control API or the client has resolved it."""
    pull_policy: str = ""
    """Compose's `pull_policy`: always, missing, never, build, daily, weekly or every_<duration>. "" means missing."""
    labels: StrMap = field(default_factory=_map)
    """Labels of the container, not of the service."""
    command: tuple[str, ...] | None = None
    """Replaces the image's ENTRYPOINT (Compose: entrypoint). `()` clears it."""
    args: tuple[str, ...] | None = None
    """Replaces the image's CMD (Compose: command)."""
    hostname: str = ""
    domainname: str = ""
    env: tuple[str, ...] = ()
    """Environment variables as `NAME=value`. A bare `NAME` removes the variable that the image sets."""
    dir: str = ""
    user: str = ""
    groups: tuple[str, ...] = ()
    init: bool | None = None
    tty: bool = False
    open_stdin: bool = False
    read_only: bool = False
    stop_signal: str = ""
    stop_grace_period: float | None = None
    """Seconds between the stop signal and SIGKILL; None means 10."""
    healthcheck: Healthcheck | None = None
    mounts: tuple[Mount, ...] = ()
    secrets: tuple[FileReference, ...] = ()
    configs: tuple[FileReference, ...] = ()
    hosts: tuple[str, ...] = ()
    """Extra hosts, in the form of /etc/hosts: `address name [alias...]`."""
    dns_nameservers: tuple[str, ...] = ()
    dns_search: tuple[str, ...] = ()
    dns_options: tuple[str, ...] = ()
    cap_add: tuple[str, ...] = ()
    cap_drop: tuple[str, ...] = ()
    privileged: bool = False
    no_new_privileges: bool = False
    security_opt: tuple[str, ...] = ()
    """Security options as for `docker run --security-opt` (seccomp=, apparmor=, label=, systempaths=unconfined).
    no-new-privileges has its own field."""
    devices: tuple[DeviceMapping, ...] = ()
    device_cgroup_rules: tuple[str, ...] = ()
    device_requests: tuple[DeviceRequest, ...] = ()
    ulimits: tuple[Ulimit, ...] = ()
    sysctls: StrMap = field(default_factory=_map)
    shm_size: int = 0
    """The size of /dev/shm in bytes; 0 means 64 MiB."""
    pids_mode: str = ""
    """The PID namespace: "" for a private one, "host", or "service:NAME" to share another service's."""
    ipc_mode: str = ""
    uts_mode: str = ""
    cgroup_mode: str = ""
    cgroup_parent: str = ""
    userns_mode: str = ""
    isolation: str = ""
    oom_kill_disable: bool = False
    oom_score_adj: int = 0
    group_add: tuple[str, ...] = ()
    storage_opt: StrMap = field(default_factory=_map)
    annotations: StrMap = field(default_factory=_map)
    post_start: tuple[Hook, ...] = ()
    pre_stop: tuple[Hook, ...] = ()
    mac_address: str = ""
    network_mode: str = ""
    """The network mode: "" to use the task's networks, "host" or "none"."""
    volumes_from: tuple[str, ...] = ()
    links: tuple[str, ...] = ()
    attach_first: bool = False
    """Start the process only once a client has attached to its streams (`ExecStart.attach`), so that no output is
    missed. The task fails if no client attaches within a minute. With a restart policy, it starts after ten seconds
    instead, and its restarts do not wait."""
    stdin_once: bool | None = None
    """Whether to close the process's stdin when an attached client disconnects. With None, it is closed only if
    `attach_first` is set."""
    console_size: tuple[int, ...] = ()
    """The terminal's initial rows and columns; 24 and 80 unless both are set."""
    volume_sources: tuple[VolumeSource, ...] = ()
    """Includes the sources' own sources. If several have a volume at one path, the last one wins."""
    shared_with: tuple[str, ...] = ()
    """The names of the services that may list this one in `volume_sources`."""
    pre_start: tuple[PreStartHook, ...] = ()
    cloud_metadata: bool = False
    """Whether the container's own network namespace reaches a cloud's metadata service."""

    @property
    def images(self) -> tuple[str, ...]:
        """All images that the container needs: its own, those that it mounts, and those of its hooks."""
        mounted = (mount.source for mount in self.mounts if mount.type == "image")
        return (self.image, *mounted, *(hook.image for hook in self.pre_start if hook.image))


@dataclass(frozen=True, slots=True, kw_only=True)
class GenericResource(Message):
    """A generic resource, such as a GPU, that a node offers or a task requests.

    A node offers either a number of units (`value`) or one named unit (`string_value`). A task requests a number of
    units of one `kind`.
    """

    kind: str
    value: int = 0
    string_value: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Resources(Message):
    """An amount of resources, used as a limit or a reservation. Zero means unset."""

    nano_cpus: int = 0
    memory: int = 0
    pids: int = 0
    """The maximum number of processes. It applies only to limits, not reservations."""
    generic: tuple[GenericResource, ...] = ()
    """Generic resources, such as GPUs. They apply only to reservations, not limits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ResourceRequirements(Message):
    limits: Resources = field(default_factory=Resources)
    reservations: Resources = field(default_factory=Resources)
    swap: int | None = None
    """Bytes of swap on top of memory; -1 is unlimited (`memswap_limit` minus `mem_limit`)."""
    swappiness: int | None = None
    cpu_shares: int = 0
    cpu_period: int = 0
    """The CPU quota period in microseconds; 0 uses the kernel's default."""
    cpu_quota: int = 0
    cpu_rt_period: int = 0
    cpu_rt_runtime: int = 0
    cpuset_cpus: str = ""
    cpuset_mems: str = ""
    blkio_weight: int = 0
    blkio_weight_device: tuple[BlkioDevice, ...] = ()
    blkio_read_bps: tuple[BlkioDevice, ...] = ()
    blkio_write_bps: tuple[BlkioDevice, ...] = ()
    blkio_read_iops: tuple[BlkioDevice, ...] = ()
    blkio_write_iops: tuple[BlkioDevice, ...] = ()
    memory_low: int = 0
    """Compose's `mem_reservation` in bytes: a soft memory limit that is passed to the kernel (`memory.low` in cgroup
    v2)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestartPolicy(Message):
    condition: Literal["none", "on-failure", "any"] = "any"
    delay: float | None = None
    """Seconds between restart attempts; None means 5."""
    max_attempts: int = 0
    """The maximum number of restart attempts; 0 means unlimited."""
    window: float | None = None
    """Seconds over which attempts count; None and 0 are unbounded."""
    max_delay: float | None = None
    """Cap of the exponential back-off of crash loops in seconds; None means 300 (or delay if larger)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SpreadPreference(Message):
    """Spread evenly over the values of a node label: `node.labels.X` or `engine.labels.X`."""

    spread_descriptor: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Platform(Message):
    architecture: str = ""
    """The CPU architecture, as `uname -m` or Go names it (x86_64 and amd64 are the same)."""
    os: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement(Message):
    constraints: tuple[str, ...] = ()
    """Placement constraints, such as `node.labels.disk==ssd` or `node.role!=manager`."""
    preferences: tuple[SpreadPreference, ...] = ()
    max_replicas: int = 0
    """Maximum number of the service's tasks on one node; 0 means unlimited."""
    platforms: tuple[Platform, ...] = ()
    strategy: str = ""
    """How tasks are distributed over nodes: "spread" (also for "") or "binpack"."""
    image_platforms: tuple[Platform, ...] = ()
    """The platforms that can run the image, set by the manager when it pins the image. `platforms` overrides them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkAttachmentSpec(Message):
    """A request to attach to a network."""

    target: str
    """Id or name of the network; the control API stores the id."""
    aliases: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    """The fixed addresses requested, if any."""
    driver_opts: StrMap = field(default_factory=_map)
    mac_address: str = ""
    priority: int = 0
    gw_priority: int = 0
    interface_name: str = ""
    link_local: tuple[str, ...] = ()
    """Additional addresses, reachable only from containers on the same link."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskSpec(Message):
    """The template of a task. Changing it replaces the tasks."""

    container: ContainerSpec = field(default_factory=ContainerSpec)
    resources: ResourceRequirements = field(default_factory=ResourceRequirements)
    restart: RestartPolicy = field(default_factory=RestartPolicy)
    placement: Placement = field(default_factory=Placement)
    networks: tuple[NetworkAttachmentSpec, ...] = ()
    log_driver: Driver | None = None
    force_update: int = 0
    runtime: str = ""
    """OCI runtime by name; "" is the node's default."""
    registry_auth: str = ""
    """Base64 JSON as in X-Registry-Auth; forwarded to agents, never shown."""
    built_image: str = ""
    """Marks an image that a deploy built; "" for any other. The managers set it with `marked_as_built`."""
    image_env: tuple[str, ...] = ()
    """The image's own variables that identify a database server, as far as the managers saw them when they pinned it,
    or `compose up` on its node. See `pyswarm.rules.data.versions`."""

    def marked_as_built(self, *, may_be_in_registry: bool) -> TaskSpec:
        """Return the spec with its image marked as a deploy's build."""
        name = self.container.image.partition("@")[0]
        # Stored specs have only this field for both facts. Any value makes the image a build, which
        # the access rules for previews rely on. Only the exact name also keeps nodes from pulling it.
        return replace(self, built_image=f"{name}@" if may_be_in_registry else name)

    @property
    def pull_policy(self) -> str:
        """Return the container's pull policy. For an image that a deploy built, return `build` instead, because
        such an image can only be fetched from other nodes."""
        name, _, digest = self.container.image.partition("@")
        built = digest and name == self.built_image
        return "build" if built else self.container.pull_policy


OWN_NETWORKS = ("host", "none")
"""Networks that every node has built in. Users attach services to them like any other network."""


def keeps_logs(task: TaskSpec) -> bool:
    """Return whether the container's output is kept: only the log driver `none` discards it."""
    return task.log_driver is None or task.log_driver.name != "none"


def attachments(task: TaskSpec) -> tuple[NetworkAttachmentSpec, ...]:
    """Return the networks that a task is attached to. If its `network_mode` is `host` or `none`, that mode is listed
    first, as if it were a network."""
    mode = task.container.network_mode
    builtin = (NetworkAttachmentSpec(target=mode),) if mode in OWN_NETWORKS else ()
    return (*builtin, *task.networks)


def attached(task: TaskSpec, wishes: Sequence[NetworkAttachmentSpec]) -> TaskSpec:
    """Return a copy of the task spec that is attached to the networks in `wishes`. `host` and `none` become the
    container's `network_mode`. This is the inverse of `attachments`."""
    builtin = next((attachment.target for attachment in wishes if attachment.target in OWN_NETWORKS), "")
    container = task.container
    if builtin or container.network_mode in OWN_NETWORKS:
        container = replace(container, network_mode=builtin)
    rest = tuple(attachment for attachment in wishes if attachment.target not in OWN_NETWORKS)
    return replace(task, container=container, networks=rest)


# ---------------------------------------------------------------------------------------------- services


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceMode(Message):
    kind: Literal["replicated", "global", "replicated-job", "global-job"] = "replicated"
    replicas: int = 1
    """The desired number of tasks. It applies only to replicated services."""
    max_concurrent: int = 1
    """Replicated jobs: tasks at the same time."""
    total_completions: int = 1
    """Replicated jobs: tasks that must complete."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateConfig(Message):
    parallelism: int = 1
    """Tasks updated at the same time; 0 is all."""
    delay: float = 0.0
    failure_action: Literal["pause", "continue", "rollback"] = "pause"
    """What to do when the update fails. `rollback` is valid only for updates: a failed rollback pauses."""
    monitor: float | None = None
    """Seconds a task must survive to count as updated; None means 5."""
    max_failure_ratio: float = 0.0
    order: Literal["stop-first", "start-first"] = "stop-first"
    progress_deadline: float | None = None
    """Seconds without a task becoming RUNNING after which the update counts as failed; None means 600,
    0 waits without limit."""
    explicit_order: bool = False
    """Whether the user has asked for `start-first`, which is also the default for services with domains. Only then do
    a replica's old and new task share its volumes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PortConfig(Message):
    """A published port."""

    target_port: int
    published_port: int = 0
    """The port on the nodes. 0 requests an automatic port: from 30000 to 32767 in ingress mode, or an ephemeral port in
    host mode."""
    protocol: Literal["tcp", "udp", "sctp"] = "tcp"
    publish_mode: Literal["ingress", "host"] = "ingress"
    name: str = ""
    host_ip: str = ""
    """The node's IP address to listen on; "" means all addresses."""
    app_protocol: str = ""
    slot: int = 0
    """In host mode, the number of the only replica that opens the port; 0 means every replica."""


def ports_of_slot(ports: tuple[PortConfig, ...], slot: int) -> tuple[PortConfig, ...]:
    """Return the ports of a service that its replica number `slot` opens."""
    if not any(port.slot for port in ports):
        return ports  # all tasks share the tuple, which can be long
    return tuple(replace(port, slot=0) for port in ports if port.slot in (0, slot))


@dataclass(frozen=True, slots=True, kw_only=True)
class EndpointSpec(Message):
    mode: Literal["vip", "dnsrr"] = "vip"
    ports: tuple[PortConfig, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Dependency(Message):
    """An entry of Compose's depends_on, which the managers enforce."""

    service: str
    """Name of the service (in a stack: its full name, `stack_service`)."""
    condition: Literal["service_started", "service_healthy", "service_completed_successfully"] = (
        "service_started"
    )
    restart: bool = False
    """Restart this service's tasks when the dependency was restarted or updated."""
    required: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class CronSchedule(Message):
    """`x-pyswarm.schedule`: a job that runs on a cron schedule, with the rules of Kubernetes' CronJob."""

    schedule: str
    """A cron expression with five fields, or a macro such as @hourly."""
    time_zone: str = ""
    """The schedule's time zone as an IANA name; "" is UTC."""
    concurrency: Literal["allow", "forbid", "replace"] = "forbid"
    history: int = 3
    starting_deadline: float | None = None
    """Seconds after its scheduled time within which a missed run may still start; None means unlimited."""
    timeout: float | None = None
    """Seconds after which a run is stopped and counts as failed; None means unlimited."""

    def is_too_late(self, due: float, now: float) -> bool:
        """Return whether the run that was scheduled for `due` may no longer start."""
        return self.starting_deadline is not None and now - due > self.starting_deadline


AUTOSCALE_TOLERANCE = 0.1
"""The fraction by which usage may differ from its target before the replica count changes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Autoscale(Message):
    """`x-pyswarm.autoscale`, with the stabilisation rules of Kubernetes' HPA."""

    min: int = 1
    max: int = 10
    cpu: float | None = None
    """The target CPU usage, as a fraction of the reservation (or of the limit): 0.7 is 70%."""
    memory: float | None = None
    metric: str = ""
    """One of AUTOSCALE_METRICS; "" for none."""
    target: float | None = None
    """The target value of `metric` per task."""
    cooldown: float = 300.0
    """The stabilization window in seconds. The autoscaler scales down only to the highest replica count that it has
    recommended within this time."""

    def limited(self, count: int) -> int:
        """Return the nearest replica count between `min` and `max`."""
        return max(self.min, min(self.max, count))


@dataclass(frozen=True, slots=True, kw_only=True)
class Canary(Message):
    """`x-pyswarm.canary`: an update first tries the new version on a share of the requests to the service's domains."""

    weight: float = 0.1
    """The share of requests that the new version gets, above 0 and below 1."""
    duration: float = 300.0
    """Seconds for which the new version is tried."""
    max_error_rate: float = 0.01
    """The highest share of the new version's requests that may fail."""


TlsMode = Literal["auto", "acme", "cluster", "secret", "off"]


NO_CHECK = "off"
"""The value of `Route.check` for `check: false`."""
EVERYONE, GROUP_PREFIX = "*", "group:"
"""Entries of `Route.sign_in` besides user names."""
SIGN_IN_GUARD = "sign_in needs pyswarm 0.6.0"
"""The `basic_auth` of a route with `sign_in`. No secret can have this name, so a route that loses its `sign_in` admits
nobody. Stored specs hold this exact text."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Route(Message):
    """An entry of `x-pyswarm.domains`: the HTTP requests that every node's proxy sends to a service."""

    host: str
    """A lower-case DNS name in ASCII. `*.example.com` matches any one label in place of the `*`."""
    path: str = "/"
    """A prefix of whole path segments: `/api` matches `/api` and `/api/users`, but not `/apix`, as `/api*` does."""
    port: int = 0
    """The container's port; 0 is the service's first TCP target port, else the image's lowest `EXPOSE`, else 80."""
    protocol: Literal["http", "https", "h2c"] = "http"
    """The protocol that the container serves: HTTP/1.1 without or with TLS, or HTTP/2 without TLS, which gRPC needs."""
    strip_prefix: bool = False
    """Whether `path` is removed from requests before the service sees them."""
    redirect: str = ""
    """A URL that requests are permanently redirected to, with their path and query appended."""
    tls: TlsMode = "auto"
    """Where the host's certificate comes from. `auto` is `acme` for public names and `cluster` (the cluster's own CA)
    for others; `secret` uses `certificate` and `key`; `off` serves plain HTTP only."""
    certificate: str = ""
    """Name of the secret with the certificate chain in PEM."""
    key: str = ""
    """Name of the secret with the certificate's private key in PEM; "" if the key is in `certificate`."""
    https_redirect: bool = True
    """Whether plain HTTP requests are redirected to HTTPS instead of served."""
    max_body_size: int = 0
    """The largest request body in bytes; 0 is unlimited."""
    timeout: float | None = None
    """Seconds to wait for a response, or for more of it; None means 60."""
    request_headers: StrMap = field(default_factory=_map)
    """Headers set on each request; an empty value removes the header."""
    response_headers: StrMap = field(default_factory=_map)
    sticky: bool = False
    """Whether a cookie keeps each client on one task."""
    basic_auth: str = ""
    """Name of a secret with `user:hash` lines, as `htpasswd` writes them."""
    allow: tuple[str, ...] = ()
    """The client addresses and CIDR ranges that are served; () serves all."""
    compress: bool = False
    """Whether text responses are compressed with gzip."""
    rate_limit: str = ""
    """The requests per period that each node accepts from one visitor, such as `100/1m`; "" is unlimited."""
    take_from: str = ""
    """The name of a service that gives up this host and path, if it has them."""
    sign_in: tuple[str, ...] = ()
    """Who may visit: user names, `group:NAME`, or `*` for every user; () needs no sign-in. See `with_sign_in`."""
    open_paths: tuple[str, ...] = ()
    """The prefixes of whole path segments that need no sign-in."""
    allows_nobody: bool = False
    """Whether every client address is refused. No spec may set it: the managers do, in the proxies' table, for a
    preview whose `allow` lists share no address, and for a route that none of an update's old tasks may serve."""
    wider_prefix: str = ""
    """The path that is removed from requests, if this route is part of a wider one with `strip_prefix`. No spec may
    set it: the managers do, while a split waits for its new tasks."""
    check: str = ""
    """The path that a route check requests, as the container sees it; "" is the route's own. With `NO_CHECK`, neither
    checks nor visitors' errors count against the service."""
    reuse_connections: bool = False
    """Whether a request that cannot be repeated, such as a POST, may use a connection that has just carried another."""
    ended: tuple[str, ...] = ()
    """The guards that are turned off explicitly: `allow`, `basic_auth` or `sign_in`. The leader keeps a guard that a
    change only leaves out."""

    def with_sign_in(self, admitted: Sequence[str]) -> Route:
        """Return the route as a private one, unless `admitted` is empty."""
        if not admitted:
            return self
        return replace(self, sign_in=tuple(admitted), basic_auth=self.basic_auth or SIGN_IN_GUARD)

    def without_guard(self) -> Route:
        """Return the route as users write it, without the `SIGN_IN_GUARD` that `with_sign_in` adds."""
        return replace(self, basic_auth=self.passwords)

    @property
    def stripped_prefix(self) -> str:
        """Return the path that is removed from requests, or ""."""
        return self.path if self.strip_prefix and self.path != "/" else self.wider_prefix

    @property
    def limits_addresses(self) -> bool:
        return self.allows_nobody or bool(self.allow)

    @property
    def passwords(self) -> str:
        """Return the name of the secret for basic authentication, or ""."""
        return "" if self.sign_in and self.basic_auth == SIGN_IN_GUARD else self.basic_auth

    @property
    def address(self) -> str:
        """Return the host and path as users write them: `shop.example.com` or `shop.example.com/api`."""
        return self.host + self.path.rstrip("/")

    @property
    def url(self) -> str:
        return f"{'http' if self.tls == 'off' else 'https'}://{self.address.removesuffix('*')}"

    @property
    def has_wildcard_path(self) -> bool:
        return self.path.endswith("*")

    @property
    def secrets(self) -> tuple[str, ...]:
        """Return the names of the secrets that the route uses."""
        return tuple(name for name in (self.certificate, self.key, self.passwords) if name)

    def with_secrets(self, renamed: Callable[[str], str]) -> Route:
        """Return the route with the name of each secret replaced by `renamed(name)`."""
        names = {"certificate": self.certificate, "key": self.key, "basic_auth": self.passwords}
        return replace(self, **{attribute: renamed(name) for attribute, name in names.items() if name})


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceSpec(Message):
    """The desired state of a service."""

    name: str = ""
    labels: StrMap = field(default_factory=_map)
    task: TaskSpec = field(default_factory=TaskSpec)
    mode: ServiceMode = field(default_factory=ServiceMode)
    update: UpdateConfig | None = None
    """The settings for updates; None means the defaults of `UpdateConfig`."""
    rollback: UpdateConfig | None = None
    endpoint: EndpointSpec = field(default_factory=EndpointSpec)
    depends_on: tuple[Dependency, ...] = ()
    cron: CronSchedule | None = None
    autoscale: Autoscale | None = None
    volumes_per_slot: bool = False
    """Whether each slot (replica) gets its own named volumes. A slot's task then starts only on the node that has its
    volumes."""
    volumes_move_after: float | None = None
    """With `volumes_per_slot`: the seconds that a slot (replica) waits for the node that has its volumes, before it
    starts on another node, from their copies or else empty. None waits forever."""
    rebalance: str = ""
    """Whether running tasks are moved to even out the nodes: "off", "gentle", or "" for the cluster's default."""
    stopped: bool = False
    """Whether a replicated service is stopped (`compose stop`). Its tasks stop and are not replaced; the slots and
    their last tasks remain, for inspection and for `compose start`."""
    pre_deploy: tuple[str, ...] = ()
    """A command that a stack deploy runs once, with the new spec, before it changes any service."""
    scrub: tuple[str, ...] = ()
    """A command that cleans the data that the stack has got from another one, before any service starts on it."""
    auto_update: float | None = None
    """Seconds between checks of whether the image's tag points to a new image; None disables automatic updates. It
    applies only to services in a stack."""
    asked: str = ""
    """For a service that a Docker client created: the parts of the client's request that no other field captures, as
    JSON."""
    standalone: Literal["", "keep", "remove"] = ""
    """If not "", this service represents a standalone container (`docker run`). Such a service can be renamed, and
    Docker's clients do not list it as a service. With `remove`, it is deleted when its task exits; with `keep`, it
    remains."""
    domains: tuple[Route, ...] = ()
    canary: Canary | None = None
    dump: bool = False
    """Whether each backup of the service's volumes also gets a dump of its database."""
    dump_app_only: bool = False
    """Whether that dump has only what the app's user of MySQL or MariaDB sees."""
    ended: tuple[str, ...] = ()
    """The settings that a change turns off explicitly, which can only be `dump`. Leaving it out keeps it."""
    maintenance_page: str = ""
    """The HTML that its `domains` show during maintenance; "" for the default page."""


def base_name(spec: SecretSpec | ConfigSpec | ServiceSpec | NetworkSpec | VolumeSpec) -> str:
    """Return the name that all versions of a stack's secret or config share, as the Compose file declared it. The first
    version has exactly this name; later ones add a suffix. Other objects have only one version."""
    return spec.labels.get(VERSION_OF_LABEL, spec.name)


def domain_secrets(spec: ServiceSpec) -> list[str]:
    """Return the names of the secrets that a service's domains use."""
    return list(dict.fromkeys(name for route in spec.domains for name in route.secrets))


def overlapping_updates(spec: ServiceSpec, *, update: bool, rollback: bool) -> ServiceSpec:
    """Return the spec with the update order `start-first`, if the service has domains (host names that the reverse
    proxy serves).

    This is the default for such services, so that some task can always answer requests. If `update` is true, the order
    is set in `spec.update`; if `rollback` is true, it is set in `spec.rollback`. A service with a writable volume or
    bind mount is returned unchanged.
    """
    writes = any(mount.type != "tmpfs" and not mount.read_only for mount in spec.task.container.mounts)
    if not spec.domains or writes:
        return spec
    chosen = {"update": (update, spec.update), "rollback": (rollback, spec.rollback)}
    changes = {
        name: replace(update_config(config), order="start-first", explicit_order=False)
        for name, (wanted, config) in chosen.items()
        if wanted
    }
    return replace(spec, **changes)


def with_replicas(spec: ServiceSpec, count: int) -> ServiceSpec:
    return replace(spec, mode=replace(spec.mode, replicas=count))


def with_images(spec: ServiceSpec, convert: Callable[[str], str]) -> ServiceSpec:
    """Return the spec with each of its container's `images` converted."""
    container = spec.task.container
    mounts = (replace(m, source=convert(m.source)) if m.type == "image" else m for m in container.mounts)
    hooks = (replace(hook, image=convert(hook.image)) if hook.image else hook for hook in container.pre_start)
    return with_container(spec, image=convert(container.image), mounts=tuple(mounts), pre_start=tuple(hooks))


def marked_as_built(spec: ServiceSpec, built: Collection[str]) -> ServiceSpec:
    """Return the spec with its image marked as a build, if it is among those that this deploy has `built`."""
    image = spec.task.container.image.partition("@")[0]
    if image not in built:
        return spec
    # A name with a registry or namespace, such as `acme/web`, may have been pushed.
    may_be_in_registry = "/" in image and spec.task.container.pull_policy != "never"
    return replace(spec, task=spec.task.marked_as_built(may_be_in_registry=may_be_in_registry))


def tag_of(spec: ServiceSpec) -> str:
    """Return the service's image without its digest."""
    return spec.task.container.image.partition("@")[0]


def with_container(spec: ServiceSpec, **changes: object) -> ServiceSpec:
    """Return the spec with these fields of its container changed."""
    return replace(spec, task=replace(spec.task, container=replace(spec.task.container, **changes)))


# ---------------------------------------------------------------------------------------------- other specs


@dataclass(frozen=True, slots=True, kw_only=True)
class IpamPool(Message):
    subnet: str = ""
    """The subnet in CIDR form; "" requests a subnet from the cluster's address pools."""
    ip_range: str = ""
    gateway: str = ""
    aux_addresses: StrMap = field(default_factory=_map)


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkSpec(Message):
    name: str = ""
    labels: StrMap = field(default_factory=_map)
    driver: Driver = field(default_factory=lambda: Driver(name="overlay"))
    """The network's driver. The option `com.docker.network.driver.mtu` sets the MTU, and `encrypted` enables
    encryption."""
    internal: bool = False
    attachable: bool = False
    ingress: bool = False
    enable_ipv4: bool = True
    enable_ipv6: bool = False
    scope: str = "swarm"
    ipam_driver: Driver = field(default_factory=Driver)
    ipam: tuple[IpamPool, ...] = ()

    @property
    def encrypted(self) -> bool:
        """Return whether traffic between nodes is encrypted, that is, whether Docker's `encrypted` option is set and
        not false."""
        return self.driver.options.get("encrypted", "false").lower() not in ("false", "0")


INGRESS = NetworkSpec(name="ingress", ingress=True)
"""The routing mesh's network, as created with a new cluster."""

NO_SIZE = (
    "the local driver cannot limit a volume's `size`: give it its own file system (`type` and `device`), "
    "or one in memory (`type: tmpfs`, `device: tmpfs`, `o: size=100m`)"
)


COPY_EVERY = 300.0


POINT_IN_TIME = 7 * 86_400.0
"""The seconds of `BackupSpec.point_in_time` if a user turns it on without a duration."""
BACKUP_KEYS = ("every", "keep", "point_in_time")
"""The backup settings that a volume can override one by one, besides the destination."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSpec(Message):
    """Where restic stores a volume's backups, and how many it keeps."""

    to: str
    """A directory on the node, `sftp:user@host:/path` or `s3:https://host/bucket`. Empty in a volume that uses the
    cluster's destination."""
    secret: str
    """Name of a secret with NAME=value lines for restic, such as RESTIC_PASSWORD and AWS_ACCESS_KEY_ID."""
    every: float = 0.0
    """Seconds between backups; 0 means only on request."""
    keep: StrMap = field(default_factory=_map)
    """restic's --keep-* options: `daily: 7` keeps the last backup of each of seven days. If empty, all backups are
    kept."""
    point_in_time: float = 0.0
    """Seconds for which a PostgreSQL in the volume can be restored to any second; 0 means that its log is not saved."""
    inherited: tuple[str, ...] = ()
    """In a volume's settings: those of `every`, `keep` and `point_in_time` that follow the cluster's instead."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DataBackupSpec(Message):
    """The schedule on which volumes and images are backed up to the cluster's destination."""

    every: float = 0.0
    """Seconds between backups. In an update, 0 turns these backups off."""
    keep: StrMap = field(default_factory=_map)
    """As in `BackupSpec`."""
    point_in_time: float = 0.0
    """As in `BackupSpec`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeSpec(Message):
    """A named volume. Its data is stored on one node, called its home node. With `per_node`, each node has its own
    separate volume instead."""

    name: str = ""
    labels: StrMap = field(default_factory=_map)
    driver: Driver = field(default_factory=lambda: Driver(name="local"))
    per_node: bool | None = None
    """Whether each node that runs a task with this volume has its own separate volume, as in Swarm. With None, the
    scheduler decides from how services use the volume (see `manager.mounts.volume_affinity`)."""
    copies: int = 0
    """The number of nodes that should have the volume's data, including its home node. With 2 or more, the other nodes
    keep a recent replica."""
    every: float = 0.0
    """Seconds between replications; 0 means COPY_EVERY."""
    before: tuple[str, ...] = ()
    """Command that makes the data consistent before each replication and backup. It runs in a container that writes to
    the volume."""
    after: tuple[str, ...] = ()
    """Command that runs after the snapshot for each replication and backup, in the same container as the command
    `before`."""
    failover: float | None = None
    """Seconds that the volume's home node must be unreachable before its services start from the newest replica. None
    means manual failover only."""
    backup: BackupSpec | None = None
    ended: tuple[str, ...] = ()
    """In a deploy: the settings that are turned off explicitly. These are `failover`, `before`, `backup`, and the
    backup's `every`, `point_in_time` and periods of `keep`. The leader keeps those that are only left out, and stores
    no such list."""

    @property
    def own_destination(self) -> str | None:
        """The repository that the volume names instead of the cluster's."""
        return self.backup.to if self.backup and self.backup.to else None


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretSpec(Message):
    name: str = ""
    labels: StrMap = field(default_factory=_map)
    data: bytes = b""
    """The secret's content, at most 500 KB. Empty in every API response."""
    driver: Driver | None = None
    templating: Driver | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigSpec(Message):
    name: str = ""
    labels: StrMap = field(default_factory=_map)
    data: bytes = b""
    """The config's content, at most 1,000 KB."""
    templating: Driver | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeSpec(Message):
    name: str = ""
    labels: StrMap = field(default_factory=_map)
    role: Literal["worker", "manager"] = "worker"
    availability: Literal["active", "pause", "drain"] = "active"


@dataclass(frozen=True, slots=True, kw_only=True)
class ExternalCA(Message):
    """An external CA that signs the cluster's certificates."""

    url: str
    """Where requests are posted: https://host:port/api/v1/cfssl/sign"""
    protocol: str = "cfssl"
    ca_cert: str = ""
    """The root certificate (PEM) that the external CA signs with; "" means the cluster's current root."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftSettings(Message):
    """Settings for the managers' Raft log. Each manager applies them when its etcd restarts."""

    snapshot_interval: int = 10_000
    """Entries between two snapshots."""
    keep_old_snapshots: int = 0
    """Snapshots kept in addition to the newest; 0 uses etcd's default."""
    slow_follower_entries: int = 5_000
    """Entries kept after a snapshot for managers that lag behind. Requires etcd 3.5.14 or later."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AcmeSettings(Message):
    """Where and how the cluster orders certificates for its domains."""

    directory: str = ""
    """The URL of the CA's ACME directory; "" is Let's Encrypt."""
    roots: str = ""
    """The root certificates, in PEM, for HTTPS connections to the directory; "" uses the system's."""
    email: str = ""
    """The account's contact address."""
    eab_key_id: str = ""
    """The key id for external account binding, for a CA that requires it."""
    eab_secret: str = ""
    """Name of the secret with the binding's HMAC key in base64url."""
    profile: str = ""
    """The CA's certificate profile; "" is its default."""
    dns_command: str = ""
    """Path of a program on the managers that publishes DNS-01 records; it takes precedence over the DNS provider."""
    dns_always: bool = False
    """Whether other names use DNS-01 too, instead of HTTP-01."""
    dns_wait: float = 0.0
    """Seconds to wait for a record to reach all name servers, after `dns_command` has returned."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DnsSettings(Message):
    """The DNS provider at which the cluster keeps its domains' records."""

    provider: str = ""
    """The provider's name in dns-lexicon."""
    secret: str = ""
    """Name of the secret with the provider's options, such as its token."""
    zones: tuple[str, ...] = ()
    """The zones that the cluster may change."""
    ttl: int = 60
    """The records' TTL in seconds."""
    private_addresses: bool = False
    """Whether to publish the nodes' private addresses instead of their public ones."""
    certificates_only: bool = False
    """Whether to use the provider only for DNS-01 challenges."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SsoProvider(Message):
    """An OpenID Connect provider, and the cluster's registration there."""

    issuer: str = ""
    client_id: str = ""
    secret: str = ""
    """Name of the secret with the client secret."""
    scopes: tuple[str, ...] = ()
    """The scopes to request besides `openid`; () means those of `profile`, `email` and `groups` that it offers."""
    groups_claim: str = "groups"
    """The claim that lists a person's groups. Dots lead into nested objects."""
    cacert: str = ""
    """Further root certificates to trust, in PEM."""
    allow_http: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class SsoSettings(Message):
    """Single sign-on. The values of both mappings are roles as users write them, such as `operator=shop viewer`."""

    provider: SsoProvider = field(default_factory=SsoProvider)
    groups: StrMap = field(default_factory=_map)
    emails: StrMap = field(default_factory=_map)
    """By verified address in lower case, or by `*@DOMAIN`."""
    endpoints: tuple[str, ...] = ()
    """The URLs in the provider's discovery document, whose hosts are reserved. Only the leader sets them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProxySettings(Message):
    """The CDNs and load balancers in front of the nodes' proxies, as CIDR ranges."""

    trusted_proxies: tuple[str, ...] = ()
    """The clients whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed."""
    proxy_protocol_from: tuple[str, ...] = ()
    """The clients that start each connection with a PROXY protocol header."""


EncryptionMode = Literal["off", "auto", "always"]
"""Which pairs of nodes encrypt their overlay traffic: none, those that are not both on a private network, or all."""
ENCRYPTION_MODES: tuple[EncryptionMode, ...] = ("off", "auto", "always")
"""Each mode encrypts the pairs of those before it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSpec(Message):
    """Cluster-wide settings. The defaults are Swarm's, except where measurements showed a better value."""

    name: str = "default"
    labels: StrMap = field(default_factory=_map)
    task_history_limit: int = 5
    """Number of stopped tasks kept per slot; a negative value keeps all."""
    stack_history_limit: int = 10
    """Number of revisions kept per stack."""
    heartbeat_period: float = 1.0
    """Seconds between an agent's heartbeats."""
    heartbeat_grace: float = 3.0
    """Heartbeat periods missed before a node is DOWN."""
    node_cert_expiry: float = 7_776_000.0
    """The validity of node certificates in seconds; the default is 90 days."""
    default_log_driver: Driver | None = None
    autolock: bool = False
    rebalance: Literal["off", "gentle"] = "off"
    default_address_pool: tuple[str, ...] = ("10.0.0.0/8",)
    subnet_size: int = 24
    """Prefix length of subnets taken from the pools."""
    data_path_port: int = 4789
    ingress_node_selector: tuple[str, ...] = ()
    """Placement constraints that select the nodes which serve ingress ports; () selects all."""
    external_cas: tuple[ExternalCA, ...] = ()
    """The external CAs that sign certificates when the cluster does not have the root CA's private key. They are tried
    in this order."""
    ui_addr: str = ""
    """The IP:PORT on which the managers serve the web UI; "" disables it. With a specific IP address instead of
    0.0.0.0, only a manager that has this address serves it."""
    ui_cert: str = ""
    """The web UI's certificate chain in PEM; "" uses the node's own certificate."""
    ui_key: bytes = b""
    """The private key of the web UI's certificate in PEM, encrypted at rest. Empty in every API response."""
    left: bool = False
    """Whether `docker swarm leave` was run on this single-node cluster. pyswarm then keeps running, but tells Docker's
    clients that the node is in no swarm, and they may run `docker swarm init` again. See `NodeConfig.docker_swarm`."""
    raft: RaftSettings = field(default_factory=RaftSettings)
    ca_force_rotate: int = 0
    """The last ForceRotate number that a Docker client sent. A different number requests another root CA rotation."""
    acme: AcmeSettings = field(default_factory=AcmeSettings)
    proxy: ProxySettings | None = None
    """In an update, None keeps the current settings."""
    ui_domain: str | None = None
    """The host name at which the nodes' proxies serve the web UI and git webhooks; "" disables it. In an update, None
    keeps the current one."""
    backup: BackupSpec | None = None
    """Where the leader sends the automatic backups of the cluster's state; an empty `to` disables that. An empty
    `every` or `keep` selects the default. In an update, None keeps the current settings."""
    data_path_encryption: EncryptionMode | None = None
    """None acts as `off` with a warning, because nobody has chosen it. In an update, None keeps the mode."""
    plain_text_accepted: bool = False
    """Whether a user chose a mode that leaves paths unencrypted. Older clusters have `auto` without anyone's choice."""
    data_backup: DataBackupSpec | None = None
    """Set if volumes and images are backed up to the destination of `backup` too. In an update, None keeps the current
    settings."""
    dns: DnsSettings | None = None
    """Only the method SetUpDns changes it, after checking the provider."""
    sso: SsoSettings | None = None
    """Only the method SetUpSso changes it. Responses that any user gets leave it out."""


def update_config(config: UpdateConfig | None) -> UpdateConfig:
    """Return the settings of an update or rollback, or Swarm's defaults if there are none."""
    return config if config is not None else UpdateConfig()


DOCKER_DELAY = 0.1
"""Docker's initial delay before restarting a container. It doubles up to DOCKER_MAX_DELAY."""
DOCKER_MAX_DELAY = 60.0


def docker_restart(policy: str, attempts: int = 0) -> RestartPolicy | None:
    """Convert the value of `docker run --restart` or of Compose's `restart` to a `RestartPolicy`.

    Returns None unless the value is no, always, unless-stopped, on-failure or empty.
    """
    if policy in ("", "no"):
        return RestartPolicy(condition="none")
    if policy not in ("always", "unless-stopped", "on-failure"):
        return None
    failures = policy == "on-failure"
    return RestartPolicy(
        condition="on-failure" if failures else "any",
        delay=DOCKER_DELAY,
        max_delay=DOCKER_MAX_DELAY,
        max_attempts=attempts if failures else 0,
    )
