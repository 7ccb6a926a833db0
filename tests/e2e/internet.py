"""Connects a lab's machines through routers of their own, which have no route out.

Each router is a network namespace in the lab's directory, so `lab down` removes it. From a shell, after
`pyswarm lab up --no-join`, name one uplink for each machine:

    python -m tests.e2e.internet LAB public cloud home home
"""

import argparse
import contextlib
import enum
import socket
import struct
import subprocess
import threading
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from cli.machine.lab import Lab, Machine
from node_agent.network import namespaces

GATEWAY, GATEWAY_IPV6 = "192.0.2.1", "2001:db8::1"
"""The central router's addresses, from which visitors come too."""
_ETH_P_ALL, _SO_RCVBUFFORCE, _SOL_PACKET, _PACKET_STATISTICS = 3, 33, 263, 6
_NETLINK_NETFILTER, _CONNTRACK_DELETE, _NLM_F_REQUEST = 12, 0x102, 1


class Uplink(enum.StrEnum):
    PUBLIC = "public"
    """The machine's interface has a public IPv4 address."""
    CLOUD = "cloud"
    """A router maps a public address to the machine's private one (1:1 NAT)."""
    HOME = "home"
    """A router gives each outgoing flow a random port, and lets only replies in. All homes use the same addresses."""
    IPV6 = "ipv6"
    """The machine has only a public IPv6 address."""
    DUAL_STACK = "dual-stack"
    """Like PUBLIC, with a public IPv6 address as well."""


@dataclass(frozen=True)
class Namespace:
    path: Path

    @classmethod
    def of(cls, machine: Machine) -> Namespace:
        return cls(machine.directory / "net")

    def argv(self, *command: str) -> list[str]:
        return ["nsenter", f"--net={self.path}", *command]

    def ip(self, *commands: str) -> None:
        subprocess.run(self.argv("ip", "-batch", "-"), input="\n".join(commands), text=True, check=True)

    def nft(self, script: str) -> None:
        subprocess.run(self.argv("nft", "-f", "-"), input=script, text=True, check=True)

    def request(self, address: str, url: str, body: str = "", seconds: float = 30) -> str:
        """Request a URL from the server at `address`, by POST if there is a body. Returns "" on any failure."""
        curl = ("curl", "-sfk", "--noproxy", "*", "--max-time", str(seconds))
        post = ("--data-binary", "@-") if body else ()
        command = self.argv(*curl, *post, "--connect-to", f"::{url_host(address)}:", url)
        result = subprocess.run(command, input=body, capture_output=True, text=True, check=False)
        return "" if result.returncode else result.stdout


@dataclass
class Site:
    """A machine's place on the internet."""

    machine: Machine
    router: Namespace
    """The router at the other end of the machine's cable."""
    local_address: str
    public_address: str
    ipv6_address: str = ""
    """The second public address of a dual-stack machine."""


class Internet:
    """The central router. All traffic between sites passes through it."""

    def __init__(self, lab: Lab, uplinks: Sequence[Uplink]) -> None:
        """Take the lab's machines off their bridge, and connect each through its uplink."""
        self.router = _create_router(lab.directory / "internet")
        self.router.ip(f"address add {GATEWAY} dev lo", f"address add {GATEWAY_IPV6} dev lo")
        self.sites = {
            machine.name: self._connect(machine, uplink, number)
            for number, (machine, uplink) in enumerate(zip(lab.machines, uplinks, strict=True), 1)
        }

    def _connect(self, machine: Machine, uplink: Uplink, number: int) -> Site:
        ipv6 = f"2001:db8:{number}::10"
        public = ipv6 if uplink == Uplink.IPV6 else f"203.0.113.{number}"
        translated = uplink in (Uplink.CLOUD, Uplink.HOME)
        router = _create_router(machine.directory / "router") if translated else self.router
        subprocess.run(["ip", "link", "set", machine.link, "netns", router.path], check=True)
        host = Namespace.of(machine)
        host.ip("address flush dev eth0 scope global")
        if not translated:
            self._assign(host, "eth0", machine.link, public)
            if uplink != Uplink.DUAL_STACK:
                return Site(machine, router, public, public)
            self._assign(host, "eth0", machine.link, ipv6)
            return Site(machine, router, public, public, ipv6)
        subnet = "192.168.1" if uplink == Uplink.HOME else f"172.31.{number}"
        local, gateway = f"{subnet}.10", f"{subnet}.1"
        router.ip(
            f"link set {machine.link} name lan up",
            f"address add {gateway}/24 dev lan",
            f"link add wan up type veth peer name {machine.link} netns {self.router.path}",
        )
        host.ip(f"address add {local}/24 dev eth0", f"route add default via {gateway}")
        self._assign(router, "wan", machine.link, public)
        router.nft(_HOME_RULES if uplink == Uplink.HOME else _CLOUD_RULES.format(local=local))
        return Site(machine, router, local, public)

    def _assign(self, customer: Namespace, interface: str, link: str, address: str) -> None:
        """Give a public address to the customer's `interface`, whose other end is the central router's `link`."""
        gateway, options = (GATEWAY_IPV6, "nodad") if ":" in address else (GATEWAY, "")
        self.router.ip(
            f"link set {link} up",
            f"address replace {gateway} dev {link} {options}",
            f"route add {address} dev {link}",
        )
        customer.ip(
            f"address add {address} dev {interface} {options}",
            f"route replace default via {gateway} dev {interface} onlink",
        )

    def change_address(self, name: str, address: str) -> None:
        """Give a site another public address. Its router forgets all flows, and nobody reports the old ones as dead."""
        site = self.sites[name]
        translated = site.router != self.router
        customer, interface = (site.router, "wan") if translated else (Namespace.of(site.machine), "eth0")
        self.router.ip(f"route replace blackhole {site.public_address}")
        customer.ip(f"address flush dev {interface} scope global")
        self._assign(customer, interface, site.machine.link, address)
        site.public_address = address
        if translated:
            namespaces.run_in(site.router.path, _forget_flows)
        else:
            site.local_address = address

    @contextlib.contextmanager
    def blocking(self, match: str) -> Iterator[None]:
        """Drop the packets between sites that match an nftables expression. A capture still sees them."""
        chain = f"chain transit {{ type filter hook forward priority 0; {match} drop; }}"
        self.router.nft(f"table inet blocked {{ {chain}; }}")
        try:
            yield
        finally:
            self.router.nft("delete table inet blocked")

    def capture(self) -> contextlib.AbstractContextManager[bytearray]:
        return capture(self.router)


@contextlib.contextmanager
def capture(namespace: Namespace, link: str = "") -> Iterator[bytearray]:
    """Record the packets on one link, or on all. The result is complete once the block has ended."""
    packets, stopping = bytearray(), threading.Event()
    with namespaces.run_in(namespace.path, lambda: _packet_socket(link)) as tap:
        reader = threading.Thread(target=_read_packets, args=(tap, packets, stopping))
        reader.start()
        try:
            yield packets
        finally:
            stopping.set()
            reader.join()
        _, dropped = struct.unpack("II", tap.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8))
    assert not dropped, f"the capture missed {dropped} packets"


_HOME_RULES = """table ip home {
    chain outbound { type nat hook postrouting priority 100; oifname wan masquerade fully-random; }
    chain inbound { type filter hook prerouting priority 0; iifname wan ct state != { established, related } drop; }
}"""
_CLOUD_RULES = """table ip cloud {{
    chain outbound {{ type nat hook postrouting priority 100; oifname wan masquerade; }}
    chain inbound {{ type nat hook prerouting priority -100; iifname wan dnat to {local}; }}
}}"""


def url_host(address: str) -> str:
    return f"[{address}]" if ":" in address else address


def _create_router(path: Path) -> Namespace:
    sysctls = {
        "net/ipv4/ip_forward": "1",
        "net/ipv6/conf/all/forwarding": "1",
        "net/ipv6/conf/default/accept_dad": "0",
    }
    namespaces.create(path, lambda: namespaces.write_sysctls(sysctls))
    router = Namespace(path)
    router.ip("link set lo up")
    return router


def _forget_flows() -> None:
    """Flush this namespace's connection tracking, as `conntrack -F` does. Inbound flows would keep the old address."""
    request = struct.Struct("IHH12x")
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as netfilter:
        netfilter.send(request.pack(request.size, _CONNTRACK_DELETE, _NLM_F_REQUEST))


def _packet_socket(link: str) -> socket.socket:
    tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETH_P_ALL))
    tap.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 256 << 20)
    if link:
        tap.bind((link, _ETH_P_ALL))
    tap.settimeout(0.005)
    return tap


def _read_packets(tap: socket.socket, packets: bytearray, stopping: threading.Event) -> None:
    """Read until the queue is empty after `stopping` was set."""
    while True:
        stopped = stopping.is_set()
        try:
            packets += tap.recv(1 << 17)
        except TimeoutError:
            if stopped:
                return


def main() -> None:
    parser = argparse.ArgumentParser(description="Connect a lab's machines through routers of their own.")
    parser.add_argument("lab")
    parser.add_argument("uplinks", nargs="+", type=Uplink, choices=list(Uplink))
    parser.add_argument("--lab-dir", type=Path)
    args = parser.parse_args()
    for name, site in Internet(Lab.load(args.lab, args.lab_dir), args.uplinks).sites.items():
        print(name, site.local_address, site.public_address, site.router.path)


if __name__ == "__main__":
    main()
