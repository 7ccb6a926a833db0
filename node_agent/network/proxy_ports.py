"""Keeps the local port numbers through which the node's HTTP proxy reaches tasks (see `plan.proxy_ports`).

They are saved in a file, because the proxy keeps using them while the agent restarts.
"""

import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from node_agent.network.plan.proxy_ports import Endpoint, assign
from pyswarm.host import durable


class ProxyPorts:
    def __init__(self, path: Path) -> None:
        self._path = path
        self.ports: Mapping[Endpoint, int] = {}

    def load(self) -> None:
        with suppress(FileNotFoundError, ValueError):
            self.ports = {
                (address, port): private for address, port, private in json.loads(self._path.read_text())
            }

    def assign(self, endpoints: Collection[Endpoint]) -> None:
        """Give each of these task endpoints a local port for the HTTP proxy to connect to, and release the ports of
        all other endpoints.
        """
        ports = assign(self.ports, endpoints)
        if not ports:
            self._path.unlink(missing_ok=True)
        elif ports != self.ports:
            rows = [(*endpoint, private) for endpoint, private in ports.items()]
            durable.write(self._path, json.dumps(rows).encode())  # on a tmpfs, so it never waits
        self.ports = ports
