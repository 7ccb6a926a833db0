"""Finds the program on this node that listens on a port."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pyswarm.specs import PortConfig

_LISTENING_STATES = {"tcp": "0A", "udp": "07"}
"""The kernel's states (include/net/tcp_states.h) for a listening TCP socket and an unconnected UDP socket."""


def sockets(port: PortConfig) -> list[str]:
    """Return the inodes of the sockets that listen on the port.

    Outgoing connections from that port are excluded. So are sockets that are bound but not listening, which pyswarm
    uses to reserve ports.
    """
    return listeners(port.protocol).get(port.published_port, [])


def listeners(protocol: str) -> dict[int, list[str]]:
    """Return the inodes of all listening sockets of a protocol, by port number."""
    found: dict[int, list[str]] = {}
    for family in ("", "6"):
        with suppress(OSError):
            rows = Path(f"/proc/thread-self/net/{protocol}{family}").read_text().splitlines()[1:]
            for fields in map(str.split, rows):
                if fields[3] == _LISTENING_STATES.get(protocol):
                    found.setdefault(int(fields[1].rpartition(":")[2], 16), []).append(fields[9])
    return found


@dataclass(frozen=True, slots=True)
class Listener:
    """The process that listens on a port. It cannot be identified if it runs in another namespace."""

    pid: int = 0
    program: str = ""

    def __str__(self) -> str:
        if self.program:
            return f"{self.program} (pid {self.pid})"
        return f"pid {self.pid}" if self.pid else "another program"


def describe_listener(port: PortConfig) -> str:
    """Describe the listener as `nginx (pid 812)`, or as `another program`."""
    return str(find_listener(port))


def find_listener(port: PortConfig) -> Listener:
    wanted = {f"socket:[{inode}]" for inode in sockets(port)}
    pid = next(_holders(wanted), 0) if wanted else 0
    with suppress(OSError):
        return Listener(pid, Path(f"/proc/{pid}/comm").read_text().strip())
    return Listener(pid)


def _holders(links: Collection[str]) -> Iterator[int]:
    """Yield the processes that have one of these sockets open, lowest pid first."""
    pids = sorted(int(path.name) for path in Path("/proc").iterdir() if path.name.isdigit())
    for pid in pids:
        with suppress(OSError):
            if any(str(path.readlink()) in links for path in Path(f"/proc/{pid}/fd").iterdir()):
                yield pid
