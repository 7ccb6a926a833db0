"""Keeps the VXLAN devices of the overlay networks, and their forwarding entries, as planned. All calls block."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from node_agent.network import link_messages, netlink, route_messages
from node_agent.network.host_side import HostSide
from node_agent.network.plan.vxlan import Device, device_indexes
from node_agent.network.route_messages import ON_BRIDGE, ON_DEVICE
from node_agent.network.tunnel import Tunnel, gro
from pyswarm.errors import Conflict


class VxlanDevices:
    """The VXLAN devices in the fabric. `route` and `descriptor` belong to that namespace."""

    def __init__(
        self, route: netlink.Socket, descriptor: int, host: HostSide, tunnel: Tunnel, port: int
    ) -> None:
        self._route = route
        self._descriptor = descriptor
        self._host = host
        self._tunnel = tunnel
        self._port = port
        self._senders: frozenset[str] | None = None
        self._devices: dict[int, Device] = {}
        """The devices in the kernel, by interface index."""

    def read(self) -> None:
        """Read the devices from the kernel, so that `apply` corrects any drift."""
        forwards: defaultdict[int, dict[str, str]] = defaultdict(dict)
        bridged: defaultdict[int, set[str]] = defaultdict(set)
        for index, mac, destination in self._route.forwards():
            if destination:
                forwards[index][mac] = destination
            else:
                bridged[index].add(mac)
        self._devices = {
            link.index: Device(
                name=link.name,
                index=link.index,
                local=link.local,
                mac=link.mac,
                mtu=link.mtu,
                bridge=link.master if link.up and link.isolated else 0,
                forwards=forwards[link.index],
                bypassed=frozenset(forwards[link.index].keys() - bridged[link.index]),
            )
            for link in self._route.links()
            if link.kind == "vxlan"
        }

    def accept_from(self, senders: frozenset[str] | None) -> None:
        """Accept plain VXLAN only from these addresses, or from any with None."""
        self._senders = senders
        self._filter()

    def _filter(self) -> None:
        vnis = [device.vni for device in self._devices.values() if device.plain]
        self._host.filter_vxlan(self._port, vnis, self._senders)

    def use_port(self, port: int) -> None:
        """Delete all devices, so that `apply` creates them on another UDP port."""
        self.read()
        self._port = port
        self._delete(self._devices.values())

    def apply(self, vni: int, wanted: Sequence[Device]) -> list[str]:
        """Give a network exactly these devices, and return a description of each change."""
        try:
            changes = [f"link {device.name}" for device in wanted if self._prepare(device)]
        finally:  # even without a device in the tunnel, plain entries that are no longer allowed must go
            present = [self._devices[index] for index in device_indexes(vni) if index in self._devices]
            messages = forwarding_changes(present, wanted)
            self._route.run(messages)
        kept = {device.index: device for device in wanted}
        self._devices |= kept
        unwanted = [device for device in present if device.index not in kept]
        self._delete(unwanted)
        changes += [f"link {device.name}" for device in unwanted]
        return [*changes, *dict.fromkeys(message.what for message in messages)]

    def redirect(self, destinations: Mapping[str, str]) -> None:
        """Replace destinations in the tunnel. `destinations` maps old addresses to new ones."""
        present = [device for device in self._devices.values() if not device.plain]
        wanted = [
            replace(device, forwards={mac: destinations.get(to, to) for mac, to in device.forwards.items()})
            for device in present
        ]
        self._route.run(forwarding_changes(present, wanted))
        self._devices |= {device.index: device for device in wanted}

    def _prepare(self, wanted: Device) -> bool:
        """Create or change a device, apart from its entries. Returns whether there was anything to do."""
        device = self._devices.get(wanted.index)
        if device is not None and not device.can_become(wanted):
            self._delete([device])
            device = None
        device = device or self._create(wanted)
        messages: list[netlink.Message] = []
        if device.local != wanted.local:
            messages.append(link_messages.vxlan_any_source(wanted.index))
        if device.mtu != wanted.mtu:
            messages.append(link_messages.link_mtu(wanted.index, wanted.mtu))
        if device.bridge != wanted.bridge:
            messages += link_messages.enslave(wanted.index, wanted.bridge, suppress=True)
        self._route.run(messages)
        return bool(messages)

    def _create(self, wanted: Device) -> Device:
        """Create a device that is down, so that it receives nothing before the filter covers it."""
        message = link_messages.vxlan(
            wanted.name,
            index=wanted.index,
            vni=wanted.vni,
            port=self._port,
            local=wanted.local,
            mtu=wanted.mtu,
            netns=self._descriptor,
            mac=wanted.mac,
        )
        try:
            (self._host.route if wanted.plain else self._tunnel.route).run([message])
        except netlink.NetlinkError as exc:
            raise Conflict(
                f"{exc}; another program or agent on this machine may use this VXLAN id on UDP port "
                f"{self._port}: give one of them a different data path port"
            ) from exc
        if not wanted.plain:
            gro.merge_segments(wanted.name, self._descriptor)
        device = self._devices[wanted.index] = replace(wanted, bridge=0, forwards={})
        self._filter()
        return device

    def _delete(self, devices: Iterable[Device]) -> None:
        if indexes := [device.index for device in devices]:
            self._route.run(link_messages.link_delete(index=index) for index in indexes)
            for index in indexes:
                del self._devices[index]
            self._filter()


def forwarding_changes(present: Sequence[Device], wanted: Sequence[Device]) -> list[netlink.Message]:
    """Return the messages that change the forwarding entries of these devices.

    A MAC address that moves always has a path: the new device learns it first, then the bridge's entry is replaced,
    and the old device forgets it last.
    """
    messages: list[netlink.Message] = []
    planned = {device.index: device.forwards for device in wanted}
    for device in present:
        for mac, destination in planned.get(device.index, {}).items():
            if device.forwards.get(mac) != destination:
                messages.append(route_messages.forward(device.index, mac, destination, on=ON_DEVICE))
            if mac not in device.forwards or mac in device.bypassed:
                messages.append(route_messages.forward(device.index, mac, destination, on=ON_BRIDGE))
    for device in present:
        for mac in sorted(device.forwards.keys() - planned.get(device.index, {}).keys()):
            # The bridge keeps an entry that has moved to another port.
            messages += [
                route_messages.forward(device.index, mac, device.forwards[mac], on=table, delete=True)
                for table in (ON_BRIDGE, ON_DEVICE)
            ]
    return messages
