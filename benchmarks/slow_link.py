"""Run a command beside a slow link to the local host: `python benchmarks/slow_link.py COMMAND...`, as root.

Packets to ADDRESS come back after a delay, with source and destination swapped. So a connection to ADDRESS reaches the
host's own port, over real TCP with a long round trip. Unlike netem, this needs only the kernel's TUN driver.
"""

import asyncio
import fcntl
import os
import struct
import subprocess
import sys
from collections.abc import Sequence

ADDRESS = "192.0.2.2"
ROUND_TRIP = 0.08
_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def _create_link() -> int:
    """Return the descriptor of a new link, which lasts until this process exits."""
    link = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(link, _TUNSETIFF, struct.pack("16sH22x", b"slow", _IFF_TUN | _IFF_NO_PI))
    subprocess.run(["ip", "address", "add", "192.0.2.1", "peer", ADDRESS, "dev", "slow"], check=True)
    subprocess.run(["ip", "link", "set", "slow", "up", "txqueuelen", "10000"], check=True)
    return link


def _reflect(link: int) -> None:
    packet = os.read(link, 1 << 16)
    if packet[0] >> 4 == 4:  # swapping IPv4 addresses changes no checksum
        swapped = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]
        asyncio.get_running_loop().call_later(ROUND_TRIP / 2, os.write, link, swapped)


async def _run(link: int, command: Sequence[str]) -> int:
    asyncio.get_running_loop().add_reader(link, _reflect, link)
    return await (await asyncio.create_subprocess_exec(*command)).wait()


if __name__ == "__main__":
    sys.exit(asyncio.run(_run(_create_link(), sys.argv[1:])))
