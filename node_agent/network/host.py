"""What the agent changes of the machine around it, and how that was before: forwarding, bridges, limits."""

from __future__ import annotations

import contextlib
import errno
import itertools
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from node_agent.network import netlink
from node_agent.network.link_messages import lan_link
from node_agent.network.netlink import Link
from pyswarm.validation.lan_networks import MODES

SYSCTLS = Path("/proc/sys/net")
_NEIGHBOURS = {"gc_thresh1": 8192, "gc_thresh2": 49152, "gc_thresh3": 65536}
"""Neighbours that the kernel keeps, for all namespaces together: a thousand by default, which is one network of some
thirty tasks that all talk to each other. As in Docker Swarm."""


def load_bridge_filter(bridge: Path = SYSCTLS / "bridge") -> None:
    """Load the one kernel module that nothing else would load on its own; if it cannot be, the sysctl that the fabric
    writes next says so. It begins with filtering what the machine's own bridges carry, where a firewall for the
    machine would cut off virtual machines: not for our sake."""
    if bridge.exists():
        return
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        subprocess.run(["modprobe", "br_netfilter"], capture_output=True, timeout=20, check=False)
    for name in ("iptables", "ip6tables", "arptables"):
        with contextlib.suppress(OSError):
            _write(bridge / f"bridge-nf-call-{name}", "0")


def raise_neighbour_limits(sysctls: Path = SYSCTLS) -> None:
    """Never lowers one. They are the machine's: a namespace has none."""
    for family, (name, least) in itertools.product(("ipv4", "ipv6"), reversed(_NEIGHBOURS.items())):
        path = sysctls / family / "neigh" / "default" / name
        with contextlib.suppress(OSError, ValueError):
            if int(path.read_text()) < least:
                _write(path, str(least))


def _write(path: Path, text: str) -> None:
    """Of a file that is there."""
    with path.open("r+") as file:
        file.write(text)


def lan_kinds() -> Sequence[str]:
    """The kinds of link to the machine's own networks that its kernel has: asked for one on no link, it misses that, or
    does not know what is wanted."""
    found: list[str] = []
    with contextlib.closing(netlink.Socket()) as route, Path("/proc/self/ns/net").open() as here:
        for kind, modes in MODES.items():
            mode = next(iter(modes.values()))
            try:
                route.run([lan_link(kind=kind, mode=mode, parent=0, netns=here.fileno())])
            except netlink.NetlinkError as exc:
                if exc.code == errno.ENODEV:
                    found.append(kind)
    return found


class Forwarding:
    """The machine's forwarding of one family: turned on, since published ports and ways out need it, and no more opened
    by that than they."""

    def __init__(self, directory: Path, *, v6: bool = False, sysctls: Path = SYSCTLS) -> None:
        """`directory` is where it is written down how it was."""
        self._v6 = v6
        self._before = directory / ("ip6_forward" if v6 else "ip_forward")
        self._closed = directory / ("not_forwarded6" if v6 else "not_forwarded")
        self._heeding = directory / "heeding_routers"
        self._conf = sysctls / "ipv6" / "conf"
        self._switch = self._conf / "all" / "forwarding" if v6 else sysctls / "ipv4" / "ip_forward"

    @property
    def on(self) -> bool:
        """Whether it was turned on by us, or found on when we needed it."""
        return self._before.exists()

    def turn_on(self, links: Iterable[Link]) -> None:
        """`links` are the machine's, without ours."""
        if self._v6 and not self._conf.exists():  # nor does anybody else here speak it
            return
        if not self._before.exists():
            before = self._switch.read_text()
            if before.strip() == "0":
                self._closed.write_text("\n".join(_pairs(links)))
                if self._v6:
                    self._heed_advertisements()
            self._before.write_text(before)
        if self._switch.read_text().strip() != "1":
            self._switch.write_text("1")

    def _heed_advertisements(self) -> None:
        """A machine that forwards IPv6 ignores what routers advertise, its own way out among it, unless told to heed it
        all the same (accept_ra of 2)."""
        heeding = [path for path in sorted(self._conf.glob("*/accept_ra")) if path.read_text().strip() == "1"]
        self._heeding.write_text("\n".join(path.parent.name for path in heeding))
        for path in heeding:
            _write(path, "2")

    @property
    def closed(self) -> Sequence[str]:
        """Pairs of links, in nftables' words, between which the machine forwarded nothing before: all that there were
        when forwarding was turned on. Who adds links later (other containers, virtual machines, VPNs) wants it on."""
        with contextlib.suppress(FileNotFoundError):
            return self._closed.read_text().splitlines()
        return ()

    def restore(self, *, others: bool) -> None:
        """Bring the former value back, unless `others` of this machine go on."""
        with contextlib.suppress(FileNotFoundError):
            before = self._before.read_text()
            if not others:
                self._switch.write_text(before)
                if self._v6:
                    self._heed_as_before()
            self._before.unlink()
            self._closed.unlink(missing_ok=True)

    def _heed_as_before(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            names = self._heeding.read_text().splitlines()
            self._heeding.unlink()
            for name in names:
                with contextlib.suppress(OSError):  # the link is gone
                    _write(self._conf / name / "accept_ra", "1")


def _pairs(links: Iterable[Link]) -> list[str]:
    """A bridge with itself is left out: what it carries passes for forwarded where br_netfilter is on."""
    found = sorted((link for link in links if link.name != "lo"), key=lambda link: link.name)
    return [
        f'"{one.name}" . "{other.name}"'
        for one, other in itertools.product(found, repeat=2)
        if one is not other or one.kind != "bridge"
    ]
