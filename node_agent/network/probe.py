"""Tests end to end whether VXLAN packets reach other nodes, with what latency, and up to what size.

All nodes run the probe at the same time, for a given duration. Each creates a VXLAN device with an unused VNI in a
temporary namespace, sends requests to the others through it, and replies to theirs. Everything is removed
afterwards."""

import select
import socket
import struct
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from node_agent.network import link_messages, namespaces, netlink, route_messages

VNI = 0xFFFFFE
OVERHEAD = 50
"""Bytes that VXLAN adds to a packet."""
_HEADERS = 28
"""The size of the IPv4 and UDP headers in bytes."""
_PORT = 4789
_REQUEST, _REPLY = 0, 1
_HEAD = struct.Struct("!BBHd")
"""The header of a probe packet: request or reply, whether the packet is large, the sender's number, and the
time of the request on the requester's clock.
"""
_INTERVAL = 0.2
"""Seconds between requests."""
_IP_MTU_DISCOVER, _IP_PMTUDISC_DO = 10, 2
_COMMON_MTUS = (9000, 1500, 1492, 1480, 1460, 1450, 1420, 1400, 1380, 1350, 1300, 1280, 1200, 1000)
"""The MTUs that are tried on a path that loses large packets."""


@dataclass(frozen=True, slots=True)
class Peer:
    number: int
    """The node's number among the participants, starting at 1."""
    address: str
    """The node's IP address for VXLAN traffic."""


@dataclass(frozen=True, slots=True)
class LocalEndpoint:
    """This node's VXLAN endpoint in a connectivity test."""

    number: int
    address: str
    port: int
    mtu: int
    """The MTU of the link that carries the packets."""


@dataclass(slots=True)
class ProbeResult:
    """The probe result for one node."""

    delay: float = -1.0
    """The shortest round-trip time in seconds, or negative if there was no reply."""
    large: bool = field(default=False)
    """Whether packets of the full MTU got replies too."""
    mtu: int = 0
    """The largest MTU that was tried and worked on the path; 0 if none did."""


def probe(
    path: Path, local: LocalEndpoint, peers: Sequence[Peer], seconds: float
) -> Mapping[int, ProbeResult]:
    """Test VXLAN connectivity to `peers`, blocking for `seconds`, and return the results by peer number.

    The test runs in a temporary network namespace, which is created at `path`."""

    def opened() -> tuple[netlink.Socket, socket.socket]:
        route = netlink.Socket()
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DO)
        return route, sock

    route, sock = namespaces.create(path, opened)
    host = netlink.Socket()
    try:
        with sock:
            _connect(host, route, path, local, peers)
            sock.bind((_inner_address(local.number), _PORT))
            return _exchange_packets(sock, local, peers, seconds)
    finally:
        route.run([link_messages.link_delete(name="vxprobe")])
        route.close()
        host.close()
        namespaces.drop(path)


def _connect(
    host: netlink.Socket, route: netlink.Socket, path: Path, local: LocalEndpoint, peers: Sequence[Peer]
) -> None:
    bridge, vxlan, mtu = 1 << 20, (1 << 20) + 1, local.mtu - OVERHEAD
    with namespaces.opened(path) as descriptor:
        device = link_messages.vxlan(
            "vxprobe",
            index=vxlan,
            vni=VNI,
            port=local.port,
            local=local.address,
            mtu=mtu,
            netns=descriptor,
            mac=_mac(local.number, 1),
        )
        host.run([device])
    route.run(
        [
            link_messages.bridge("brprobe", index=bridge, mac=_mac(local.number), mtu=mtu),
            *link_messages.enslave(vxlan, bridge, suppress=True),
            route_messages.address(bridge, f"{_inner_address(local.number)}/16"),
        ]
    )
    for peer in peers:
        mac = _mac(peer.number)
        route.run(
            [
                route_messages.neighbour(bridge, _inner_address(peer.number), mac),
                route_messages.forward(vxlan, mac, peer.address),
            ]
        )


def _inner_address(number: int) -> str:
    return f"10.0.{number >> 8}.{number & 255}"


def _mac(number: int, kind: int = 0) -> str:
    return f"02:50:53:{kind:02x}:{number >> 8:02x}:{number & 255:02x}"


def _exchange_packets(
    sock: socket.socket, local: LocalEndpoint, peers: Sequence[Peer], seconds: float
) -> Mapping[int, ProbeResult]:
    """Send requests and replies until the time is up."""
    found = {peer.number: ProbeResult() for peer in peers}
    end, next_send = time.monotonic() + seconds, 0.0
    poller = select.poll()  # select() cannot take the high descriptors of an agent with many ports
    poller.register(sock, select.POLLIN)
    while (now := time.monotonic()) < end:
        if now >= next_send:
            next_send = now + _INTERVAL
            for peer in peers:
                for mtu in _sizes_to_try(local.mtu, found[peer.number]):
                    head = _HEAD.pack(_REQUEST, mtu == local.mtu, local.number, now)
                    _send(sock, head.ljust(mtu - OVERHEAD - _HEADERS, b"\0"), peer.number)
        if not poller.poll(1000 * max(min(next_send, end) - now, 0)):
            continue
        data = sock.recv(65536)
        kind, large, number, sent_at = _HEAD.unpack_from(data)
        if kind == _REQUEST:
            _send(sock, _HEAD.pack(_REPLY, large, local.number, sent_at) + data[_HEAD.size :], number)
        elif number in found:
            result = found[number]
            delay = time.monotonic() - sent_at
            result.delay = delay if result.delay < 0 else min(delay, result.delay)
            result.large = result.large or bool(large)
            if len(data) > _HEAD.size:
                result.mtu = max(result.mtu, len(data) + OVERHEAD + _HEADERS)
    return found


def _sizes_to_try(link_mtu: int, result: ProbeResult) -> Sequence[int]:
    """Return the outer packet sizes to try in the next round of the test; 0 stands for the smallest packet."""
    narrow = result.delay >= 0 and not result.large
    return (0, link_mtu, *(mtu for mtu in _COMMON_MTUS if narrow and result.mtu < mtu < link_mtu))


def _send(sock: socket.socket, data: bytes, number: int) -> None:
    """Send a packet. A send error counts as packet loss."""
    try:
        sock.sendto(data, (_inner_address(number), _PORT))
    except OSError:
        return
