"""Decides when and where to look for a peer whose direct path is lost.

WireGuard alone tries only one endpoint, and uses a session that the peer has forgotten for 15 seconds. Removing the
peer and adding it again starts a handshake at once.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from node_agent.network.tunnel.paths import LOST, Choice
from node_agent.network.tunnel.plan import TunnelNode
from node_agent.network.tunnel.settings import PeerState

# In rounds:
_PERIOD = 5
_RELAYED_PERIOD = 20
_RECENT = 60

_HANDSHAKE_BYTES = 1024
"""More than a peer's handshakes and keepalives amount to between two attempts."""


def is_due(own: TunnelNode, peer: TunnelNode, choice: Choice) -> bool:
    """Return whether to make an attempt in this round.

    Handshakes that cross cancel each other, so the two ends start at different times and use different periods."""
    stagger = 2 if own.key > peer.key else 0
    lost_for = choice.direct.silence - LOST - stagger
    period = _RELAYED_PERIOD if choice.state == "relayed" and lost_for > _RECENT else _PERIOD
    return lost_for >= 0 and lost_for % (period + stagger) == 0


def is_heard(before: PeerState, now: PeerState) -> bool:
    """Return whether the session works although probes go unanswered, as on an overloaded link."""
    return now.handshake > before.handshake or now.received - before.received > _HANDSHAKE_BYTES


def keeps_session(own: TunnelNode, peer: TunnelNode, choice: Choice, state: PeerState) -> bool:
    """Return whether to wait for a peer behind NAT to continue its session from a new address."""
    return peer.hidden and not own.hidden and bool(state.handshake) and choice.direct.silence < _RECENT


@dataclass(frozen=True, slots=True, kw_only=True)
class Search:
    """The attempts to reach a peer since it last answered."""

    endpoint: str = ""
    """The endpoint of the latest attempt."""
    learned: str = ""
    """The endpoint that WireGuard had by itself. Every second attempt uses it, because most outages end there."""
    tried: tuple[str, ...] = ()
    """The other endpoints, the latest last."""

    def advance(self, current: str, candidates: Sequence[str]) -> Search:
        """Return the next attempt. `current` is the endpoint that WireGuard has now."""
        if current != self.endpoint:
            return replace(self, endpoint=current, learned=current)
        others = [endpoint for endpoint in candidates if endpoint != self.learned]
        if not others or self.learned not in ("", current):
            return replace(self, endpoint=self.learned)
        tried = [endpoint for endpoint in self.tried if endpoint in others]
        endpoint = next((endpoint for endpoint in others if endpoint not in tried), "") or tried.pop(0)
        return replace(self, endpoint=endpoint, tried=(*tried, endpoint))
