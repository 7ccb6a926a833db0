"""Real WireGuard tunnels on machines behind routers, which are network namespaces without a route out.

The test runs the rounds of probes itself, faster than an agent does."""

import contextlib
import subprocess
import time
from collections.abc import Callable, Generator
from dataclasses import replace
from functools import partial
from pathlib import Path

from node_agent.network import namespaces, netlink
from node_agent.network.tunnel import Tunnel
from node_agent.network.tunnel.plan import TunnelNode, TunnelPlan
from pyswarm.objects import PeerPath
from pyswarm.rules.networks.data_path import tunnel_address
from tests.e2e.internet import GATEWAY, GATEWAY_IPV6, Namespace
from tests.integration.network_lab import Echo
from tests.unit.timing import DEADLINE

PORT = 4790
ROUND = 0.08
HOME_ADDRESS = "192.168.1.10"
_NAT = """table ip home {
    chain outbound { type nat hook postrouting priority 100; oifname wan masquerade fully-random; }
    chain inbound { type filter hook input priority 0; iifname wan drop; }
}"""


class Site:
    """A machine with one container, which is bridged to a VXLAN device in the tunnel."""

    def __init__(self, lab: TunnelLab, name: str, host: Namespace, node: TunnelNode) -> None:
        self.name, self.host, self.directory = name, host, lab.directory / name
        self.directory.mkdir()
        self.tunnel = Tunnel(self.directory, port=PORT)
        self.node = replace(node, key=self.tunnel.offered_key())
        self.inside = Namespace(self.directory / "tunnel")
        self.fabric, self.container = lab.namespace(f"{name}.fabric"), lab.namespace(f"{name}.container")
        self.address, self.mac = f"10.0.0.{node.number}", f"02:00:00:00:00:{node.number:02x}"

    def create_overlay(self, others: list[Site]) -> None:
        self.inside.ip(
            f"link add vx mtu 1370 netns {self.fabric.path} type vxlan id 1 dstport 4789 nolearning"
        )
        self.fabric.ip(
            "link add br0 up type bridge",
            "link set vx master br0 up",
            f"link add task mtu 1370 master br0 up type veth peer name eth0 netns {self.container.path}",
        )
        self.container.ip(
            f"link set eth0 address {self.mac} mtu 1370 up",
            f"address add {self.address}/24 dev eth0",
            *(f"neighbour add {other.address} lladdr {other.mac} dev eth0" for other in others),
        )

    def path(self, other: Site) -> PeerPath:
        return next(path for path in self.tunnel.paths if path.peer_id == other.name)

    def endpoints(self) -> dict[str, str]:
        """Return WireGuard's endpoint for each public key."""
        shown = subprocess.check_output(self.inside.argv("wg", "show", self.device, "endpoints"), text=True)
        return dict(line.split()[-2:] for line in shown.splitlines())

    @property
    def device(self) -> str:
        return next(link.name for link in self.tunnel.route.links() if link.name.startswith("wg-"))


class TunnelLab:
    def __init__(self, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.directory, self._cleanup = directory, cleanup
        self.internet = self.namespace("internet")
        self.sites: list[Site] = []
        self.routers: dict[str, Namespace] = {}

    def namespace(self, name: str) -> Namespace:
        sysctls = {
            "net/ipv4/ip_forward": "1",
            "net/ipv6/conf/all/forwarding": "1",
            "net/ipv6/conf/default/accept_dad": "0",
        }
        path = self.directory / f"{name}.net"
        namespaces.create(path, lambda: namespaces.write_sysctls(sysctls))
        self._cleanup.callback(namespaces.drop, path)
        return Namespace(path)

    def add(self, name: str, *addresses: str, relays: bool = False, home: bool = False) -> Site:
        """Add a machine with public addresses. At `home`, they belong to a router that gives flows random ports."""
        host = self.routers[name] = self.namespace(name)
        self.internet.ip(f"link add {name} up type veth peer name wan netns {host.path}")
        self.assign(name, *addresses)
        if home:
            router, host = host, self.namespace(f"{name}.host")
            router.ip(
                f"link add lan up type veth peer name eth0 netns {host.path}",
                "address add 192.168.1.1/24 dev lan",
            )
            router.nft(_NAT)
            host.ip(
                "link set eth0 up",
                f"address add {HOME_ADDRESS}/24 dev eth0",
                "route add default via 192.168.1.1",
            )
        number = len(self.sites) + 1
        node = TunnelNode(
            id=name,
            addr=addresses[0] if relays else tunnel_address(number),
            key="",
            number=number,
            candidates=(*addresses, HOME_ADDRESS) if home else addresses,
            relays=relays,
            translated=home,
        )
        self.sites.append(site := Site(self, name, host, node))
        self._cleanup.callback(lambda: site.tunnel.remove())
        self._cleanup.enter_context(namespaces.run_in(site.container.path, lambda: Echo(name)))
        return site

    def assign(self, name: str, *addresses: str) -> None:
        """Replace a site's public addresses."""
        self.routers[name].ip("link set wan up", "address flush dev wan scope global")
        for address in addresses:
            gateway = GATEWAY_IPV6 if ":" in address else GATEWAY
            self.internet.ip(f"address replace {gateway} dev {name}", f"route replace {address} dev {name}")
            self.routers[name].ip(
                f"address add {address} dev wan", f"route replace default via {gateway} dev wan onlink"
            )

    def others(self, site: Site) -> list[Site]:
        return [other for other in self.sites if other is not site]

    def connect(self, *sites: Site) -> None:
        for site in sites:
            plan = TunnelPlan(own=site.node, peers=tuple(other.node for other in self.others(site)), mtu=1420)
            is_new = not site.inside.path.exists()
            with contextlib.closing(namespaces.run_in(site.host.path, netlink.Socket)) as host:
                namespaces.run_in(site.host.path, partial(site.tunnel.connect, host, plan))
            if is_new:
                site.create_overlay(self.others(site))
            self._forward(site)

    def _forward(self, site: Site) -> None:
        entries = [
            f"fdb replace {other.mac} dev vx dst {site.tunnel.destinations[other.node.addr]}"
            for other in self.others(site)
        ]
        subprocess.run(
            site.fabric.argv("bridge", "-batch", "-"), input="\n".join(entries), text=True, check=True
        )

    def run_until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + DEADLINE
        while not condition():
            assert time.monotonic() < deadline, [(site.name, site.tunnel.paths) for site in self.sites]
            for site in self.sites:
                if namespaces.run_in(site.host.path, site.tunnel.check):
                    self._forward(site)
            time.sleep(ROUND)

    @contextlib.contextmanager
    def dropping(self, match: str) -> Generator[None]:
        """Silently drop the packets between sites that match an nftables expression."""
        chain = f"chain transit {{ type filter hook forward priority 0; {match} drop; }}"
        self.internet.nft(f"table inet lossy {{ {chain}; }}")
        try:
            yield
        finally:
            self.internet.nft("delete table inet lossy")
