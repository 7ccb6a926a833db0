"""Sends probes as ICMP echo requests, which the peer's kernel answers whether or not its agent runs."""

import contextlib
import os
import socket

from node_agent.network import namespaces

SMALL = 28
"""The size of a probe without payload."""
_IP_HEADER = 20
_ECHO_REQUEST = b"\x08"
_IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE = 10, 3
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 32, 33
_BUFFER = 4 << 20


class EchoSocket:
    """Must be created by a thread in the namespace to probe from. No call blocks."""

    def __init__(self) -> None:
        namespaces.write_sysctls({"net/ipv4/ping_group_range": f"{os.getegid()} {os.getegid()}"})
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP)
        self._socket.setblocking(False)
        # Never fragment, and ignore the route's MTU, so that a path can be found to have grown.
        self._socket.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE)
        for option in (_SO_SNDBUFFORCE, _SO_RCVBUFFORCE):
            with contextlib.suppress(PermissionError):  # in a user namespace
                self._socket.setsockopt(socket.SOL_SOCKET, option, _BUFFER)

    def send(self, address: str, size: int) -> None:
        """Send an IP packet of `size` bytes. A probe that cannot be sent is a lost probe."""
        with contextlib.suppress(OSError):
            self._socket.sendto(_ECHO_REQUEST.ljust(size - _IP_HEADER, b"\0"), (address, 0))

    def replies(self) -> dict[str, set[int]]:
        """Return the sizes of the replies since the last call, by sender."""
        sizes: dict[str, set[int]] = {}
        with contextlib.suppress(BlockingIOError):
            while True:
                reply, (address, _) = self._socket.recvfrom(1 << 16)
                sizes.setdefault(address, set()).add(len(reply) + _IP_HEADER)
        return sizes

    def close(self) -> None:
        self._socket.close()
