"""Whether another machine still answers: a sign of a manager's end that comes sooner than the end of its lease, and of
life where an agent is too busy for its heartbeat.

The lease of a leader that was killed, or whose machine is gone, is held for seconds still, more in a large cluster,
and a new etcd leader gives it its whole time once more. Who stands next in line probes its port meanwhile. The
kernel answers for a process that is busy, or stopped: such a one keeps the lead until its lease runs out. But a
connection that is refused means that the process is gone, and silence, twice, that the machine is. Nothing that is
true depends on it: writes are fenced and reads confirmed, so that a mistake costs a change of the leader and no
more. An address that has never answered says nothing: a firewall may be in the way.
"""

from __future__ import annotations

import asyncio
import enum
import errno
import socket
from collections.abc import Collection
from contextlib import ExitStack

from pyswarm.host.nodeconfig import Ports

PERIOD = 0.5
"""Seconds between two probes."""
PATIENCE = 0.5
"""Seconds that a probe may remain unanswered."""
SILENCES = 2
"""Probes without an answer, one after the other, that count as the end."""


class Sign(enum.Enum):
    ANSWERED = "answered"
    REFUSED = "refused"
    SILENT = "silent"


async def until_gone(address: str) -> None:
    """Returns when nobody is there any more, at an address (host:port) that has answered since this was called."""
    known, silences = False, 0
    while True:
        sign = await asyncio.to_thread(probe, address)
        known |= sign is Sign.ANSWERED
        silences = silences + 1 if sign is Sign.SILENT else 0
        if known and (sign is Sign.REFUSED or silences >= SILENCES):
            return
        await asyncio.sleep(0.0 if silences else PERIOD)


def probe(address: str) -> Sign:
    """Connect, and hang up. Blocks; a thread that is held up meanwhile does not take that for silence."""
    host, _, port = address.rpartition(":")
    try:
        with socket.create_connection((host.strip("[]"), int(port)), PATIENCE):
            return Sign.ANSWERED
    except ConnectionRefusedError:
        return Sign.REFUSED
    except OSError:
        return Sign.SILENT


async def answering(hosts: Collection[str]) -> set[str]:
    """Those of some machines (IP addresses) that answer, be it that nobody listens there. Always takes PATIENCE, and
    looks at what the kernel has heard until then: who is late to look does not take that for silence."""
    answered: set[str] = set()
    with ExitStack() as stack:
        probes: dict[str, socket.socket] = {}
        for host in hosts:
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            probes[host] = stack.enter_context(
                socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            )
            if probes[host].connect_ex((host, Ports().api)) == errno.ECONNREFUSED:
                answered.add(host)
        await asyncio.sleep(PATIENCE)
        return answered | {host for host, probe in probes.items() if _has_answered(probe)}


def _has_answered(probe: socket.socket) -> bool:
    error = probe.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if error:
        return error == errno.ECONNREFUSED
    try:
        probe.getpeername()
    except OSError:
        return False
    return True
