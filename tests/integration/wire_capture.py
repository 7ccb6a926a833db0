"""Sends text between machines, and captures the packets on the wire."""

import contextlib
import socket
import threading
from collections.abc import Generator

from node_agent.network import namespaces
from pyswarm.specs import Driver
from tests.integration.network_lab import Lab, Machine
from tests.unit.timing import DEADLINE

ENCRYPTED = Driver(name="overlay", options={"encrypted": ""})


class Wire:
    """Captures all traffic on a machine's switch port."""

    def __init__(self, port: str) -> None:
        """Create this inside the switch's namespace."""
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
        self._socket.bind((port, 0))
        self._socket.settimeout(0.1)
        self._done = threading.Event()
        self.frames: list[bytes] = []
        self._thread = threading.Thread(target=self._listen, daemon=True)
        self._thread.start()

    def _listen(self) -> None:
        """Read until the queue is empty after `close` was called."""
        done = False
        while not done:
            done = self._done.is_set()
            with contextlib.suppress(TimeoutError):
                while True:
                    self.frames.append(self._socket.recv(65536))

    def close(self) -> None:
        self._done.set()
        self._thread.join()
        self._socket.close()

    def carries(self, text: bytes) -> bool:
        return any(text in frame for frame in self.frames)


@contextlib.contextmanager
def tapped(lab: Lab, machine: Machine) -> Generator[Wire]:
    with contextlib.closing(namespaces.run_in(lab.switch, lambda: Wire(machine.name))) as wire:
        yield wire


def send_text(address: str, text: bytes, port: int = 80) -> bytes:
    """Send text to an Echo, and return the reply."""
    with socket.create_connection((address, port), timeout=DEADLINE) as connection:
        greeting = connection.recv(1000)
        connection.sendall(text)
        answer = b""
        while len(answer) < len(text):
            answer += connection.recv(65536)
        return greeting.split()[0] + b" " + answer
