"""Creates the network namespaces of tasks, and connects them to the fabric's bridges. All calls block."""

import contextlib
import errno
import socket
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from node_agent.network import dns, link_messages, namespaces, netlink, nft, resolver_rules, route_messages
from node_agent.network.fabric_changes import (
    task_messages,
    task_veth,
)
from node_agent.network.host_side import HostSide
from node_agent.network.plan.addresses import veth_name
from node_agent.network.plan.closed import CLOSED_TABLE
from node_agent.network.plan.cloud_metadata import LAN_TABLE, lan_table
from node_agent.network.plan.interfaces import Interface, TaskPlan
from node_agent.network.plan.resolv_conf import RESOLVER
from pyswarm.errors import PyswarmError
from pyswarm.rules.networks.lan_networks import MODES

_TASK_SYSCTLS = {
    "net/ipv4/ip_unprivileged_port_start": "0",
    "net/ipv4/ping_group_range": "0 2147483647",
    "net/ipv4/conf/all/rp_filter": "0",
    "net/ipv4/conf/default/rp_filter": "2",
}
_RESOLVER_RULES = resolver_rules.resolver_rules(RESOLVER, dns.RESOLVER_PORT)
NO_IPV6 = {"net/ipv6/conf/default/disable_ipv6": "1"}
"""The sysctls that disable IPv6. They apply only to links created later, so the loopback keeps ::1."""


class TaskLinks:
    """The tasks' namespaces and links. `route` is a netlink socket in the fabric."""

    def __init__(self, route: netlink.Socket, host: HostSide) -> None:
        self._route = route
        self._host = host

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
        namespaces.write_sysctls(_TASK_SYSCTLS if plan.ipv6 else _TASK_SYSCTLS | NO_IPV6)
        with contextlib.closing(netlink.Socket(netlink.NETLINK_NETFILTER)) as rules:
            rules.transaction(_RESOLVER_RULES)
        if plan.filters_lan:
            _filter_lan()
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
                self._route.run(pairs)
            except netlink.NetlinkError as exc:
                if exc.code != errno.EEXIST:
                    raise
                names = [veth_name(task_id, position) for position in range(len(plan.interfaces))]
                self._route.run(link_messages.link_delete(name=name) for name in names)
                self._route.run(pairs)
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
        self._route.run([link_messages.link_delete(name=name) for name in old])

        def connect() -> None:
            if any(
                ":" in cidr for link in new.values() for cidr in (*link.addresses, *link.outbound_addresses)
            ):
                namespaces.write_sysctls(dict.fromkeys(NO_IPV6, "0"))
            kept = {link.name for link in links} - {link.name for link in new.values()}
            with contextlib.closing(netlink.Socket()) as inner:
                stray = [link for link in inner.links() if link.kind in MODES and link.name not in kept]
                inner.run(link_messages.link_delete(index=link.index) for link in stray)
            with namespaces.opened(namespaces.CURRENT) as descriptor:
                for position, link in sorted(new.items()):
                    if link.lan is None:
                        self._route.run(task_veth(task_id, position, link, descriptor))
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

    def filter_lan(self, path: Path) -> None:
        """Close a cloud's metadata service to a running task's macvlan and ipvlan links, including later ones."""
        namespaces.run_in(path, _filter_lan)

    def write_closed_table(self, path: Path, table: str) -> None:
        """Replace a task's `closed_table` in one transaction; "" opens the task."""

        def write() -> None:
            with contextlib.closing(nft.Nft()) as rules:
                rules.run(nft.replace(CLOSED_TABLE, table))

        namespaces.run_in(path, write)

    def set_mtus(self, mtus: Mapping[str, int], tasks: Iterable[Path]) -> Sequence[str]:
        """Set the MTU on both ends of each veth pair that connects a running task to the overlay namespace.

        `mtus` maps the name of a pair's end in the overlay namespace to the new MTU. `tasks` are the paths of the
        tasks' network namespaces, which hold the other ends. Returns a description of each change.
        """
        route = self._route
        outdated = [link for link in route.links() if mtus.get(link.name, link.mtu) != link.mtu]
        wanted = {link.index: mtus[link.name] for link in outdated}
        if not wanted:
            return ()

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
        return [f"MTU of link {link.name}" for link in outdated]

    def reattach(self, veths: Mapping[str, int]) -> Sequence[str]:
        """Reattach tasks' veth ends to their bridges, which is needed after a bridge was recreated."""
        links = self._route.links()
        bridges = {link.index for link in links if link.kind == "bridge"}
        fixed: list[str] = []
        for link in links:
            bridge = veths.get(link.name, 0)
            if bridge in bridges and link.master != bridge:
                self._route.run(
                    [*link_messages.enslave(link.index, bridge), link_messages.hairpin(link.name)]
                )
                fixed.append(f"link {link.name}")
        return fixed


def _filter_lan() -> None:
    with contextlib.closing(nft.Nft()) as rules:
        rules.run(nft.replace(LAN_TABLE, lan_table()))


def _by_index(interfaces: Iterable[Interface]) -> dict[int, Interface]:
    """Return the interfaces keyed by the indexes that the kernel gave them in the calling thread's namespace."""
    return {socket.if_nametoindex(interface.name): interface for interface in interfaces}
