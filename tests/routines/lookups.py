"""Looks up a service's name from inside a container, as an app does for each new connection.

A resolver repeats a lost query, so visitors notice one only if the gap is long. This notices each."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import dns.message

from node_agent.network.plan.resolv_conf import RESOLVER
from tests.e2e.lab_cluster import in_network
from tests.routines.lab import Lab

_PAUSE = 0.1
_PATIENCE = 5.0
"""Seconds for which glibc waits before it repeats a query."""


@dataclass
class Lookups:
    sent: int = 0
    answered: int = 0


@contextmanager
def looking_up(lab: Lab, name: str, *, from_service: str) -> Iterator[Lookups]:
    state = lab.state()
    task, server = state.running(from_service)[0], state.servers_of(from_service)[0]
    with in_network(Path(f"/proc/{lab.machine(server).pid}/root/proc/{task.status.pid}/ns/net")):
        resolver = socket.socket(type=socket.SOCK_DGRAM)
    resolver.settimeout(_PATIENCE)
    lookups, ended = Lookups(), threading.Event()

    def ask() -> None:
        while not ended.wait(_PAUSE):
            resolver.sendto(dns.message.make_query(name, "A").to_wire(), (RESOLVER, 53))
            lookups.sent += 1
            with suppress(TimeoutError):
                resolver.recv(512)
                lookups.answered += 1

    thread = threading.Thread(target=ask)
    thread.start()
    try:
        yield lookups
    finally:
        ended.set()
        thread.join()
        resolver.close()
