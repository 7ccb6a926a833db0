"""Finds out on which ports this node's tasks listen, and whether on IPv6, since many listen only on IPv4."""

from collections.abc import Iterable, Sequence
from pathlib import Path

from node_agent.interfaces import Paths
from node_agent.network import namespaces
from node_agent.network.plan.published_ports import Server

_LISTENING, _NOT_CONNECTED = "0A", "07"
"""Kernel socket states (include/net/tcp_states.h) of a TCP server and of a UDP server."""
_LOOPBACK = ("0100007F", "00000000000000000000000001000000")


class ListeningPorts:
    """Finds out which ports the tasks listen on, by inspecting their network namespaces. Its methods do
    blocking I/O."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._open: frozenset[Server] = frozenset()
        """Servers that were already found listening on IPv6, which is assumed not to change."""

    def at_ipv6(self, servers: Iterable[Server]) -> Sequence[Server]:
        """Return those of `servers` (each a task and a port) for which the task is listening on the port over IPv6."""
        wanted = list(servers)
        ports = {
            (task_id, protocol): self._ipv6_ports(task_id, protocol)
            for task_id, protocol in {(s.task_id, s.protocol) for s in wanted if s not in self._open}
        }
        found = [s for s in wanted if s in self._open or s.port in ports[s.task_id, s.protocol]]
        self._open = frozenset(found)
        return found

    def _ipv6_ports(self, task_id: str, protocol: str) -> frozenset[int]:
        netns = self._paths.netns(task_id)
        if protocol not in ("tcp", "udp") or not namespaces.is_mounted(netns):
            return frozenset()
        path = Path(f"/proc/thread-self/net/{protocol}6")
        return open_ports(namespaces.run_in(netns, path.read_text))


def open_ports(sockets: str) -> frozenset[int]:
    """Return the ports on which servers are listening, ignoring those bound to a loopback address. `sockets` is the
    text of /proc/net/tcp, tcp6, udp or udp6."""
    found: set[int] = set()
    for line in sockets.splitlines()[1:]:
        _, local, _, state, *_ = line.split()
        address, _, port = local.partition(":")
        if state in (_LISTENING, _NOT_CONNECTED) and address not in _LOOPBACK:
            found.add(int(port, 16))
    return frozenset(found)
