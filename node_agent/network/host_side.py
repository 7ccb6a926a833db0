"""Connects the host to the network namespace that holds the overlay networks (the *fabric*).

A veth pair (the *transit*) links the two. This module also sets up the nftables rules and IP forwarding that published
ports and outbound connections need.
"""

import ipaddress
import socket
from collections.abc import Collection, Iterable, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from node_agent.network import firewalls, link_messages, namespaces, netlink, nft, route_messages
from node_agent.network.conntrack_cleanup import TrackedConnections
from node_agent.network.host import Forwarding, is_ipv6_only
from node_agent.network.plan.addresses import TRANSIT6_PREFIX, Node, transit_addresses
from node_agent.network.plan.interfaces import Interface
from node_agent.network.plan.published_ports import PortPlan
from node_agent.network.plan.rules import TRANSIT, TRANSIT_MARK
from pyswarm.errors import Unavailable
from pyswarm.rules.networks.lan_networks import MODES

RULE_PRIORITY = 100
DEFAULT_MTU = 1500
_LINK_LOCAL = ("fe80:", "169.254.")


class HostSide:
    """Manages the interface, nftables rules and forwarding settings that the agent needs in the host's
    network namespace.

    It must be created by a thread in that namespace. Closing it leaves the kernel's state in place.
    """

    def __init__(self, directory: Path, prefix: str) -> None:
        """Open the netlink and nftables connections in the host's network namespace. The host's original IP forwarding
        settings are saved in `directory`, so that they can be restored."""
        self._prefix = prefix
        self._link = f"{prefix}-{TRANSIT}"
        self._table = f"pyswarm_{prefix}"
        self._forwarding = Forwarding(directory)
        self._forwarding6 = Forwarding(directory, v6=True)
        self._node = Node(id="", addr="", local_addr="", underlay_mtu=0, host_address="", fabric_address="")
        self._nft = nft.Nft()
        self._vxlan_filter = ""
        """The commands that last wrote the filter for plain VXLAN."""
        self.route = netlink.Socket()
        self.tracked = TrackedConnections()
        self.firewall = ""
        """`NodeDescription.firewall`, as of the last `join`."""
        self.transit_index = 0
        """The interface index of the veth pair's end in the overlay namespace. `join` sets it."""

    def close(self) -> None:
        self.route.close()
        self._nft.close()
        self.tracked.close()

    def remove(self) -> None:
        """Remove pyswarm's nftables rules from the host, and the veth pair that leads to the overlay namespace.

        The host's original IP forwarding settings are restored, unless other programs now rely on forwarding.
        """
        self.route.run([link_messages.link_delete(name=self._link)])
        self._nft.delete([f"ip {self._table}", f"ip6 {self._table}"])
        firewalls.leave(self._nft, self._link)
        for family, forwarding in (("ip", self._forwarding), ("ip6", self._forwarding6)):
            other_agents = f"table {family} pyswarm_" in self._nft.run(f"list tables {family}")
            forwarding.restore(others=other_agents or forwarding.needed_by_new_interface(self.route.links()))

    # ------------------------------------------------------------------------------------ the machine

    def complete_node(self, node: Node) -> Node:
        """Fill in the node's MTU and veth addresses, and return the updated `node`.

        The MTU is taken from the interface that has the node's local address. It is 1500 if no interface, or only the
        loopback, has that address.

        The veth pair links the host to the overlay namespace. If it already exists, it keeps its addresses. Otherwise
        free ones are chosen.
        """
        links = {link.index: link for link in self.route.links()}
        own_address, taken = "", list[str]()
        for index, cidr in self.route.addresses():
            address, name = cidr.partition("/")[0], links[index].name if index in links else ""
            if name == self._link and address.startswith("169.254."):
                own_address = address
            else:
                taken.append(address)
        node = replace(node, ipv6_only=is_ipv6_only(self.route))
        host, fabric = transit_addresses(self._prefix, taken)
        if own_address.endswith(".1"):
            host, fabric = own_address, own_address[:-1] + "2"
        mtu = self._underlay_mtu(node.local_addr) or DEFAULT_MTU
        self._node = replace(node, underlay_mtu=mtu, host_address=host, fabric_address=fabric)
        return self._node

    def refresh_mtu(self) -> int:
        """Return the current MTU of the node's interface.

        The previous MTU is kept while no interface has the node's address.
        """
        mtu = self._underlay_mtu(self._node.local_addr) or self._node.underlay_mtu
        self._node = replace(self._node, underlay_mtu=mtu)
        return mtu

    def _underlay_mtu(self, address: str) -> int:
        """Return the MTU of the link that has this address; 0 if that is the loopback, or there is none."""
        holders = {index for index, cidr in self.route.addresses() if cidr.partition("/")[0] == address}
        return min((k.mtu for k in self.route.links() if k.index in holders and k.name != "lo"), default=0)

    def subnets(self) -> tuple[str, ...]:
        """Return the subnets that the host has routes to."""
        ours = {link.index for link in self.route.links() if link.name == self._link}
        found = {subnet for index, subnet in self.route.subnets() if index not in ours}
        return tuple(sorted(subnet for subnet in found if not subnet.startswith(_LINK_LOCAL)))

    # ------------------------------------------------------------------------------------ the transit

    def join(self, fabric: Path, inner: netlink.Socket, descriptor: int) -> bool:
        """Create the veth pair between the host and the overlay namespace, with its addresses, routes and
        rules. Idempotent. Returns whether the pair had to be created.

        `inner` is a netlink socket in the overlay namespace; `fabric` and `descriptor` are that namespace's
        path and descriptor.
        """
        outside = {link.name: link for link in self.route.links()}
        inside = {link.name: link for link in inner.links()}
        if (self._link in outside) != (TRANSIT in inside):
            self.route.run([link_messages.link_delete(name=self._link)])
            inner.run([link_messages.link_delete(name=TRANSIT)])
            outside.pop(self._link, None)
        missing = self._link not in outside
        if missing:
            mtu = self._node.underlay_mtu
            self.route.run([link_messages.veth(self._link, TRANSIT, peer_netns=descriptor, mtu=mtu)])
            outside = {link.name: link for link in self.route.links()}
            inside = {link.name: link for link in inner.links()}
        self.transit_index = inside[TRANSIT].index
        host = self._node.host_address
        index = outside[self._link].index
        if outside[self._link].mtu != self._node.underlay_mtu:
            self.route.run([link_messages.link_mtu(index, self._node.underlay_mtu)])
            inner.run([link_messages.link_mtu(self.transit_index, self._node.underlay_mtu)])
        self.route.run([link_messages.link_up(index), route_messages.address(index, f"{host}/24")])
        namespaces.write_sysctls({f"net/ipv4/conf/{self._link}/route_localnet": "1"})
        firewalls.allow_link(self._nft, self._link)
        firewalls.apply_docker_user(self._nft, self._link)
        self.firewall = firewalls.find_active(self._nft)
        firewalls.allow_output(self._nft, self._link, ipaddress.ip_interface(f"{host}/24").network)
        inner.run(
            [
                link_messages.link_up(1),
                link_messages.link_up(self.transit_index),
                route_messages.address(self.transit_index, f"{self._node.fabric_address}/24"),
                route_messages.route("default", gateway=host, index=self.transit_index),
                route_messages.route("default", gateway=host, index=self.transit_index, table=TRANSIT_MARK),
                route_messages.rule(mark=TRANSIT_MARK, table=TRANSIT_MARK, priority=RULE_PRIORITY),
            ]
        )
        if self._forwarding6.on:
            self._join6(index, fabric, inner)
        return missing

    def _join6(self, index: int, fabric: Path, inner: netlink.Socket) -> None:
        """Configure IPv6 on the link between the host and the overlay namespace. `index` is that of the host's end."""
        key = "net/ipv6/conf/{}/disable_ipv6"
        namespaces.write_sysctls({key.format(self._link): "0"})
        links = [TRANSIT]
        if self._node.ipv6_only:  # an earlier agent may have created bridges without IPv6
            links += (link.name for link in inner.links() if link.kind == "bridge")
        namespaces.run_in(fabric, lambda: namespaces.write_sysctls({key.format(name): "0" for name in links}))
        host, peer = self._node.host_address6, self._node.fabric_address6
        self.route.run([route_messages.address(index, f"{host}/{TRANSIT6_PREFIX}")])
        firewalls.allow_output(
            self._nft, self._link, ipaddress.ip_interface(f"{host}/{TRANSIT6_PREFIX}").network
        )
        inner.run(
            [
                route_messages.address(self.transit_index, f"{peer}/{TRANSIT6_PREFIX}"),
                route_messages.route("default", gateway=host, index=self.transit_index),
            ]
        )

    # ------------------------------------------------------------------------------------ the machine's networks

    def join_lans(self, interfaces: Iterable[Interface], netns: int) -> None:
        """Create a task's macvlan and ipvlan interfaces. The kernel chooses the interface indexes.

        The calling thread must be in the task's network namespace, and `netns` is a file descriptor for that namespace.
        Raises Unavailable if a network's parent interface does not exist on the host.
        """
        wanted = [(interface, interface.lan) for interface in interfaces if interface.lan is not None]
        links = {link.name: link.index for link in self.route.links()} if wanted else {}
        for interface, lan in wanted:
            if lan.parent not in links:
                raise Unavailable(
                    f"this node has no interface {lan.parent}, the parent of the {lan.kind} network: create "
                    "it, or constrain the service to nodes that have it"
                )
            message = link_messages.lan_link(
                kind=lan.kind,
                mode=MODES[lan.kind][lan.mode],
                parent=links[lan.parent],
                netns=netns,
                mac=interface.mac,
            )
            self.route.run([message])
            with closing(netlink.Socket()) as inner:
                index = socket.if_nametoindex(link_messages.NEW_LAN_LINK)
                inner.run([link_messages.link_rename(index, interface.name)])

    # ------------------------------------------------------------------------------------ forwarding, rules

    @property
    def forwards6(self) -> bool:
        """Whether the host forwards IPv6 packets for tasks. IPv6 forwarding is turned on only when a network needs
        it."""
        return self._forwarding6.on

    def forward(self, *, v6: bool = False) -> bool:
        """Enable IPv4 forwarding on the host, or IPv6 forwarding with `v6`. After enabling IPv6, the caller must call
        `join` and `write6` to add the IPv6 addresses, routes and nftables rules. Returns whether it was off."""
        links = [link for link in self.route.links() if link.name != self._link]
        return (self._forwarding6 if v6 else self._forwarding).turn_on(links)

    def write(self, ports: PortPlan) -> None:
        """Rewrite the host's nftables tables, each in one transaction."""
        closed = self._forwarding.blocked_pairs
        base = nft.host_base(self._table, self._link, self._node.host_address, closed)
        if self._node.ipv6_only:
            base += nft.reject_unroutable(self._table, self._link)
        self._nft.run(nft.replace(f"ip {self._table}", base, ports.host) + self._vxlan_filter)
        self.write6(ports)

    def write6(self, ports: PortPlan) -> None:
        if self.forwards6:
            closed = self._forwarding6.blocked_pairs
            base = nft.host6_base(self._table, self._link, self._node.host_address6, closed)
            self._nft.run(nft.replace(f"ip6 {self._table}", base, ports.host6))

    def filter_vxlan(self, port: int, vnis: Collection[int], senders: Collection[str] | None) -> None:
        """Accept plain VXLAN with these VNIs only from the addresses `senders`, or from any with None."""
        commands = nft.vxlan_filter(self._table, self._link, self._node.local_addr, port, vnis, senders)
        if commands != self._vxlan_filter:
            self._nft.run(commands)
            self._vxlan_filter = commands

    def change(self, old: PortPlan, new: PortPlan) -> None:
        self._nft.run(nft.change(f"ip {self._table}", old.host, new.host))
        if self.forwards6:
            self._nft.run(nft.change(f"ip6 {self._table}", old.host6, new.host6))

    def has_nat(self) -> bool:
        return "masquerade" in self._nft.listing_of_chain(f"ip {self._table}", "hide")

    def listing(self) -> Sequence[str]:
        """Return the kernel's listing of the host's nftables tables."""
        return [line for family in ("ip", "ip6") for line in self._nft.listing(f"{family} {self._table}")]
