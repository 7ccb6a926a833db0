"""Gives each test process its own ports, subnets and names (a lane), so that any of them can run side by side.

A process takes the first free lane when it imports this module, and keeps it until it ends.
"""

import contextlib
import itertools
import random
import socket

LANES = 12
_FIRST_CLAIM = 10000 - LANES
"""A lane belongs to the process that has bound its port from here on."""


def _claim(holder: socket.socket) -> int:
    for number in range(LANES):
        with contextlib.suppress(OSError):
            holder.bind(("0.0.0.0", _FIRST_CLAIM + number))
            return number
    raise RuntimeError(f"other test processes have all {LANES} lanes: wait for them, or use fewer workers")


_holder = socket.socket()
LANE = _claim(_holder)
_holder.detach()  # the kernel frees the lane, however the process ends

FIRST_PORT = 21000 + 900 * LANE
"""One-node clusters take ten ports each from here on; the last lane ends below the kernel's ephemeral ports."""
_SERVER_PORTS = range(10000 + 900 * LANE, 10900 + 900 * LANE)
_ports = itertools.cycle(random.sample(_SERVER_PORTS, len(_SERVER_PORTS)))


def free_port(address: str = "127.0.0.1") -> int:
    """Return an unused port of this lane. The kernel could give an ephemeral port to another socket before the caller's
    server binds it, or while that restarts."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    for port in itertools.islice(_ports, len(_SERVER_PORTS)):
        with socket.socket(family) as probe, contextlib.suppress(OSError):
            probe.bind((address, port))
            return port
    raise AssertionError(f"no port of {_SERVER_PORTS} is free on {address}")


def lab(letter: str) -> tuple[str, str]:
    """Return the name and subnet of the lab `letter` (a to t) in this lane. The subnets come from the range that RFC
    2544 reserves for test networks."""
    number = ord(letter) - ord("a")
    if not 0 <= number < 20:
        raise ValueError(f"{letter!r}: a lab is called by a letter from a to t")
    return f"ps{letter}{LANE or ''}", f"198.18.{LANE * 20 + number}.0/24"
