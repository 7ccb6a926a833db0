"""Probes other machines over TCP to find out whether they are alive.

The probes have two uses. They recognize a live machine whose agent is too busy to send heartbeats. They also detect
that the managers' leader has died, before its lease in etcd expires.

Waiting for that lease to expire takes seconds, and longer in a large cluster. If etcd elects a new Raft leader of its
own meanwhile, the lease's countdown even starts again. So the manager that is next in line for leadership probes the
port of the managers' leader:
- A refused connection means that the leader's process is gone.
- Two consecutive timeouts mean that its machine is gone.
- The kernel accepts connections for a busy or stopped process, so such a leader stays until its lease expires.
- An address that has never responded is not treated as gone, because a firewall may block it.

A wrong verdict only causes an unnecessary leader change: the store rejects a former leader's writes, and a leader
confirms its leadership before it serves a read.
"""

from __future__ import annotations

import asyncio
import enum
import errno
import socket
from collections.abc import Collection
from contextlib import ExitStack

from pyswarm import hostport
from pyswarm.host.nodeconfig import Ports

PERIOD = 0.5
"""Seconds between two probes."""
PROBE_TIMEOUT = 0.5
"""The timeout of a probe in seconds."""
MAX_TIMEOUTS = 2
"""Consecutive timeouts after which the machine counts as gone."""


class ProbeResult(enum.Enum):
    ANSWERED = "answered"
    REFUSED = "refused"
    SILENT = "silent"


async def until_gone(address: str) -> None:
    """Return once an address (host:port) that has responded during this call stops responding."""
    known, timeouts = False, 0
    while True:
        sign = await asyncio.to_thread(probe, address)
        known |= sign is ProbeResult.ANSWERED
        timeouts = timeouts + 1 if sign is ProbeResult.SILENT else 0
        if known and (sign is ProbeResult.REFUSED or timeouts >= MAX_TIMEOUTS):
            return
        await asyncio.sleep(0.0 if timeouts else PERIOD)


def probe(address: str) -> ProbeResult:
    """Try a TCP connection to `address` (host:port), and return whether it was accepted, refused or not answered.

    This call blocks. If the calling thread stalls meanwhile, that delay is not mistaken for a timeout.
    """
    try:
        with socket.create_connection(hostport.split(address), PROBE_TIMEOUT):
            return ProbeResult.ANSWERED
    except ConnectionRefusedError:
        return ProbeResult.REFUSED
    except OSError:
        return ProbeResult.SILENT


async def responding_hosts(hosts: Collection[str], port: int = 0) -> set[str]:
    """Return the IP addresses in `hosts` that respond to a TCP connection attempt. A refusal counts as a response.
    The default `port` is that of the managers' API.

    The call always waits for the full probe timeout, and only then checks the sockets. That way, a stall of this
    process is not mistaken for a host that does not respond.
    """
    answered: set[str] = set()
    with ExitStack() as stack:
        probes: dict[str, socket.socket] = {}
        for host in hosts:
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            probes[host] = stack.enter_context(
                socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            )
            if probes[host].connect_ex((host, port or Ports().api)) == errno.ECONNREFUSED:
                answered.add(host)
        await asyncio.sleep(PROBE_TIMEOUT)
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
