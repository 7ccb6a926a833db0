"""Assigns each test process its own place for real clusters (a lane), so that several can run in parallel.

The processes of one run (pytest-xdist's workers) take a lane each, starting at `PYSWARM_LANE` (default 0). Each lane
has its own ports, subnets and names. A second, concurrent run must therefore start a few lanes higher.
"""

from __future__ import annotations

import os

LANES = 12
_worker = os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")
LANE = (int(os.environ.get("PYSWARM_LANE", "0")) + int(_worker)) % LANES

FIRST_PORT = 21000 + 900 * LANE
"""One-node clusters take ten ports each from here on; the last lane ends below the kernel's ephemeral ports."""
SERVER_PORTS = range(10000 + 900 * LANE, 10900 + 900 * LANE)
"""For single servers, such as etcd."""


def lab(letter: str) -> tuple[str, str]:
    """Return the name and subnet of the lab `letter` (a to t) in this lane. The subnets come from the range that RFC
    2544 reserves for test networks."""
    number = ord(letter) - ord("a")
    if not 0 <= number < 20:
        raise ValueError(f"{letter!r}: a lab is called by a letter from a to t")
    return f"ps{letter}{LANE or ''}", f"198.18.{LANE * 20 + number}.0/24"
