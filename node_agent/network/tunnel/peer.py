"""Combines the decisions about one peer, and reports its path with the cause of a failure."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from node_agent.network.tunnel import dialing, settings
from node_agent.network.tunnel.echo import SMALL
from node_agent.network.tunnel.path_mtu import SIZES, PathMtu
from node_agent.network.tunnel.paths import SUSPECT, Choice
from node_agent.network.tunnel.plan import DIRECT, TunnelNode, TunnelPlan
from pyswarm.errors import Conflict, MissingProgram, PyswarmError
from pyswarm.objects import PeerPath, Reason
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


@dataclass(slots=True)
class Peer:
    node: TunnelNode
    choice: Choice = field(default_factory=Choice)
    mtu: PathMtu = field(default_factory=PathMtu)
    search: dialing.Search = field(default_factory=dialing.Search)
    baseline: settings.PeerState = field(default_factory=settings.PeerState)
    """WireGuard's counters when the direct path became suspect, or at the latest attempt to reach the peer."""
    endpoint: str = ""
    """The endpoint from which the peer last answered."""
    has_new_session: bool = False
    """Whether a key has changed in this round, so that direct replies may belong to the old session."""
    unreachable: bool = False
    """Whether the path is down, or has never worked. It keeps its value while the path's state is unknown."""

    @property
    def needs_current_key(self) -> bool:
        """Whether the peer carries traffic, but has no agent that could learn of a new key."""
        return self.node.down and self.choice.state != "down" and bool(self.node.key)

    def receive(self, plan: TunnelPlan, replies: Mapping[str, Collection[int]]) -> None:
        """Start a round. `replies` has the sizes of the previous round's replies, by sender."""
        before = self.choice
        answered = [via for via in before.health if plan.destination(self.node, via) in replies]
        if self.has_new_session:
            answered, self.has_new_session = [via for via in answered if via != DIRECT], False
        self.choice = before.after(answered, plan.relays_to(self.node))
        if self.choice.via == before.via:
            self.mtu = self.mtu.after(replies.get(self.destination(plan), ()), plan.mtu)
        else:
            self.mtu = PathMtu(limit=self.mtu.limit)
        if self.choice.state != "unknown":
            self.unreachable = self.choice.state == "down" or self.mtu.too_small
        if not self.choice.direct.silence:
            self.search = dialing.Search()

    def destination(self, plan: TunnelPlan) -> str:
        return plan.destination(self.node, self.choice.via)

    def probes(self, plan: TunnelPlan) -> list[tuple[str, int]]:
        """Return the destination and size of this round's probes."""
        probes: list[tuple[str, int]] = []
        for via, health in self.choice.health.items():
            sizes = [SMALL] * health.probe_count
            if via == self.choice.via and health.streak and self.mtu.measuring:
                sizes = [*self.mtu.probe_sizes(plan.mtu), *(sizes or [SMALL])]
            probes += [(plan.destination(self.node, via), size) for size in sizes]
        return probes

    def needs_state(self, plan: TunnelPlan) -> bool:
        """Return whether `dial` must be called in this round."""
        direct = self.choice.direct
        is_back = (direct.silence, direct.streak) == (0, 1)
        return is_back or direct.silence == SUSPECT or dialing.is_due(plan.own, self.node, self.choice)

    def dial(self, plan: TunnelPlan, state: settings.PeerState, candidates: Sequence[str]) -> list[str]:
        """Take note of WireGuard's state, and return the arguments for `wg set` if an attempt is due."""
        if self.choice.direct.silence <= SUSPECT:
            self.baseline, self.endpoint = state, state.endpoint
        if not dialing.is_due(plan.own, self.node, self.choice):
            return []
        before, self.baseline = self.baseline, state
        if dialing.is_heard(before, state):
            return []
        self.search = self.search.advance(state.endpoint, candidates)
        arguments = settings.set_peer(plan, self.node, self.search.endpoint)
        if dialing.keeps_session(plan.own, self.node, self.choice, state):
            return arguments if self.search.endpoint != state.endpoint else []
        return settings.remove_peer(self.node.key) + arguments

    def await_handshake(self, state: settings.PeerState) -> None:
        self.choice, self.search, self.baseline = self.choice.awaiting_handshake(), dialing.Search(), state
        self.has_new_session = True
        self.unreachable |= self.choice.state == "unknown"

    def report(self, plan: TunnelPlan, port: int, *, routable: bool) -> PeerPath:
        """Return the path. `routable` says whether this machine has a route to any of the peer's candidates."""
        path = PeerPath(peer_id=self.node.id, state=self.choice.state)
        if not self.node.key:
            return replace(path, state="down", reason=reason(Code.TUNNEL_NO_WIREGUARD, node=self.node.name))
        if path.state in ("direct", "relayed") and self.mtu.too_small:
            return replace(path, state="down", reason=reason(Code.TUNNEL_LARGE_PACKETS_LOST, size=SIZES[-1]))
        match path.state:
            case "direct":
                return replace(path, endpoint=self.endpoint)
            case "relayed":
                relay = plan.relays[self.choice.via]
                return replace(path, relay_id=relay.id, reason=self._obstacle(plan, port, routable))
            case "down":
                return replace(path, reason=self._obstacle(plan, port, routable))
            case "unknown":
                return path

    def _obstacle(self, plan: TunnelPlan, port: int, routable: bool) -> Reason:
        """Return why there is no direct path."""
        relayed = self.choice.state == "relayed"
        if not routable:
            if not relayed and any(plan.relays[via].is_dual_stack for via in plan.relays_to(self.node)):
                return reason(Code.TUNNEL_NO_HANDSHAKE, port=port)
            return reason(Code.TUNNEL_NO_ROUTE, node=plan.own.name, peer=self.node.name)
        if plan.own.hidden and self.node.hidden:
            return reason(Code.TUNNEL_BEHIND_NAT if relayed else Code.TUNNEL_NO_RELAY, port=port)
        for caller, called in ((plan.own, self.node), (self.node, plan.own)):
            if relayed and caller.hidden and called.has_only_private_addresses:
                return reason(Code.TUNNEL_NO_PUBLIC_ADDRESS, node=called.name)
        return reason(Code.TUNNEL_NO_HANDSHAKE, port=port)


def failure_reason(error: PyswarmError, own: TunnelNode, port: int) -> Reason:
    """Return why all paths are down after the device could not be set up."""
    if isinstance(error, MissingProgram):
        return reason(Code.TUNNEL_NO_WIREGUARD, node=own.name)
    if isinstance(error, Conflict):
        return reason(Code.TUNNEL_PORT_IN_USE, node=own.name, port=port)
    return reason(Code.TUNNEL_FAILED, node=own.name, error=error)
