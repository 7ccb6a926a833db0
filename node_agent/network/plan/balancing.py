"""Chooses the tasks that get this node's new connections while its tunnel does not reach some nodes."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from pyswarm.objects import IngressPort, IngressTarget, Member, Network


@dataclass(frozen=True, slots=True)
class UnreachableNodes:
    """The keys (`node_addr`) of the nodes to which the tunnel has no working path."""

    in_tunnel: frozenset[str] = frozenset()
    on_all_networks: frozenset[str] = frozenset()
    """Those of them that get no plain traffic either."""

    @classmethod
    def of(cls, in_tunnel: frozenset[str], encrypted: frozenset[str]) -> UnreachableNodes:
        """`encrypted` has the nodes to which all traffic goes through the tunnel."""
        return cls(in_tunnel, in_tunnel & encrypted)

    def on(self, network: Network) -> frozenset[str]:
        return self.in_tunnel if network.spec.encrypted else self.on_all_networks


def prefer_reachable[Backend: (Member, IngressTarget)](
    backends: Sequence[Backend], unreachable: Collection[str]
) -> tuple[Backend, ...]:
    """Return the backends on reachable nodes. If there are none, return all, so that clients can wait for a path."""
    return tuple(backend for backend in backends if backend.node_addr not in unreachable) or tuple(backends)


def prefer_reachable_targets(
    ports: Sequence[IngressPort], unreachable: Collection[str]
) -> Sequence[IngressPort]:
    if not unreachable:
        return ports
    return tuple(replace(port, targets=prefer_reachable(port.targets, unreachable)) for port in ports)
