"""Readiness: detects when a container's server accepts connections. A new task receives traffic only from then on."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pyswarm.objects import Task

_LISTENING, _NOT_CONNECTED = "0A", "07"
"""Kernel socket states (include/net/tcp_states.h) of a TCP server and of a UDP server."""
_LOOPBACK = ("0100007F", "00000000000000000000000001000000")
_FIRST_PAUSE, _MAX_PAUSE = 0.01, 0.25


PUBLISHED_TIMEOUT, EXPOSED_TIMEOUT = 5.0, 1.0


@dataclass(frozen=True, slots=True)
class ReadinessProbe:
    """The ports that a server is expected to open, and how many seconds to wait for them."""

    ports: frozenset[int]
    seconds: float


def readiness(task: Task, exposed: Iterable[str]) -> ReadinessProbe | None:
    """Return the readiness probe for a service's task, or None if the task receives no traffic.

    The probe waits for the service's published TCP ports. If there are none, it waits for the image's exposed ports
    (such as `80/tcp`), but only briefly: a background worker often uses the same image as a server, and never opens
    those ports.
    """
    if not task.networks or not task.service_id or task.job_iteration is not None:
        return None
    if published := frozenset(port.target_port for port in task.endpoint.ports if port.protocol == "tcp"):
        return ReadinessProbe(published, PUBLISHED_TIMEOUT)
    known = {port.partition("/")[0] for port in exposed if not port.endswith(("/udp", "/sctp"))}
    ports = frozenset(int(port) for port in known if port.isdecimal())
    return ReadinessProbe(ports, EXPOSED_TIMEOUT) if ports else None


async def opened(pid: int, readiness: ReadinessProbe) -> None:
    """Wait until one of the probe's ports is listening in the process's network namespace, or until the probe times
    out. A timeout is not an error, because the server may be configured to use a different port.
    """
    pause = _FIRST_PAUSE
    with suppress(TimeoutError):
        async with asyncio.timeout(readiness.seconds):
            while not listens(pid, readiness.ports):
                await asyncio.sleep(pause)
                pause = min(pause * 2, _MAX_PAUSE)


def listens(pid: int, ports: Collection[int]) -> bool:
    """Return whether one of the ports is listening. Also returns True if that is unknown because the process exited."""
    for family in ("tcp", "tcp6"):
        try:
            if not open_ports(Path(f"/proc/{pid}/net/{family}").read_text()).isdisjoint(ports):
                return True
        except FileNotFoundError:  # no IPv6, or no process
            if family == "tcp":
                return True
        except OSError:
            return True
    return False


def open_ports(sockets: str) -> frozenset[int]:
    """Return the ports on which servers are listening, ignoring those bound to a loopback address. `sockets` is the
    text of /proc/net/tcp, tcp6, udp or udp6."""
    found: set[int] = set()
    for line in sockets.splitlines()[1:]:
        _, local, _, state, *_ = line.split()
        address, _, port = local.partition(":")
        if state in (_LISTENING, _NOT_CONNECTED) and address not in _LOOPBACK:
            found.add(int(port, 16))
    return frozenset(found)
