"""Plans a network's VXLAN devices, and the device and destination for each remote MAC address.

A bridge can have a plain device, whose packets use the host's namespace, and a device whose packets use the tunnel.
Both receive, so each node can move its own forwarding entries from one to the other without losing a packet.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from node_agent.network.plan.addresses import Node
from node_agent.network.plan.data_path import DataPath
from node_agent.network.plan.overlay import NetworkPlan


@dataclass(frozen=True, slots=True, kw_only=True)
class Device:
    """One VXLAN device of a network."""

    name: str
    """`vx` (plain), `tx` (in the tunnel) or `wx` (in the tunnel, for an encrypted network), followed by the VNI."""
    index: int
    local: str
    """The source address of its packets. With "", the route chooses it."""
    mac: str
    mtu: int
    bridge: int
    """The index of the bridge of which it is a working, isolated port; 0 if there is none."""
    forwards: Mapping[str, str] = field(default_factory=dict[str, str])
    """The destination address for each MAC address."""
    bypassed: frozenset[str] = frozenset()
    """The MAC addresses in `forwards` that the bridge does not send to this device. Only drift causes any."""

    @property
    def plain(self) -> bool:
        return self.name.startswith("vx")

    @property
    def vni(self) -> int:
        return self.index & 0xFFFFFF

    def can_become(self, wanted: Device) -> bool:
        """Return whether the device can be changed into `wanted` while it carries traffic."""
        return wanted.local in (self.local, "") and (self.name, self.mac) == (wanted.name, wanted.mac)


def device_indexes(vni: int) -> tuple[int, int]:
    """Return the interface indexes of a network's `vx` or `wx` device, and of its `tx` device."""
    return (2 << 26) + vni, (3 << 26) + vni


def plan_devices(
    network: NetworkPlan, node: Node, data_path: DataPath, destinations: Mapping[str, str]
) -> list[Device]:
    """Plan a network's VXLAN devices. `destinations` maps node keys to their current addresses in the tunnel.

    A MAC address on a node that `data_path` does not know gets no entry, so its frames are dropped.
    """
    if not network.vni:
        return []
    plain: dict[str, str] = {}
    tunnelled: dict[str, str] = {}
    for mac, node_addr in sorted(network.forwards):
        if network.encrypted or node_addr in data_path.encrypted:
            tunnelled[mac] = destinations.get(node_addr, node_addr)
        elif address := data_path.plain_address(node_addr):
            plain[mac] = address
    first, second = device_indexes(network.vni)

    def device(kind: str, index: int, local: str, forwards: Mapping[str, str]) -> Device:
        return Device(
            name=f"{kind}{network.vni}",
            index=index,
            local=local,
            mac=network.mac,
            mtu=network.mtu,
            bridge=network.index,
            forwards=forwards,
        )

    if network.encrypted:
        return [device("wx", first, "", tunnelled)]
    devices = [device("vx", first, node.local_addr, plain)] if data_path.uses_plain else []
    return [*devices, device("tx", second, "", tunnelled)] if data_path.tunnel_peers else devices
