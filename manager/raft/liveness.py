"""Probes other machines over TCP to find out whether they are alive.

The probes have two uses. They recognize a live machine whose agent is too busy to send heartbeats. They also detect
that the managers' leader has died, before its lease in etcd expires.

Waiting for that lease to expire takes seconds, and longer in a large cluster. If etcd elects a new Raft leader of its
own meanwhile, the lease's countdown even starts again. So the manager that is next in line for leadership probes the
port of the managers' leader:
- A refused connection means that the leader's process is gone.
- After a timeout, its machine is gone if it sends nothing more: not to further probes, nor on any open connection.
- The kernel accepts connections for a busy or stopped process, so such a leader stays until its lease expires.
- An address that has never responded is not treated as gone, because a firewall may block it.

A wrong verdict only causes an unnecessary leader change: the store rejects a former leader's writes, and a leader
confirms its leadership before it serves a read.
"""

import asyncio
import enum
import errno
import socket
from collections.abc import Awaitable, Callable, Collection
from contextlib import ExitStack

from pyswarm.host.nodeconfig import Ports
from pyswarm.host.tcp_connections import list_connections
from pyswarm.plumbing import hostport
from pyswarm.plumbing.concurrency import run_concurrently

PERIOD = 0.5
"""Seconds between two probes."""
PROBE_TIMEOUT, MAX_PROBE_TIMEOUT = 0.5, 5.0
"""The bounds of a probe's timeout in seconds. Between them, it is four round trips."""
ATTEMPTS = 3
"""Connection attempts within one timeout. The kernel would resend a lost one only after a second."""


class ProbeResult(enum.Enum):
    ANSWERED = "answered"
    REFUSED = "refused"
    SILENT = "silent"


async def until_gone(address: str, call_members: Callable[[], Awaitable[object]]) -> bool:
    """Return once an address (host:port) that has responded during this call stops responding. `call_members` sends
    the Raft members a request, because two Raft followers may otherwise exchange nothing for seconds."""
    host, port = hostport.split(address)
    known = False
    while True:
        sign = await asyncio.to_thread(probe, address)
        known |= sign is ProbeResult.ANSWERED
        if known and sign is ProbeResult.REFUSED:
            return False
        if known and sign is ProbeResult.SILENT:
            async with run_concurrently(call_members()):
                if not await responding_hosts({host}, port):
                    return True
        await asyncio.sleep(PERIOD)


def probe(address: str, timeout: float = PROBE_TIMEOUT) -> ProbeResult:
    """Try a TCP connection to `address` (host:port), and return whether it was accepted, refused or not answered.

    This call blocks. If the calling thread stalls meanwhile, that delay is not mistaken for a timeout.
    """
    try:
        with socket.create_connection(hostport.split(address), timeout):
            return ProbeResult.ANSWERED
    except ConnectionRefusedError:
        return ProbeResult.REFUSED
    except OSError:
        return ProbeResult.SILENT


async def responding_hosts(hosts: Collection[str], port: int = 0) -> set[str]:
    """Return the IP addresses in `hosts` that respond to a TCP connection attempt. A refusal counts as a response,
    and so does a packet that arrives meanwhile on any open connection. The default `port` is that of the managers' API.

    The call always waits for the full probe timeout, and only then checks the sockets. That way, a stall of this
    process is not mistaken for a host that does not respond.
    """
    timeout = await measure_timeout(hosts)
    answered: set[str] = set()
    with ExitStack() as stack:
        probes: list[tuple[str, socket.socket]] = []
        for _ in range(ATTEMPTS):
            for host in set(hosts) - answered:
                family = socket.AF_INET6 if ":" in host else socket.AF_INET
                caller = stack.enter_context(socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
                probes.append((host, caller))
                if caller.connect_ex((host, port or Ports().api)) == errno.ECONNREFUSED:
                    answered.add(host)
            await asyncio.sleep(timeout / ATTEMPTS)
            answered |= {host for host, caller in probes if _has_answered(caller)}
    connections = await asyncio.to_thread(list_connections, hosts)
    return answered | {connection.host for connection in connections if connection.since_received < timeout}


async def measure_timeout(hosts: Collection[str]) -> float:
    """Return the seconds to wait for these machines, given the round trips of the open connections with them."""
    connections = await asyncio.to_thread(list_connections, hosts)
    slowest = max((connection.round_trip + connection.deviation for connection in connections), default=0.0)
    return min(max(PROBE_TIMEOUT, 4 * slowest), MAX_PROBE_TIMEOUT)


def _has_answered(probe: socket.socket) -> bool:
    error = probe.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if error:
        return error == errno.ECONNREFUSED
    try:
        probe.getpeername()
    except OSError:
        return False
    return True
