"""Checks the storm's results independently of pyswarm, from the services' responses and the machines' processes."""

import hashlib
import itertools
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from cli.machine.lab import Machine
from tests.e2e.cluster import containers_of

PAUSE = 0.2
"""Seconds between two writes to a service."""
Request = Callable[[str], "str | None"]
"""Sends `put NUMBER TEXT` or `all` to a service; returns the answer, or None if the service did not acknowledge."""


def line_protocol(address: str, port: int) -> Request:
    """Talk to `server.py`."""

    def request(line: str) -> str | None:
        try:
            with socket.create_connection((address, port), timeout=5) as connection:
                connection.sendall(f"{line}\n".encode())
                answer = b"".join(iter(lambda: connection.recv(1 << 16), b"")).decode()
        except OSError:
            return None
        return answer.removesuffix("ok\n") if answer.endswith("ok\n") else None

    return request


def postgres_protocol(address: str, port: int) -> Request:
    """Talk to PostgreSQL."""
    target = f"host={address} port={port} user=postgres connect_timeout=2"

    def request(line: str) -> str | None:
        verb, *values = line.split()
        query = "INSERT INTO records VALUES ({}, '{}')".format(*values) if verb == "put" else "TABLE records"
        try:
            done = subprocess.run(
                ["psql", "-qAtX", "-F", " ", target, "-c", query],
                capture_output=True,
                check=False,
                timeout=10,
            )
        except subprocess.TimeoutExpired:
            return None
        return None if done.returncode else done.stdout.decode()

    return request


class Ledger:
    """Writes numbered records to one service, and remembers when each was acknowledged."""

    def __init__(self, name: str, request: Request) -> None:
        self.name = name
        self.acknowledged: dict[int, float] = {}
        self.pause = threading.Lock()
        """Hold it to stop the writes."""
        self._request = request

    def text(self, number: int) -> str:
        return f"<{hashlib.sha256(f'{self.name} {number}'.encode()).hexdigest()}>"

    def write_until(self, over: threading.Event) -> None:
        for number in itertools.count(1):
            with self.pause:
                if self._request(f"put {number} {self.text(number)}") is not None:
                    self.acknowledged[number] = time.time()
            if over.wait(PAUSE):
                return

    def written_since(self, moment: float) -> bool:
        return max(dict(self.acknowledged).values(), default=0.0) > moment

    def missing(self) -> dict[int, float] | None:
        """Return the acknowledged records that the service lacks, or None if it does not answer."""
        expected = dict(self.acknowledged)
        answer = self._request("all")
        if answer is None:
            return None
        found = {int(number): text for number, text in (line.split() for line in answer.splitlines())}
        damaged = [number for number in expected if found.get(number, self.text(number)) != self.text(number)]
        assert not damaged, f"{self.name}: records with wrong content: {damaged[:10]}"
        return {number: at for number, at in expected.items() if number not in found}

    def forget(self, numbers: Sequence[int]) -> None:
        for number in numbers:
            del self.acknowledged[number]


def concurrent_writers(machines: Sequence[Machine], markers: Sequence[str]) -> list[str]:
    """Return the markers that are in the command line of two running containers at the same moment."""
    pids = [pid for machine in machines for pid in containers_of(machine).values()]
    first, second = ({pid: _command_line(pid) for pid in pids} for _ in range(2))
    return [mark for mark in markers if sum(mark in first[pid] and mark in second[pid] for pid in pids) > 1]


def _command_line(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ")
    except OSError:
        return ""
