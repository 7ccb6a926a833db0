"""Changes the host's kernel settings for container networking: IP forwarding, bridge filtering and neighbour table
limits.

The previous forwarding settings are saved, so that they can be restored.
"""

import contextlib
import errno
import itertools
import socket
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from node_agent.network import netlink
from node_agent.network.link_messages import lan_link
from node_agent.network.netlink import Link
from pyswarm.host.limits import raise_sysctl
from pyswarm.rules.networks.lan_networks import MODES

SYSCTLS = Path("/proc/sys/net")
_ROUTED_KINDS = ("bridge", "tun", "wireguard")
_NEIGHBOURS = {"gc_thresh1": 8192, "gc_thresh2": 49152, "gc_thresh3": 65536}
"""The size of the neighbour table, which all namespaces share. The default of about 1,000 is filled by some thirty
tasks that all talk to each other. These values are Docker Swarm's."""


def load_bridge_filter(bridge: Path = SYSCTLS / "bridge") -> None:
    """Load the kernel module br_netfilter, the only needed module that is not loaded automatically.

    A failure is not raised here; the next sysctl write in the overlay namespace reports it. Loading the module also
    subjects the host's own bridges to the host's firewall, which could cut off virtual machines. This function
    turns that side effect off again.
    """
    if bridge.exists():
        return
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        subprocess.run(["modprobe", "br_netfilter"], capture_output=True, timeout=20, check=False)
    for name in ("iptables", "ip6tables", "arptables"):
        with contextlib.suppress(OSError):
            _write(bridge / f"bridge-nf-call-{name}", "0")


def raise_neighbour_limits(sysctls: Path = SYSCTLS) -> None:
    """Raise the neighbour table limits, never lowering one. They apply to the whole machine, not per namespace."""
    for family, (name, minimum) in itertools.product(("ipv4", "ipv6"), reversed(_NEIGHBOURS.items())):
        raise_sysctl(sysctls / family / "neigh" / "default" / name, minimum)


def _write(path: Path, text: str) -> None:
    """Write to an existing file."""
    with path.open("r+") as file:
        file.write(text)


def lan_kinds() -> Sequence[str]:
    """Return which of macvlan and ipvlan the kernel supports. Each is tested by creating a link without a parent, which
    fails with ENODEV only if the kind is supported."""
    found: list[str] = []
    with contextlib.closing(netlink.Socket()) as route, Path("/proc/self/ns/net").open() as own_namespace:
        for kind, modes in MODES.items():
            mode = next(iter(modes.values()))
            try:
                route.run([lan_link(kind=kind, mode=mode, parent=0, netns=own_namespace.fileno())])
            except netlink.NetlinkError as exc:
                if exc.code == errno.ENODEV:
                    found.append(kind)
    return found


def is_ipv6_only(route: netlink.Socket) -> bool:
    """Return whether the host reaches the outside over IPv6, but not over IPv4."""
    return route.default_families() == {socket.AF_INET6}


def lacks_ipv6_forwarding() -> bool:
    """Return whether containers need IPv6 forwarding to call out, and it is off."""
    with contextlib.suppress(OSError), contextlib.closing(netlink.Socket()) as route:
        return is_ipv6_only(route) and (SYSCTLS / "ipv6/conf/all/forwarding").read_text().strip() == "0"
    return False


class Forwarding:
    """Enables the host's IP forwarding for IPv4 or IPv6, which published ports and outbound connections need.

    If forwarding was off before, this class also records the pairs of host interfaces between which it must stay
    blocked, so that the host does not become a router between its own networks.
    """

    def __init__(self, directory: Path, *, v6: bool = False) -> None:
        """Set up the control of IPv4 forwarding, or of IPv6 forwarding with `v6`. The host's original settings are
        saved in `directory`."""
        self._v6 = v6
        self._before = directory / ("ip6_forward" if v6 else "ip_forward")
        self._closed = directory / ("not_forwarded6" if v6 else "not_forwarded")
        self._accept_ra_file = directory / "heeding_routers"
        self._conf = SYSCTLS / "ipv6" / "conf"
        self._switch = self._conf / "all" / "forwarding" if v6 else SYSCTLS / "ipv4" / "ip_forward"

    @property
    def on(self) -> bool:
        """Whether `turn_on` has been applied and not yet undone, even if the host already had IP forwarding enabled."""
        return self._before.exists()

    def turn_on(self, links: Iterable[Link]) -> bool:
        """Enable IP forwarding, and return whether it was off. `links` are the host's interfaces, without pyswarm's."""
        if self._v6 and not self._conf.exists():  # IPv6 is disabled on this machine
            return False
        before = self._switch.read_text()
        was_off = before.strip() == "0"
        if was_off and not (self.on and self._closed.exists()):
            # If it was turned off under a running node, other programs' bridges and VPNs need it as before.
            closed = (link for link in links if not self.on or link.kind not in _ROUTED_KINDS)
            self._closed.write_text("\n".join(_pairs(closed)))
            if self._v6:
                self._keep_accepting_advertisements()
        if was_off or not self.on:
            self._before.write_text(before)
        if was_off:
            self._switch.write_text("1")
        return was_off

    def _keep_accepting_advertisements(self) -> None:
        """Set accept_ra to 2 where it was 1. Otherwise enabling IPv6 forwarding would make the host ignore router
        advertisements and lose its default route."""
        accepting = [
            path for path in sorted(self._conf.glob("*/accept_ra")) if path.read_text().strip() == "1"
        ]
        self._accept_ra_file.write_text("\n".join(path.parent.name for path in accepting))
        for path in accepting:
            _write(path, "2")

    @property
    def blocked_pairs(self) -> Sequence[str]:
        """The pairs of host interfaces, in nftables syntax, between which forwarding stays blocked although pyswarm
        has enabled IP forwarding.

        The pairs cover the interfaces that existed when pyswarm enabled it. Interfaces added later (by other
        container engines, virtual machines or VPNs) need forwarding, so they are not blocked.
        """
        with contextlib.suppress(FileNotFoundError):
            return self._closed.read_text().splitlines()
        return ()

    def needed_by_new_interface(self, links: Iterable[Link]) -> bool:
        """Return whether a bridge or VPN interface was added to the machine after pyswarm enabled IP forwarding.

        The program that added the interface, such as Docker, found forwarding already enabled and now relies on it.
        """
        earlier = {name for pair in self.blocked_pairs for name in pair.split('"')[1::2]}
        return bool(earlier) and any(
            link.kind in _ROUTED_KINDS and link.name not in earlier for link in links
        )

    def restore(self, *, others: bool) -> None:
        """Restore the IP forwarding setting that the host had before this agent enabled forwarding.

        If `others` is true, other agents on this machine still need forwarding, so the setting is left as it is.
        """
        with contextlib.suppress(FileNotFoundError):
            before = self._before.read_text()
            if not others:
                self._switch.write_text(before)
                if self._v6:
                    self._restore_accept_ra()
            self._before.unlink()
            self._closed.unlink(missing_ok=True)

    def _restore_accept_ra(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            names = self._accept_ra_file.read_text().splitlines()
            self._accept_ra_file.unlink()
            for name in names:
                with contextlib.suppress(OSError):  # the link is gone
                    _write(self._conf / name / "accept_ra", "1")


def _pairs(links: Iterable[Link]) -> list[str]:
    """Return the pairs of host interfaces between which forwarding is to be blocked, in nftables syntax.

    These are all pairs except a bridge with itself: with br_netfilter, traffic within a bridge is treated as
    forwarded, and must not be blocked.
    """
    found = sorted((link for link in links if link.name != "lo"), key=lambda link: link.name)
    return [
        f'"{one.name}" . "{other.name}"'
        for one, other in itertools.product(found, repeat=2)
        if one is not other or one.kind != "bridge"
    ]
