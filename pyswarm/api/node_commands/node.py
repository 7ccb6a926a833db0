"""Node commands for the node itself: diagnostics, settings, reboots and the reverse proxy's access log."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, NotRequired, TypedDict

from pyswarm.api.node_commands.images import ImageHold
from pyswarm.api.node_commands.request import NodeRequest, Nothing, Struct
from pyswarm.plumbing.message import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskUse(NodeRequest[dict[str, Struct]]):
    """Return counts (`total`, `active`) and bytes (`size`, `reclaimable`) for `images`, `volumes` and `containers`."""

    verb = "system.df"
    holds: tuple[ImageHold, ...] | None = None
    """Set by the leader. The answer to it is `kept` in `images`."""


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
    mtu: int
    """The largest MTU that was tried and worked on the path; 0 if none did."""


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
    restarting: NotRequired[Mapping[str, int]]
    """The pids of the daemons (`manager`, `agent`) that this change is about to restart."""
    serving: NotRequired[Mapping[str, int]]
    """The pids of the daemons that accept requests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeSettings(NodeRequest[Settings]):
    """Apply the changes atomically and return the node's settings. The affected daemons restart; containers keep
    running."""

    verb = "node.settings"
    changes: Mapping[str, Any] = field(default_factory=dict[str, Any])
    """A subset of the fields of `Settings`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reboot(NodeRequest[Nothing]):
    """Begin a clean reboot of the machine. Raises Conflict if pyswarm would not start again by itself, and
    Busy while a program such as apt must not be interrupted.

    The shutdown can overtake the answer. The reboot is over when the node has another `NodeStatus.boot_id`."""

    verb = "node.reboot"
    boot_id: str = ""
    """The `NodeStatus.boot_id` of the boot that is to end. In any other boot, the command does nothing, so it is safe
    to repeat."""
    dry: bool = False
    """Only check whether the machine could be rebooted."""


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
class ForgetLogs(NodeRequest[Sequence[str]]):
    """Delete the kept logs of removed services. Returns the ids of the services of which the node still has some."""

    verb = "logs.forget"
    services: tuple[str, ...] = ()
