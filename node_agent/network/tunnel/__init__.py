"""Carries encrypted overlay traffic between nodes over WireGuard (ADR 0011).

The WireGuard device has its own network namespace, the *tunnel namespace*. It is created in the host's namespace and
then moved, so it still sends its encrypted packets through the host's interfaces. All routes of the tunnel namespace
lead to that device, so VXLAN devices that are created there can never send unencrypted packets.

`plan`, `settings`, `paths`, `dialing`, `path_mtu` and `peer` decide; the other modules do the I/O.
"""

from node_agent.network.tunnel.device import missing_program
from node_agent.network.tunnel.paths import CHECK_INTERVAL
from node_agent.network.tunnel.tunnel import Tunnel

__all__ = ["CHECK_INTERVAL", "Tunnel", "missing_program"]
