"""Whether the server in a container takes connections yet: clients are led to a new task from then on."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pyswarm.objects import Task

_LISTENING, _NOT_CONNECTED = "0A", "07"
"""Of the kernel's socket states (include/net/tcp_states.h): a server's, of TCP and of UDP."""
_LOOPBACK = ("0100007F", "00000000000000000000000001000000")
_FIRST_PAUSE, _LONGEST_PAUSE = 0.01, 0.25


PUBLISHED_PATIENCE, EXPOSED_PATIENCE = 5.0, 1.0


@dataclass(frozen=True, slots=True)
class ReadinessProbe:
    """What a server is expected to open, and how many seconds are given to it."""

    ports: frozenset[int]
    seconds: float


def readiness(task: Task, exposed: Iterable[str]) -> ReadinessProbe | None:
    """The TCP ports that people publish of a service's task. Else, and not for long, those that its image exposes
    (`80/tcp`): workers often run the image of a server. None where nobody is led to the task."""
    if not task.networks or not task.service_id or task.job_iteration is not None:
        return None
    if published := frozenset(port.target_port for port in task.endpoint.ports if port.protocol == "tcp"):
        return ReadinessProbe(published, PUBLISHED_PATIENCE)
    known = {port.partition("/")[0] for port in exposed if not port.endswith(("/udp", "/sctp"))}
    ports = frozenset(int(port) for port in known if port.isdecimal())
    return ReadinessProbe(ports, EXPOSED_PATIENCE) if ports else None


async def opened(pid: int, readiness: ReadinessProbe) -> None:
    """Wait until somebody listens at one of the ports in the process's network namespace, or the time is up: the
    server may have been told to use another."""
    pause = _FIRST_PAUSE
    with suppress(TimeoutError):
        async with asyncio.timeout(readiness.seconds):
            while not listens(pid, readiness.ports):
                await asyncio.sleep(pause)
                pause = min(pause * 2, _LONGEST_PAUSE)


def listens(pid: int, ports: Collection[int]) -> bool:
    """Also where that cannot be told: the process has ended."""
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
    """Where servers can be reached from outside, by what the kernel lists (/proc/net/tcp, tcp6, udp and udp6)."""
    found: set[int] = set()
    for line in sockets.splitlines()[1:]:
        _, local, _, state, *_ = line.split()
        address, _, port = local.partition(":")
        if state in (_LISTENING, _NOT_CONNECTED) and address not in _LOOPBACK:
            found.add(int(port, 16))
    return frozenset(found)
