"""Configures this node's container networks in the kernel: links, forwarding entries and nftables rules.

The overlay networks live in a dedicated network namespace, called the fabric. It survives an agent restart: the new
agent process reopens it, reads its state and continues from there.

All calls block and run in worker threads. A lock serializes `change` and `repair`, but containers can be attached to
their networks while either is running."""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import logging
import os
import socket
import threading
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from node_agent.network import dns, link_messages, namespaces, netlink, nft, resolver_rules, route_messages
from node_agent.network.conntrack_cleanup import Plans, StaleConnections, TrackedConnections
from node_agent.network.fabric_changes import (
    FAMILY_TABLE,
    FAMILY_TABLE6,
    alias_changes,
    any_lost,
    links_only,
    network_changes,
    peer_rule,
    rule_changes,
    task_messages,
    task_veth,
    tunnel_ends,
    whole_ruleset,
)
from node_agent.network.fabric_reading import Actual, read_actual
from node_agent.network.host import load_bridge_filter, raise_neighbour_limits
from node_agent.network.host_side import HostSide
from node_agent.network.plan.addresses import Node, veth_name
from node_agent.network.plan.interfaces import Interface, TaskPlan
from node_agent.network.plan.overlay import EMPTY_PLAN, NetworkPlan, local_plan, sorted_peers, tunnel_mtu
from node_agent.network.plan.published_ports import PortPlan
from node_agent.network.plan.resolv_conf import RESOLVER
from node_agent.network.plan.rules import merge
from node_agent.network.probe import LocalEndpoint
from node_agent.network.tunnel import Tunnel
from node_agent.network.tunnel.plan import TunnelNode, TunnelPlan
from pyswarm.errors import Conflict, Fatal, Invalid, PyswarmError
from pyswarm.validation.lan_networks import MODES

_log = logging.getLogger(__name__)
_MAX_PREFIX = 11

_FABRIC_SYSCTLS = {
    "net/ipv4/ip_forward": "1",
    "net/ipv6/conf/all/forwarding": "1",
    "net/ipv4/conf/all/rp_filter": "0",
    "net/ipv4/conf/default/rp_filter": "0",
    "net/ipv4/conf/all/send_redirects": "0",
    "net/ipv4/conf/default/send_redirects": "0",
    "net/ipv4/conf/all/accept_redirects": "0",
    "net/ipv4/conf/default/accept_redirects": "0",
    "net/ipv4/conf/all/arp_ignore": "1",
    "net/ipv4/conf/all/arp_announce": "2",
    "net/bridge/bridge-nf-call-iptables": "1",
    "net/bridge/bridge-nf-call-ip6tables": "1",
    "net/bridge/bridge-nf-call-arptables": "0",
}
_TASK_SYSCTLS = {
    "net/ipv4/ip_unprivileged_port_start": "0",
    "net/ipv4/ping_group_range": "0 2147483647",
    "net/ipv4/conf/all/rp_filter": "0",
    "net/ipv4/conf/default/rp_filter": "2",
}
_RESOLVER_RULES = resolver_rules.resolver_rules(RESOLVER, dns.RESOLVER_PORT)
_NO_IPV6 = {"net/ipv6/conf/default/disable_ipv6": "1"}
"""The sysctls that disable IPv6. They apply only to links created later, so the loopback keeps ::1."""


class _NamespaceHandles:
    """The sockets and descriptors that stay open in the overlay namespace. Must be created by a thread in it."""

    def __init__(self) -> None:
        self.route = netlink.Socket()
        self.nft = nft.Nft()
        self.tracked = TrackedConnections()
        self.descriptor = os.open(namespaces.CURRENT, os.O_RDONLY | os.O_CLOEXEC)

    def close(self) -> None:
        self.route.close()
        self.nft.close()
        self.tracked.close()
        os.close(self.descriptor)


class Fabric:
    """Manages all of one agent's network interfaces and nftables rules in the kernel.

    `prefix` distinguishes agents on the same machine.
    """

    def __init__(self, directory: Path, *, node_id: str, addr: str, port: int, prefix: str) -> None:
        if not prefix.isalnum() or len(prefix) > _MAX_PREFIX:
            raise Invalid(f"invalid network prefix {prefix!r}: use at most {_MAX_PREFIX} letters and digits")
        try:
            ipaddress.ip_address(addr)
        except ValueError:
            raise Invalid(
                f"invalid data path address {addr!r}: specify this node's IP address for VXLAN"
            ) from None
        self._directory = directory
        self._path = directory / "fabric"
        self._port = port
        self._prefix = prefix
        self.node = Node(id=node_id, addr=addr, underlay_mtu=1500, host_address="", fabric_address="")
        self.tunnel = Tunnel(directory, port=port + 1)
        self._local = EMPTY_PLAN
        self._lock = threading.Lock()
        self._stale = StaleConnections()
        self._listing: tuple[Sequence[str], Sequence[str]] | None = None
        """How the kernel listed pyswarm's nftables tables (in the overlay namespace and on the host) after `repair`
        last wrote them. `repair` compares the current listings with these to detect drift.

        None if no such listings have been taken since the rules were last changed.
        """
        self._listing_confirmed = False
        """Whether two consecutive writes gave the same `_listing`. A single listing may already contain drift, because
        another program can change the rules between the write and the listing."""
        self._state: Plans | None = None
        """The plans that were last applied to the kernel; None until the first `change`."""
        self._in_sync = False
        """Whether the kernel is known to match `_state`, the network plans that were last applied.

        The flag is false after an agent restart or a partly failed `change`. The next `change` then reads the
        kernel's actual state first.
        """
        self._handles: _NamespaceHandles | None = None
        self._out: HostSide | None = None

    # ------------------------------------------------------------------------------------ opening, closing

    def open(self) -> None:
        """Reopen a previous agent's overlay namespace, or create it. Raises Fatal if the kernel lacks a feature."""
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._out = HostSide(self._directory, self._prefix)
        self.node = self._out.complete_node(self.node)
        self._local = local_plan(self.node)
        load_bridge_filter()
        raise_neighbour_limits()
        is_new = not namespaces.is_mounted(self._path)
        enter = namespaces.create if is_new else namespaces.run_in
        self._handles = enter(self._path, _create_handles)
        self._join()
        self._host.forward()
        if is_new:
            self._write_tables(Plans())
            self._make_network(self._local)

    def _join(self) -> bool:
        return self._host.join(self._path, self._open_handles.route, self._open_handles.descriptor)

    def close(self) -> None:
        """Wait for the current operation, then close all sockets. The kernel's state is kept."""
        with self._lock:
            self._close()

    def _close(self) -> None:
        for item in (self._handles, self._out):
            if item is not None:
                item.close()
        self.tunnel.close()
        self._handles = self._out = None
        self._state, self._in_sync = None, False

    def remove(self) -> None:
        """Remove the overlay namespace and all links and rules of this agent, and restore the host's
        forwarding setting. This also cleans up after a previous agent, and does not need `open` first.
        """
        if self._handles is None:
            self.open()
        with self._lock:
            self._remove_links()
            self._host.remove()
            self.tunnel.remove()
            self.tunnel.keys.forget()
            self._close()
            namespaces.drop(self._path)
            with contextlib.suppress(OSError):
                self._directory.rmdir()

    def _remove_links(self) -> None:
        links = self._open_handles.route.links()
        to_delete = sorted(link.index for link in links if link.kind in ("vxlan", "bridge"))
        self._open_handles.route.run(link_messages.link_delete(index=index) for index in to_delete)

    @property
    def _open_handles(self) -> _NamespaceHandles:
        if self._handles is None:
            raise Fatal("the node's network was used before it was started, or after it was stopped")
        return self._handles

    @property
    def _host(self) -> HostSide:
        if self._out is None:
            raise Fatal("the node's network was used before it was started, or after it was stopped")
        return self._out

    def probe_endpoint(self, number: int) -> LocalEndpoint:
        """Return this node's VXLAN address, port and MTU for the connectivity test of `pyswarm doctor --all`.

        `number` identifies this node among the nodes that take part in the test (see `network.probe`).
        """
        return LocalEndpoint(number, self.node.addr, self._port, self.node.underlay_mtu)

    def refresh_mtu(self) -> bool:
        """Read the MTU of the machine's network interface again, and return whether it changed.

        If it did, `self.node` has the new MTU, and the caller must recompute its network plans from `self.node`
        before it calls `change` again.
        """
        with self._lock:
            before, self.node = self.node, self._host.refresh_mtu()
            if self.node == before:
                return False
            self._local, self._in_sync = local_plan(self.node), False
            return True

    def set_task_mtus(self, mtus: Mapping[str, int], tasks: Iterable[Path]) -> None:
        """Set the MTU on both ends of each veth pair that connects a running task to the overlay namespace.

        `mtus` maps the name of a pair's end in the overlay namespace to the new MTU. `tasks` are the paths of the
        tasks' network namespaces, which hold the other ends.
        """
        route = self._open_handles.route
        outdated = (link for link in route.links() if mtus.get(link.name, link.mtu) != link.mtu)
        wanted = {link.index: mtus[link.name] for link in outdated}
        if not wanted:
            return

        def set_inner_ends() -> None:
            with contextlib.closing(netlink.Socket()) as inner:
                ends = [link for link in inner.links() if link.kind == "veth" and link.peer in wanted]
                inner.run(link_messages.link_mtu(link.index, wanted[link.peer]) for link in ends)

        for path in tasks:
            with contextlib.suppress(OSError, PyswarmError):  # the task is being removed
                namespaces.run_in(path, set_inner_ends)
        route.run(
            link_messages.link_mtu(i, mtu)._replace(tolerate=(errno.ENODEV,)) for i, mtu in wanted.items()
        )

    def machine_subnets(self) -> tuple[str, ...]:
        """Return the subnets that the host has routes to. Containers cannot reach such a subnet if their own network
        overlaps it."""
        return self._host.subnets()

    # ------------------------------------------------------------------------------------ networks, ports

    def matches(self, networks: Mapping[str, NetworkPlan], ports: PortPlan) -> bool:
        """Return whether this configuration of networks and ports is known to be applied in the kernel already. Do not
        call this while `change` is running."""
        return self._in_sync and self._state == Plans(networks={"": self._local, **networks}, ports=ports)

    def change(
        self, networks: Mapping[str, NetworkPlan], ports: PortPlan, veths: Mapping[str, int]
    ) -> Mapping[str, str]:
        """Make the kernel match the desired state of all of this node's networks and published ports, changing only
        what differs.

        `veths` maps the name of each task's veth interface to the index of the bridge that it belongs on. It is
        needed only when the kernel's state is unknown, as after an agent restart.

        Returns the networks that could not be created or changed, each with the reason. The next call retries them.
        """
        with self._lock:
            before, exact = self._state or Plans(), self._in_sync
            self._in_sync, self._listing = False, None
            wanted = Plans(networks={"": self._local, **networks}, ports=ports)
            if not self._host.forwards6 and any(plan.leads_out6 for plan in wanted.networks.values()):
                self._host.forward(v6=True)
                self._join()
                self._host.write6(before.ports)
            if exact:
                failed = self._advance(before, wanted)
            else:
                failed = self._reconcile(wanted, veths)[1]
                self._write_tables(wanted)
            self._state = wanted
            self._in_sync = not failed
            self._stale.note(before, wanted)
            return failed

    def _connect(self, networks: Mapping[str, NetworkPlan]) -> tuple[bool, dict[str, str]]:
        """Set up the WireGuard tunnel to the nodes of all encrypted networks.

        Returns whether the tunnel had to be created, and the networks that cannot reach their other nodes,
        each with the reason.
        """
        encrypted = {key: plan for key, plan in networks.items() if plan.encrypted}
        if not encrypted:
            self.tunnel.remove()
            return False, {}
        ends = {addr: key for plan in encrypted.values() for addr, key in plan.tunnel_ends.items()}
        own = TunnelNode(addr=self.node.addr, key=ends.pop(self.node.addr, ""))
        peers = tuple(TunnelNode(addr=addr, key=key) for addr, key in sorted(ends.items()))
        try:
            return self.tunnel.connect(
                self._host.route, TunnelPlan(own=own, peers=peers, mtu=tunnel_mtu(self.node))
            ), {}
        except PyswarmError as exc:
            isolated = [key for key, plan in encrypted.items() if plan.tunnel_ends.keys() - {self.node.addr}]
            return False, dict.fromkeys(isolated, str(exc))

    def _advance(self, old: Plans, new: Plans) -> Mapping[str, str]:
        failed: dict[str, str] = {}
        if tunnel_ends(old) != tunnel_ends(new):
            failed = self._connect(new.networks)[1]
        for network_id in sorted(new.networks):
            before, after = old.networks.get(network_id), new.networks[network_id]
            try:
                if before is None:
                    self._make_network(after)
                elif before is not after:
                    self._open_handles.route.run(network_changes(before, after))
            except PyswarmError as exc:
                failed[network_id] = str(exc)
        if old.ports is not new.ports:
            self._open_handles.route.run(
                alias_changes(self._host.transit_index, old.ports.aliases, new.ports.aliases)
            )
        self._open_handles.nft.run(rule_changes(old, new))
        self._host.change(old.ports, new.ports)
        for network_id in sorted(old.networks):
            if network_id not in new.networks:
                self._remove_network(old.networks[network_id])
        return failed

    def _make_network(self, plan: NetworkPlan) -> None:
        """Create a network. On failure, everything created so far is removed."""
        self._open_handles.route.run(
            [link_messages.bridge(plan.bridge, index=plan.index, mac=plan.mac, mtu=plan.mtu)]
        )
        try:
            if plan.ipv6:
                key = f"net/ipv6/conf/{plan.bridge}/disable_ipv6"
                namespaces.run_in(self._path, lambda: namespaces.write_sysctls({key: "0"}))
            if plan.vxlan:
                self._make_vxlan(plan)
            self._open_handles.route.run(network_changes(links_only(plan), plan))
        except PyswarmError:
            self._remove_network(plan)
            raise

    def _make_vxlan(self, plan: NetworkPlan) -> None:
        message = link_messages.vxlan(
            plan.vxlan,
            index=plan.vxlan_index,
            vni=plan.vni,
            port=self._port,
            local=self.node.addr,
            mtu=plan.mtu,
            netns=self._open_handles.descriptor,
            mac=plan.mac,
        )
        try:
            (self.tunnel.route if plan.encrypted else self._host.route).run([message])
        except netlink.NetlinkError as exc:
            raise Conflict(
                f"{exc}; another program or agent on this machine may use this VXLAN id on UDP port "
                f"{self._port}: give one of them a different data path port"
            ) from exc
        self._open_handles.route.run(link_messages.enslave(plan.vxlan_index, plan.index, suppress=True))

    def _remove_network(self, plan: NetworkPlan) -> None:
        messages = [link_messages.link_delete(index=plan.index)]
        if plan.vxlan:
            messages.append(link_messages.link_delete(index=plan.vxlan_index))
        messages += [peer_rule(peer, delete=True) for peer in sorted_peers(plan.peers)]
        self._open_handles.route.run(messages)

    def _write_tables(self, state: Plans) -> None:
        """Rewrite the nftables tables of the overlay namespace and the host, each in one transaction so that
        connections are not affected."""
        base = nft.fabric_base(self.node)
        rules = whole_ruleset(state) if state.networks else merge([self._local.rules])
        rules6 = merge([*(plan.rules6 for plan in state.networks.values()), state.ports.fabric6])
        for table, fixed, parts in ((FAMILY_TABLE, base, rules), (FAMILY_TABLE6, nft.fabric6_base(), rules6)):
            self._open_handles.nft.run(
                nft.replace(table, fixed, parts) + nft.reject_chain_commands(table, False, any_lost(state))
            )
        self._host.write(state.ports)

    def use_port(self, port: int) -> None:
        """Switch the overlay networks to another UDP port. This deletes their VXLAN devices, so they cannot reach other
        nodes until the next call to `change` or `repair`."""
        with self._lock:
            self._port = port
            self.tunnel.use_port(port + 1)
            plans = self._state.networks.values() if self._state is not None else ()
            self._open_handles.route.run(
                link_messages.link_delete(index=plan.vxlan_index) for plan in plans if plan.vxlan
            )
            self._in_sync = False

    # ------------------------------------------------------------------------------------------- repair

    def repair(self, veths: Mapping[str, int]) -> Sequence[str]:
        """Restore any kernel state that has drifted from the configuration last passed to `change`. Returns a
        description of each correction."""
        with self._lock:
            if self._state is None:
                return ()
            found, failed = self._reconcile(self._state, veths)
            self._in_sync = not failed
            fixed = [
                *found,
                *(f"network {key} cannot be created: {reason}" for key, reason in failed.items()),
            ]
            before = self._list_tables()
            if before != self._listing or not self._listing_confirmed:
                self._write_tables(self._state)
                after = self._list_tables()
                self._listing, self._listing_confirmed = after, after == self._listing
                changed = zip(("fabric", "host"), before, after, strict=True)
                fixed += [f"nftables rules of the {name}" for name, was, now in changed if was != now]
            return fixed

    def _list_tables(self) -> tuple[Sequence[str], Sequence[str]]:
        inner = self._open_handles.nft
        fabric = [*inner.listing(FAMILY_TABLE), *inner.listing(FAMILY_TABLE6)]
        return fabric, self._host.listing()

    def _reconcile(self, wanted: Plans, veths: Mapping[str, int]) -> tuple[Sequence[str], Mapping[str, str]]:
        """Read the kernel's links, addresses, and neighbour and forwarding entries, and make them match
        `wanted`. Returns what was corrected, and the networks that could not be created, with the reason.
        """
        fixed = ["link to the host"] if self._join() else []
        route = self._open_handles.route
        links = {link.index: link for link in route.links()}
        plans = wanted.networks.values()
        ours = {plan.index for plan in plans} | {plan.vxlan_index for plan in plans if plan.vxlan}
        unplanned = [
            i for i, link in sorted(links.items()) if link.kind in ("bridge", "vxlan") and i not in ours
        ]
        route.run(link_messages.link_delete(index=index) for index in unplanned)
        fixed += [f"link {links[index].name}" for index in unplanned]
        created, failed = self._connect(wanted.networks)
        fixed += ["tunnel to the nodes of encrypted networks"] if created else []
        actual = read_actual(route)
        for network_id, plan in sorted(wanted.networks.items()):
            try:
                fixed += self._reconcile_network(plan, links, actual)
            except PyswarmError as exc:
                failed[network_id] = str(exc)
        fixed += self._reattach_veths(veths)
        transit = self._host.transit_index
        aliases = [cidr for index, cidr in actual.addresses if index == transit and cidr.endswith("/32")]
        route.run(alias_changes(transit, frozenset(aliases), wanted.ports.aliases))
        return fixed, failed

    def _reattach_veths(self, veths: Mapping[str, int]) -> Sequence[str]:
        """Reattach tasks' veth ends to their bridges, which is needed after a bridge was recreated."""
        links = self._open_handles.route.links()
        bridges = {link.index for link in links if link.kind == "bridge"}
        fixed: list[str] = []
        for link in links:
            bridge = veths.get(link.name, 0)
            if bridge in bridges and link.master != bridge:
                self._open_handles.route.run(
                    [*link_messages.enslave(link.index, bridge), link_messages.hairpin(link.name)]
                )
                fixed.append(f"link {link.name}")
        return fixed

    def _reconcile_network(
        self, plan: NetworkPlan, links: Mapping[int, netlink.Link], actual: Actual
    ) -> Sequence[str]:
        """Make one network's kernel state match its plan.

        The VXLAN device is recreated if its MAC or its name differs from the plan. The MAC changes with the node's
        address, and the name changes when encryption is turned on or off.
        """
        route = self._open_handles.route
        vxlan = links.get(plan.vxlan_index) if plan.vxlan else None
        same = vxlan is not None and (vxlan.mac, vxlan.name) == (plan.mac, plan.vxlan)
        if vxlan is not None and not (same and plan.index in links):
            route.run([link_messages.link_delete(index=vxlan.index)])
            vxlan = None
        if plan.index not in links:
            self._make_network(plan)
            return [f"network {plan.bridge}"]
        fixed: list[str] = []
        found = actual.plan(plan)
        if links[plan.index].mac != plan.mac or not links[plan.index].up:
            # The kernel flushes a link's neighbours when its MAC changes.
            found = replace(found, neighbours=frozenset(), peers=frozenset())
            route.run([link_messages.link_mac(plan.index, plan.mac)])
            fixed.append(f"link {plan.bridge}")
        if plan.vxlan and vxlan is None:
            self._make_vxlan(plan)
            found = replace(found, forwards=frozenset())
            fixed.append(f"link {plan.vxlan}")
        elif vxlan is not None and (vxlan.master != plan.index or not vxlan.up):
            route.run(link_messages.enslave(plan.vxlan_index, plan.index, suppress=True))
            fixed.append(f"link {plan.vxlan}")
        messages = network_changes(found, plan)
        route.run(messages)
        return fixed + [message.what for message in messages if message.type != netlink.RTM_NEWROUTE]

    # ---------------------------------------------------------------------------------- stale connections

    @property
    def has_stale(self) -> bool:
        return bool(self._stale)

    def flush(self) -> None:
        """Delete the conntrack entries that earlier network changes made stale."""
        with self._lock:
            if self._handles is not None and self._out is not None:
                self._stale.flush(self._handles.tracked, self._out.tracked)

    # -------------------------------------------------------------------------------------------- tasks

    def attach(self, task_id: str, path: Path, plan: TaskPlan) -> dns.Sockets:
        """Create and configure the task's namespace. A failure leaves nothing behind."""
        if namespaces.is_mounted(path):
            sockets = self._resume(path, plan)
            if sockets is not None:
                return sockets
            namespaces.drop(path)
        return namespaces.create(path, lambda: self._configure_namespace(task_id, plan))

    def _configure_namespace(self, task_id: str, plan: TaskPlan) -> dns.Sockets:
        """Set up sysctls, resolver sockets, links, addresses and routes in the new namespace."""
        namespaces.write_sysctls(_TASK_SYSCTLS if plan.ipv6 else _TASK_SYSCTLS | _NO_IPV6)
        with contextlib.closing(netlink.Socket(netlink.NETLINK_NETFILTER)) as rules:
            rules.transaction(_RESOLVER_RULES)
        with contextlib.closing(netlink.Socket()) as inner:
            self._create_veths(task_id, plan)
            # Assign the addresses last, because their presence marks the namespace as complete.
            inner.run(task_messages(_by_index(plan.interfaces)))
        return dns.open_sockets()

    def _create_veths(self, task_id: str, plan: TaskPlan) -> None:
        """Create one veth per interface, from the overlay namespace into the calling thread's namespace."""
        if not plan.interfaces:
            return
        with namespaces.opened(namespaces.CURRENT) as descriptor:
            pairs = [
                message
                for position, interface in enumerate(plan.interfaces)
                if interface.lan is None
                for message in task_veth(task_id, position, interface, descriptor)
            ]
            try:
                self._open_handles.route.run(pairs)
            except netlink.NetlinkError as exc:
                if exc.code != errno.EEXIST:
                    raise
                names = [veth_name(task_id, position) for position in range(len(plan.interfaces))]
                self._open_handles.route.run(link_messages.link_delete(name=name) for name in names)
                self._open_handles.route.run(pairs)
            self._host.join_lans(plan.interfaces, descriptor)

    def reconnect(
        self,
        task_id: str,
        path: Path,
        gone: Iterable[int],
        new: Mapping[int, Interface],
        links: Sequence[Interface],
    ) -> None:
        """Change the networks of a running task, whose network namespace is at `path`.

        Interfaces are identified by their position (0 for eth0). Those at the positions in `gone` are removed, and
        those in `new` are added. `links` lists all interfaces that the task has after the change; they determine its
        default routes.
        """
        # Delete the new veths too, because a failed attempt may have left them behind.
        old = [veth_name(task_id, position) for position in (*gone, *new)]
        self._open_handles.route.run([link_messages.link_delete(name=name) for name in old])

        def connect() -> None:
            if any(":" in cidr for link in new.values() for cidr in link.addresses):
                namespaces.write_sysctls(dict.fromkeys(_NO_IPV6, "0"))
            kept = {link.name for link in links} - {link.name for link in new.values()}
            with contextlib.closing(netlink.Socket()) as inner:
                stray = [link for link in inner.links() if link.kind in MODES and link.name not in kept]
                inner.run(link_messages.link_delete(index=link.index) for link in stray)
            with namespaces.opened(namespaces.CURRENT) as descriptor:
                for position, link in sorted(new.items()):
                    if link.lan is None:
                        self._open_handles.route.run(task_veth(task_id, position, link, descriptor))
                self._host.join_lans(new.values(), descriptor)
            with contextlib.closing(netlink.Socket()) as inner:
                inner.run(task_messages(_by_index(new.values())))
                inner.run(
                    [
                        route_messages.route(
                            "default", gateway=gateway, index=socket.if_nametoindex(link.name)
                        )
                        for link in links
                        for gateway in link.gateways
                    ]
                )

        namespaces.run_in(path, connect)

    def _resume(self, path: Path, plan: TaskPlan) -> dns.Sockets | None:
        """Reopen the DNS resolver's sockets in a task's network namespace that an earlier `attach` created. Returns
        None if that call did not finish configuring the namespace.
        """

        def reopen_if_complete() -> dns.Sockets | None:
            with contextlib.closing(netlink.Socket()) as inner:
                present = {cidr for _, cidr in inner.addresses()}
            if not all(a in present for interface in plan.interfaces for a in interface.addresses):
                return None
            return dns.open_sockets()

        return namespaces.run_in(path, reopen_if_complete)

    def adopt(self, path: Path) -> dns.Sockets:
        """Open the DNS resolver's sockets in the network namespace (`path`) of a task that kept running across an agent
        restart."""
        return namespaces.run_in(path, dns.open_sockets)


def _by_index(interfaces: Iterable[Interface]) -> dict[int, Interface]:
    """Return the interfaces keyed by the indexes that the kernel gave them in the calling thread's namespace."""
    return {socket.if_nametoindex(interface.name): interface for interface in interfaces}


def _create_handles() -> _NamespaceHandles:
    namespaces.write_sysctls(_FABRIC_SYSCTLS | _NO_IPV6)
    liberal = Path("/proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal")
    if liberal.exists():
        liberal.write_text("1")
    return _NamespaceHandles()
