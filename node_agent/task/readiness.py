"""Readiness: detects when a container's server accepts connections. A new task receives traffic only from then on."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node_agent.network.listening import open_ports
from pyswarm.objects import Task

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
