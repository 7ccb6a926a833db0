"""The assignments that the dispatcher sends to a node's agent."""

from pyswarm.objects.networks import IngressChange, IngressPort, NetworkChange, NetworkTable
from pyswarm.objects.peers import PeerTable
from pyswarm.objects.proxy import ProxyTable
from pyswarm.objects.secrets import Config, Secret
from pyswarm.objects.tasks import Task
from pyswarm.objects.volumes import Volume
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Assignments(Message):
    """Everything assigned to a node: the complete set, or a delta (`removed_*` is used only in deltas)."""

    complete: bool = True
    sequence: int = 0
    """Numbers the messages of one stream. On a gap, the agent must reconnect."""
    tasks: tuple[Task, ...] = ()
    secrets: tuple[Secret, ...] = ()
    configs: tuple[Config, ...] = ()
    networks: tuple[NetworkTable, ...] = ()
    volumes: tuple[Volume, ...] = ()
    ingress: tuple[IngressPort, ...] | None = None
    """The complete table of ingress ports, or None if only `ingress_changes` applies."""
    network_changes: tuple[NetworkChange, ...] = ()
    """Incremental changes to the data (members, VIPs and DNS names) of networks that the node already knows. A network
    appears either here or, with its complete data, in the field `networks`."""
    ingress_changes: tuple[IngressChange, ...] = ()
    """Changes to the node's table of ingress ports."""
    removed_tasks: tuple[str, ...] = ()
    removed_secrets: tuple[str, ...] = ()
    removed_configs: tuple[str, ...] = ()
    removed_networks: tuple[str, ...] = ()
    removed_volumes: tuple[str, ...] = ()
    acknowledge: int = 0
    """If not 0, the leader asks for a confirmation: once the node has applied the network data (members, VIPs and DNS
    names) in this message, it must send this number back in `UpdateStatusRequest.applied`."""
    released: tuple[str, ...] = ()
    """The ids of the node's stopping tasks whose containers can be stopped now, because no other node sends traffic to
    them any more. Until this notice arrives, the agent delays stopping such a container for a limited time, so that
    requests do not fail."""
    proxy: ProxyTable | None = None
    """The routes and certificates for the node's reverse proxy. None if the proxy has nothing to serve or, in a delta,
    if nothing has changed."""
    successors: tuple[Task, ...] = ()
    """New tasks that will replace tasks on this node, but are not assigned to it. The node only checks that they could
    start, by pulling their images and checking their mounts (see `Task.preflight_for`)."""
    peers: PeerTable | None = None
    """The peer table or a change to it. None if nothing has changed."""
