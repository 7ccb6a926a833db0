"""Fragments VXLAN packets inside the tunnel where a path's MTU is small.

A VXLAN device that sees a small route MTU drops the packet and forges an ICMP error, which does not get connections
through the ingress network going. So these routes have their own table, which applies only after encapsulation.
"""

import contextlib
from collections.abc import Collection

from node_agent.network import nft, route_messages

ROUTING_TABLE = 100
_MARK = 0xFFFFFFFE
"""Differs from the fabric's marks, which packets still have when VXLAN looks up their route."""
RULE = route_messages.rule(table=ROUTING_TABLE, priority=100, mark=_MARK)


def reroute(destinations: Collection[str]) -> None:
    """Use ROUTING_TABLE for exactly these destinations. Must be called in the tunnel namespace."""
    commands = "table ip pyswarm\ndelete table ip pyswarm\n"
    if destinations:
        commands += f"""table ip pyswarm {{
  chain small_mtu {{
    type route hook output priority 0;
    ip protocol udp ip daddr {{ {", ".join(sorted(destinations))} }} meta mark set {_MARK:#x}
  }}
}}
"""
    with contextlib.closing(nft.Nft()) as tables:
        tables.run(commands)
