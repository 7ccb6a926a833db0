"""Configures this node's container networks in the kernel: links, forwarding entries and nftables rules.

The overlay networks live in a dedicated network namespace, called the fabric. It survives an agent restart: the new
agent process reopens it, reads its state and continues from there.

All calls block and run in worker threads. A lock serializes `change` and `repair`, but containers can be attached to
their networks while either is running."""

import contextlib
import os
import threading
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from node_agent.network import conntrack_cleanup, link_messages, namespaces, netlink, nft
from node_agent.network.conntrack_cleanup import Plans, StaleConnections, TrackedConnections
from node_agent.network.fabric_changes import (
    FAMILY_TABLE,
    FAMILY_TABLE6,
    add_aliases,
    any_lost,
    bridge_only,
    network_changes,
    peer_rule,
    rule_changes,
    tunnel_ends,
    whole_ruleset,
    write_metadata_exceptions,
)
from node_agent.network.fabric_reading import Actual, read_actual
from node_agent.network.host import load_bridge_filter, raise_neighbour_limits
from node_agent.network.host_side import HostSide
from node_agent.network.plan.addresses import Node
from node_agent.network.plan.cloud_metadata import EXCEPTIONS_TABLE
from node_agent.network.plan.data_path import NO_PEER_TABLE, DataPath, plan_tunnel
from node_agent.network.plan.overlay import NetworkPlan, local_plan, sorted_peers
from node_agent.network.plan.published_ports import PortPlan
from node_agent.network.plan.rules import merge
from node_agent.network.plan.vxlan import device_indexes, plan_devices
from node_agent.network.probe import LocalEndpoint
from node_agent.network.task_links import NO_IPV6, TaskLinks
from node_agent.network.tunnel import Tunnel
from node_agent.network.tunnel.echo import EchoSocket
from node_agent.network.vxlan_devices import VxlanDevices
from pyswarm.errors import Fatal, Invalid, PyswarmError
from pyswarm.plumbing.hostport import parse_ip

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
    # A bridge's MAC address changes with the node's key, and running tasks must learn that at once.
    "net/ipv4/conf/all/arp_notify": "1",
    "net/ipv6/conf/all/ndisc_notify": "1",
    "net/bridge/bridge-nf-call-iptables": "1",
    "net/bridge/bridge-nf-call-ip6tables": "1",
    "net/bridge/bridge-nf-call-arptables": "0",
}


class _NamespaceHandles:
    """The sockets and descriptors that stay open in the overlay namespace. Must be created by a thread in it."""

    def __init__(self) -> None:
        self.route = netlink.Socket()
        self.nft = nft.Nft()
        self.tracked = TrackedConnections()
        self.echo = EchoSocket()
        self.descriptor = os.open(namespaces.CURRENT, os.O_RDONLY | os.O_CLOEXEC)

    def close(self) -> None:
        self.route.close()
        self.nft.close()
        self.tracked.close()
        self.echo.close()
        os.close(self.descriptor)


class Fabric:
    """Manages all of one agent's network interfaces and nftables rules in the kernel.

    `prefix` distinguishes agents on the same machine.
    """

    def __init__(self, directory: Path, *, node_id: str, addr: str, port: int, prefix: str) -> None:
        if not prefix.isalnum() or len(prefix) > _MAX_PREFIX:
            raise Invalid(f"invalid network prefix {prefix!r}: use at most {_MAX_PREFIX} letters and digits")
        if parse_ip(addr) is None:
            raise Invalid(f"invalid data path address {addr!r}: specify this node's IP address for VXLAN")
        self._directory = directory
        self._path = directory / "fabric"
        self._port = port
        self._prefix = prefix
        self.node = Node(
            id=node_id, addr=addr, local_addr=addr, underlay_mtu=1500, host_address="", fabric_address=""
        )
        self.tunnel = Tunnel(directory, port=port + 1)
        self._destinations: Mapping[str, str] = {}
        """The addresses in the tunnel that the forwarding entries use, by node key."""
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
        self._applied_node = self.node
        """The value of `node` from which `_state` was planned."""
        self._in_sync = False
        """Whether the kernel is known to match `_state`, the network plans that were last applied.

        The flag is false after an agent restart or a partly failed `change`. The next `change` then reads the
        kernel's actual state first.
        """
        self._handles: _NamespaceHandles | None = None
        self._out: HostSide | None = None
        self._devices: VxlanDevices | None = None

    # ------------------------------------------------------------------------------------ opening, closing

    def open(self) -> None:
        """Reopen a previous agent's overlay namespace, or create it. Raises Fatal if the kernel lacks a feature."""
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._out = HostSide(self._directory, self._prefix)
        self.node = self._out.complete_node(self.node)
        load_bridge_filter()
        raise_neighbour_limits()
        is_new = not namespaces.is_mounted(self._path)
        enter = namespaces.create if is_new else namespaces.run_in
        self._handles = enter(self._path, _create_handles)
        self._devices = VxlanDevices(
            self._handles.route, self._handles.descriptor, self._out, self.tunnel, self._port
        )
        self._join()
        self._host.forward()
        if is_new:
            self._write_tables(Plans())
            self._make_network(self._local, NO_PEER_TABLE)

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
        self._handles = self._out = self._devices = None
        self._state, self._in_sync = None, False

    def remove(self) -> None:
        """Remove the overlay namespace and all links and rules of this agent, and restore the host's
        forwarding setting. This also cleans up after a previous agent, and does not need `open` first.
        """
        if self._handles is None:
            self.open()
        with self._lock:
            route = self._open_handles.route
            to_delete = sorted(link.index for link in route.links() if link.kind in ("vxlan", "bridge"))
            route.run(link_messages.link_delete(index=index) for index in to_delete)
            self._host.remove()
            self.tunnel.remove()
            self.tunnel.keys.forget()
            self._close()
            namespaces.drop(self._path)
            with contextlib.suppress(OSError):
                self._directory.rmdir()

    @property
    def _open_handles(self) -> _NamespaceHandles:
        return _opened(self._handles)

    @property
    def _host(self) -> HostSide:
        return _opened(self._out)

    @property
    def _vxlan(self) -> VxlanDevices:
        return _opened(self._devices)

    @property
    def _local(self) -> NetworkPlan:
        return local_plan(self.node)

    @property
    def tasks(self) -> TaskLinks:
        return TaskLinks(self._open_handles.route, self._host)

    @property
    def echo(self) -> EchoSocket:
        return self._open_handles.echo

    def probe_endpoint(self, number: int) -> LocalEndpoint:
        """Return this node's VXLAN address, port and MTU for the connectivity test of `pyswarm doctor --all`.

        `number` identifies this node among the nodes that take part in the test (see `network.probe`).
        """
        return LocalEndpoint(number, self.node.local_addr, self._port, self.node.underlay_mtu)

    def refresh_mtu(self) -> bool:
        """Read the MTU of the machine's network interface again, and return whether it changed.

        If it did, `self.node` has the new MTU, and the caller must recompute its network plans from `self.node`
        before it calls `change` again.
        """
        with self._lock:
            before, self.node = self.node, replace(self.node, underlay_mtu=self._host.refresh_mtu())
            return self.node != before

    def active_firewall(self) -> str:
        return self._host.firewall

    def machine_subnets(self) -> tuple[str, ...]:
        """Return the subnets that the host has routes to. Containers cannot reach such a subnet if their own network
        overlaps it."""
        return self._host.subnets()

    # ------------------------------------------------------------------------------------ networks, ports

    def matches(self, networks: Mapping[str, NetworkPlan], ports: PortPlan, data_path: DataPath) -> bool:
        """Return whether this configuration of networks and ports is known to be applied in the kernel already. Do not
        call this while `change` is running."""
        return self._in_sync and self._state == Plans({"": self._local, **networks}, ports, data_path)

    def change(
        self,
        networks: Mapping[str, NetworkPlan],
        ports: PortPlan,
        veths: Mapping[str, int],
        data_path: DataPath = NO_PEER_TABLE,
    ) -> Mapping[str, str]:
        """Make the kernel match the desired state of all of this node's networks and published ports, changing only
        what differs.

        `veths` maps the name of each task's veth interface to the index of the bridge that it belongs on. It is
        needed only when the kernel's state is unknown, as after an agent restart.

        Returns the networks that could not be created or changed, each with the reason. The next call retries them.
        """
        with self._lock:
            before, exact = self._state or Plans(), self._in_sync and self.node == self._applied_node
            self._in_sync, self._listing = False, None
            wanted = Plans({"": self._local, **networks}, ports, data_path)
            # If this call fails, `repair` must not go back to a peer table that encrypts less.
            self._state = self._state and replace(self._state, data_path=data_path)
            if not self._host.forwards6 and any(plan.leads_out6 for plan in wanted.networks.values()):
                self._host.forward(v6=True)
                self._join()
                self._host.write6(before.ports)
            if exact:
                failed = self._advance(before, wanted)
            else:
                failed = self._reconcile(wanted, veths)[1]
                self._write_tables(wanted)
            self._state, self._applied_node = wanted, self.node
            self._in_sync = not failed
            self._stale.note(before, wanted)
            return failed

    def _connect(self, wanted: Plans) -> tuple[bool, dict[str, str]]:
        """Configure the tunnel. The caller must then apply the devices of all networks.

        Returns whether it had to be created, and the encrypted networks that cannot reach their other nodes, each with
        the reason. Other networks keep working within this node, and the tunnel reports their paths as down.
        """
        if not _needs_tunnel(wanted):
            return False, {}
        encrypted = {key: plan for key, plan in wanted.networks.items() if plan.encrypted}
        ends = {addr: key for plan in encrypted.values() for addr, key in plan.tunnel_ends.items()}
        try:
            return self.tunnel.connect(self._host.route, plan_tunnel(wanted.data_path, self.node, ends)), {}
        except PyswarmError as exc:
            isolated = [key for key, plan in encrypted.items() if plan.tunnel_ends.keys() - {self.node.addr}]
            return False, dict.fromkeys(isolated, str(exc))
        finally:
            self._destinations = dict(self.tunnel.destinations)

    def check_paths(self) -> None:
        """Run one round of the tunnel's probes, and move the forwarding entries of the nodes whose path has changed."""
        self.tunnel.check()
        if self.tunnel.destinations == self._destinations:
            return
        with self._lock:
            if self._state is None:
                return
            moved, self._destinations = self._destinations, dict(self.tunnel.destinations)
            self._vxlan.redirect({moved[key]: to for key, to in self._destinations.items() if key in moved})

    def _apply_devices(self, plan: NetworkPlan, data_path: DataPath) -> Sequence[str]:
        return self._vxlan.apply(plan.vni, plan_devices(plan, self.node, data_path, self._destinations))

    def _advance(self, old: Plans, new: Plans) -> Mapping[str, str]:
        failed: dict[str, str] = {}
        rerouted = old.data_path is not new.data_path or tunnel_ends(old) != tunnel_ends(new)
        if rerouted:
            self._vxlan.accept_from(new.data_path.senders)
            failed = self._connect(new)[1]
        for network_id in sorted(new.networks):
            before, after = old.networks.get(network_id), new.networks[network_id]
            try:
                if before is None:
                    self._make_network(after, new.data_path)
                elif rerouted or before is not after:
                    self._apply_devices(after, new.data_path)
                    self._open_handles.route.run(network_changes(before, after))
            except PyswarmError as exc:
                failed[network_id] = str(exc)
        if old.ports.aliases != new.ports.aliases:
            self._open_handles.route.run(add_aliases(self._host.transit_index, new.ports.aliases))
        self._open_handles.nft.run(rule_changes(old, new))
        self._host.change(old.ports, new.ports)
        for network_id in sorted(old.networks):
            if network_id not in new.networks:
                self._remove_network(old.networks[network_id])
        if rerouted and not _needs_tunnel(new):
            self.tunnel.remove()
        return failed

    def _make_network(self, plan: NetworkPlan, data_path: DataPath) -> None:
        """Create a network. On failure, everything created so far is removed."""
        self._open_handles.route.run(
            [link_messages.bridge(plan.bridge, index=plan.index, mac=plan.mac, mtu=plan.mtu)]
        )
        try:
            if plan.ipv6:
                key = f"net/ipv6/conf/{plan.bridge}/disable_ipv6"
                namespaces.run_in(self._path, lambda: namespaces.write_sysctls({key: "0"}))
            self._apply_devices(plan, data_path)
            self._open_handles.route.run(network_changes(bridge_only(plan), plan))
        except PyswarmError:
            self._remove_network(plan)
            raise

    def _remove_network(self, plan: NetworkPlan) -> None:
        self._vxlan.apply(plan.vni, ())
        messages = [link_messages.link_delete(index=plan.index)]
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
        # Without exceptions, the kernel need not have the bridge family.
        if state.ports.metadata_exceptions or self._open_handles.nft.listing(EXCEPTIONS_TABLE):
            self._open_handles.nft.run(write_metadata_exceptions(state))
        had_nat = self._host.has_nat()
        self._host.write(state.ports)
        if not had_nat:
            sources = self.node.fabric_address, self.node.fabric_address6
            conntrack_cleanup.delete_untranslated(self._host.tracked.table, state.ports, sources)

    def use_port(self, port: int) -> None:
        """Switch the overlay networks to another UDP port. This deletes their VXLAN devices, so they cannot reach other
        nodes until the next call to `change` or `repair`."""
        with self._lock:
            self._port = port
            self.tunnel.use_port(port + 1)
            self._vxlan.use_port(port)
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
            if any([self._host.forward(), self._host.forwards6 and self._host.forward(v6=True)]):
                fixed.append("IP forwarding")
                self._listing = None  # the rules may have to close more pairs of interfaces
            before = self._list_tables()
            if before != self._listing or not self._listing_confirmed or not self._host.has_nat():
                self._write_tables(self._state)
                after = self._list_tables()
                self._listing, self._listing_confirmed = after, after == self._listing
                changed = zip(("fabric", "host"), before, after, strict=True)
                fixed += [f"nftables rules of the {name}" for name, was, now in changed if was != now]
            return fixed

    def _list_tables(self) -> tuple[Sequence[str], Sequence[str]]:
        inner = self._open_handles.nft
        fabric = [
            line for table in (FAMILY_TABLE, FAMILY_TABLE6, EXCEPTIONS_TABLE) for line in inner.listing(table)
        ]
        return fabric, self._host.listing()

    def _reconcile(self, wanted: Plans, veths: Mapping[str, int]) -> tuple[Sequence[str], Mapping[str, str]]:
        """Read the kernel's links, addresses, and neighbour and forwarding entries, and make them match
        `wanted`. Returns what was corrected, and the networks that could not be created, with the reason.
        """
        fixed = ["link to the host"] if self._join() else []
        route = self._open_handles.route
        links = {link.index: link for link in route.links()}
        plans = wanted.networks.values()
        ours = {plan.index for plan in plans} | {
            index for plan in plans for index in device_indexes(plan.vni)
        }
        unplanned = [
            i for i, link in sorted(links.items()) if link.kind in ("bridge", "vxlan") and i not in ours
        ]
        route.run(link_messages.link_delete(index=index) for index in unplanned)
        fixed += [f"link {links[index].name}" for index in unplanned]
        self._vxlan.read()
        self._vxlan.accept_from(wanted.data_path.senders)
        created, failed = self._connect(wanted)
        fixed += ["tunnel to other nodes"] if created else []
        actual = read_actual(route)
        for network_id, plan in sorted(wanted.networks.items()):
            try:
                fixed += self._reconcile_network(plan, wanted.data_path, links.get(plan.index), actual)
            except PyswarmError as exc:
                failed[network_id] = str(exc)
        if not _needs_tunnel(wanted):
            self.tunnel.remove()
        fixed += self.tasks.reattach(veths)
        route.run(add_aliases(self._host.transit_index, wanted.ports.aliases))
        return fixed, failed

    def _reconcile_network(
        self, plan: NetworkPlan, data_path: DataPath, bridge: netlink.Link | None, actual: Actual
    ) -> Sequence[str]:
        """Make one network's kernel state match its plan."""
        route = self._open_handles.route
        if bridge is None:
            self._make_network(plan, data_path)
            return [f"network {plan.bridge}"]
        fixed: list[str] = []
        found = actual.plan(plan)
        if bridge.mac != plan.mac or not bridge.up:
            # The kernel flushes a link's neighbours when its MAC changes.
            found = replace(found, neighbours=frozenset(), peers=frozenset())
            route.run([link_messages.link_mac(plan.index, plan.mac)])
            fixed.append(f"link {plan.bridge}")
        fixed += self._apply_devices(plan, data_path)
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


def _needs_tunnel(plans: Plans) -> bool:
    return bool(plans.data_path.tunnel_peers or tunnel_ends(plans))


def _opened[T](part: T | None) -> T:
    if part is None:
        raise Fatal("the node's network was used before it was started, or after it was stopped")
    return part


def _create_handles() -> _NamespaceHandles:
    namespaces.write_sysctls(_FABRIC_SYSCTLS | NO_IPV6)
    liberal = Path("/proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal")
    if liberal.exists():
        liberal.write_text("1")
    return _NamespaceHandles()
