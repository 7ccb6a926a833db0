"""Nodes, with their description and status."""

from dataclasses import field
from enum import IntEnum
from typing import Literal

from pyswarm.objects.meta import Meta, Reason
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import NodeSpec, Platform, Resources, StrMap, VolumeSpec

RECORDS_CHECK = "records"
"""The check of the finding that names the damaged records of the cluster's state."""
DATA_DISK_CHECK = "data-disk"
"""The check of the findings that have a `DiskShortage`. The check `disk` is about the state directory's disk."""
CLONE_CHECK = "clone"
"""The check of the finding that a second machine uses the node's identity."""
ADDRESS_CHECK, KEY_CHECK = "address-conflict", "key-conflict"
"""The checks of the findings that the node's address or tunnel key belongs to another node."""
RELEASE_CHECK = "release"
"""The check of the finding that the node's release is too far from the leader's."""
LEADER_CHECKS = (CLONE_CHECK, ADDRESS_CHECK, KEY_CHECK, RELEASE_CHECK)
"""The checks of the findings that the leader adds to a node's description."""


class NodeState(IntEnum):
    UNKNOWN = 0
    DOWN = 1
    READY = 2
    DISCONNECTED = 3
    """The node's machine is shutting down."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskShortage(Message):
    """A lack of space or inodes on a file system that tasks write to."""

    mount_point: str = ""
    resource: Literal["space", "inodes"] = "space"
    free: int = 0
    total: int = 0
    """In bytes or inodes, like `free`."""
    is_full: bool = False
    """False if it is only nearly full."""
    services: tuple[str, ...] = ()
    """The names of the services that write there."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding(Message):
    """A problem on a node's machine, such as a full disk, that one of the agent's checks has found."""

    check: str
    """The name of the check: `disk`, `clock`, ..."""
    text: str
    """A description of the problem, for users."""
    remedy: str = ""
    """The command or advice that fixes it."""
    severe: bool = False
    """Whether the machine should get no new tasks."""
    shortage: DiskShortage | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeDescription(Message):
    """What an agent reports about its machine."""

    hostname: str = ""
    platform: Platform = field(default_factory=Platform)
    resources: Resources = field(default_factory=Resources)
    """The machine's total CPU, memory and generic resources."""
    engine_version: str = ""
    engine_labels: StrMap = field(default_factory=dict[str, str])
    plugins: tuple[str, ...] = ()
    """The node's plugins, such as `Network/overlay`, `Volume/local` and `Log/json-file`."""
    root_ca: str = ""
    """PEM of the CA that the node trusts."""
    store_roots: str = ""
    """PEM of the CAs that a manager's etcd trusts, if they differ from `root_ca`. etcd picks up new ones only on
    restart."""
    certificate_issuer: str = ""
    """Key id (hexadecimal) of the CA that signed the current certificate; "" from agents that do not report it."""
    kernel: str = ""
    os_name: str = ""
    cgroup: str = ""
    """The node's cgroup version (`v1`, `hybrid` or `v2`) and cgroup driver, such as `v1/cgroupfs`."""
    wireguard_key: str = ""
    """The node's WireGuard public key (base64), for encrypted networks; "" without WireGuard."""
    devices: tuple[str, ...] = ()
    """Container Device Interface (CDI) device names: `nvidia.com/gpu=0`."""
    subnets: tuple[str, ...] = ()
    """Subnets (CIDR) that the machine itself has routes to. Cluster networks avoid them."""
    findings: tuple[Finding, ...] = ()
    """The problems that the node's agent has found."""
    volumes: tuple[str, ...] = ()
    """The named volumes that held data on this node when its agent connected. The managers use this list to locate a
    volume's data if they have no record of which node holds it. That is the case for volumes of removed stacks."""
    volume_filesystem: str = ""
    """The type of the file system that holds the node's volumes."""
    volume_reflinks: bool = False
    """Whether the file system that holds the node's volumes can clone files (reflinks). If so, a volume's snapshot
    pauses its containers only briefly."""
    docker_socket: bool = False
    """Whether a Docker daemon on the machine answers at /var/run/docker.sock."""
    inherited_volumes: StrMap = field(default_factory=dict[str, str])
    """The volumes that remain on the machine from an earlier membership in a cluster. Maps each volume's name to the
    node id that the machine had at that time."""
    mtu: int = 0
    """The MTU of the interface that carries overlay traffic; 0 if unknown."""
    missing_controllers: tuple[str, ...] = ()
    """The cgroup controllers that the node lacks, by their cgroup v2 names. It ignores the limits that need them."""
    reboot_required: bool = False
    """Whether the machine asks for a reboot, with a new kernel or the file `/run/reboot-required`."""
    firewall: str = ""
    """`ufw` or `firewalld` if one is active on the machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStatus(Message):
    state: NodeState = NodeState.UNKNOWN
    message: str = ""
    addr: str = ""
    """The observed or advertised address, for display."""
    since: float = 0.0
    """The Unix time at which the node entered its current `state`."""
    restarting_since: float = 0.0
    """When the agent announced that it is restarting; 0 once it has registered again."""
    answers: bool = False
    """For a node that is DOWN: whether its machine is still reachable over the network. If so, only the agent may have
    stopped, and the containers may still be running."""
    reason: Reason | None = None
    """Why the node is not ready; `message` is its text."""
    boot_id: str = ""
    """The boot id of the machine that last registered as this node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerStatus(Message):
    addr: str = ""
    """The host:port at which new nodes join through this manager."""
    api: str = ""
    """host:port of the manager's API."""
    leader: bool = False
    reachability: Literal["unknown", "reachable", "unreachable"] = "unknown"
    raft_id: str = ""
    """etcd's member id, in hexadecimal."""
    etcd_version: str = ""
    raft_addr: str = ""
    """The external or learned address at which the other managers reach its etcd, if they use one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IssuedCertificate(Message):
    """A certificate that was issued to a node."""

    serial: str
    """The serial number in hexadecimal."""
    until: float = 0.0
    """The Unix time at which the certificate expires."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeAddresses(Message):
    """A node's addresses other than the advertised one (`NodeStatus.addr`) and `Node.data_path_addr`."""

    local: tuple[str, ...] = ()
    """The addresses of the machine's own interfaces."""
    observed: str = ""
    """The source address of the agent's connection, as a leader saw it."""
    translated: bool = False
    """Whether the node is behind NAT. It stays set until the node's own addresses change."""
    tunnel: str = ""
    """The node's direct tunnel address, if that stands for the node in the network tables."""


RebootPhase = Literal[
    "queued", "leaving", "rebooting", "returning", "spreading", "done", "failed", "cancelled"
]
"""A node waits for its turn, leaves DNS and gives up its stateless replicas, reboots, starts its services again, and
gets its share of the replicas back. The last three values are the outcomes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeReboot(Message):
    """A reboot that an administrator has asked for, and how far the leader has taken it."""

    phase: RebootPhase = "queued"
    since: float = 0.0
    """The Unix time at which the phase began."""
    reason: Reason | None = None
    """What the phase waits for, or why the reboot has failed."""
    settled_at: float = 0.0
    """The Unix time since which the phase has had nothing to wait for; 0 while it has."""
    boot_id: str = ""
    """The node's boot id when its turn began."""
    excused: tuple[str, ...] = ()
    """The ids of the services that were already unhealthy at the time of the request."""
    awaited: tuple[str, ...] = ()
    """The ids of the other services that had a task on the node when its turn began."""

    @property
    def has_ended(self) -> bool:
        return self.phase in ("done", "failed", "cancelled")


DrainedState = Literal["leaving", "starting", "blocked", "was_broken", "failed"]
"""A replica waits for its turn or its old task's stop, and then its replacement starts. The drain gives up on a replica
that has nowhere to go or awaits a dependency in vain, that did not work before either, or whose replacement fails."""
DrainPhase = Literal["moving", "done", "failed"]


@dataclass(frozen=True, slots=True, kw_only=True)
class DrainedReplica(Message):
    """A replica of a drained node that does not serve on another node yet."""

    service_id: str = ""
    service_name: str = ""
    slot: int = 0
    state: DrainedState = "leaving"
    reason: Reason | None = None
    """Why its replacement does not serve, if that is known."""
    worked: bool = False
    """Whether it served on the drained node. A crash loop pushes that task out of the history."""
    stalled_since: float = 0.0
    """The Unix time from which its `progress_deadline` counts; 0 during a wait that does not count."""
    awaits_dependency: bool = False

    @property
    def name(self) -> str:
        return f"{self.service_name}.{self.slot}"

    @property
    def is_moving(self) -> bool:
        return self.state in ("leaving", "starting")


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeDrain(Message):
    """What has become of the replicas of a drained node."""

    since: float = 0.0
    """The Unix time at which the leader began this record."""
    replicas: tuple[DrainedReplica, ...] = ()
    """The replicas that have not arrived. A user gets only those of the services that she may see."""
    has_replacements: bool = False
    """Whether any replica has had a replacement, to which the other nodes must route."""

    @property
    def phase(self) -> DrainPhase:
        """Return the phase. It is not stored, so that it tells a user nothing about hidden replicas."""
        if any(replica.is_moving for replica in self.replicas):
            return "moving"
        return "failed" if any(replica.state == "failed" for replica in self.replicas) else "done"


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedVolume(Message):
    """A volume that the cluster has removed."""

    name: str
    volume_id: str
    """The `Generation.volume_id` of its data."""
    at: float
    is_for_good: bool = False
    kept_as: VolumeSpec | None = None
    """The name and the labels of the kept volume that its data becomes, or of the volume that kept data returns to."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node(Message):
    id: str
    meta: Meta = field(default_factory=Meta)
    spec: NodeSpec = field(default_factory=NodeSpec)
    description: NodeDescription = field(default_factory=NodeDescription)
    status: NodeStatus = field(default_factory=NodeStatus)
    manager_status: ManagerStatus | None = None
    role: Literal["worker", "manager"] = "worker"
    """The role in the node's current certificate. It follows `spec.role` once the certificate is renewed."""
    data_path_addr: str = ""
    """The local address of the VXLAN endpoint, without port."""
    certificate_serial: str = ""
    """The serial number of the certificate that the node should use. A node whose certificate has another serial number
    requests a new certificate."""
    certificates: tuple[IssuedCertificate, ...] = ()
    """All of the node's certificates that have neither expired nor been revoked. Each is still valid for anyone who has
    its key."""
    certificate_wanted: str = ""
    """The key id of the CA that should have signed the node's certificate. If another CA signed it, the node renews the
    certificate."""
    number: int = 0
    """A small number that is unique in the cluster and gives the node's tunnel addresses; 0 until it registers."""
    addresses: NodeAddresses = field(default_factory=NodeAddresses)
    external_addrs: tuple[str, ...] = ()
    """The addresses that a router forwards to this node, as an administrator gave them."""
    learned_addrs: tuple[str, ...] = ()
    """Other addresses at which joining nodes say that they reached this manager."""
    reboot: NodeReboot | None = None
    """The node's part in the current or last series of planned reboots."""
    removed_volumes: tuple[RemovedVolume, ...] = ()
    """The removed volumes whose data the node has yet to give up."""
    drain: NodeDrain | None = None
    """Set while the availability is `drain`."""

    @property
    def hostname_or_id(self) -> str:
        """Return the host name for messages, or the id while the host name is unknown."""
        return self.description.hostname or self.id

    @property
    def is_short_of_space(self) -> bool:
        return any(finding.check == "disk" for finding in self.description.findings)

    @property
    def outside_addrs(self) -> tuple[str, ...]:
        """Return the external addresses, and then the learned ones."""
        return (*self.external_addrs, *self.learned_addrs)

    @property
    def node_addr(self) -> str:
        """Return the IPv4 address that stands for the node in the network tables."""
        return self.addresses.tunnel or self.data_path_addr

    @property
    def empties(self) -> bool:
        """Return whether the node's tasks must move elsewhere, because the node is being drained or its machine is
        shutting down."""
        return self.spec.availability == "drain" or self.status.state == NodeState.DISCONNECTED

    @property
    def has_reboot_pending(self) -> bool:
        return self.reboot is not None and not self.reboot.has_ended

    @property
    def leaves_for_reboot(self) -> bool:
        """Return whether a planned reboot keeps visitors and stateless replicas off the node."""
        return self.reboot is not None and self.reboot.phase in ("leaving", "rebooting")

    @property
    def is_expected_back(self) -> bool:
        """Return whether a planned reboot explains why the node or its services are down."""
        return self.reboot is not None and self.reboot.phase in ("rebooting", "returning")

    @property
    def leader_findings(self) -> tuple[Finding, ...]:
        return tuple(finding for finding in self.description.findings if finding.check in LEADER_CHECKS)

    @property
    def clone_finding(self) -> Finding | None:
        return next((finding for finding in self.description.findings if finding.check == CLONE_CHECK), None)
