"""Finds the nodes that answer no probes over plain VXLAN.

As for tunnels, time is counted in rounds, and a reply counts however late it is. So an agent that gets no CPU time does
not mistake that for a failure."""

from collections.abc import Mapping

from node_agent.network.plan.probe_network import Target
from node_agent.network.tunnel.echo import SMALL, EchoSocket
from pyswarm.objects import PeerPath

PROBE_INTERVAL = 2.0
"""Seconds between rounds."""
DOWN = 5
"""Rounds without a reply, after which a path is reported."""
_BURST = 4
"""Probes per round once a reply is missing, so that a lossy path is not taken for a blocked one."""


class PlainPaths:
    def __init__(self) -> None:
        self.blocked: tuple[PeerPath, ...] = ()
        self._silence: dict[str, int] = {}
        """By address: the rounds of probes that have had no reply."""

    def check(self, echo: EchoSocket, targets: Mapping[str, Target]) -> None:
        """Read the replies to earlier rounds, and send the next. Does not block."""
        answered = echo.replies()
        self._silence = {
            address: self._silence[address] + 1 if address in self._silence and address not in answered else 0
            for address in targets
        }
        for address, silence in self._silence.items():
            for _ in range(_BURST if silence else 1):
                echo.send(address, SMALL)
        self.blocked = tuple(
            PeerPath(peer_id=target.node_id, state="down", network_ids=target.network_ids)
            for address, target in sorted(targets.items())
            if self._silence[address] >= DOWN
        )
