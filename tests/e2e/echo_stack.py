"""A stack with an echo server on each node of a routed cluster, and checks of the paths between them."""

import contextlib
import http.client
import itertools
import json
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import cast

from node_agent.network import namespaces
from pyswarm.objects import Network, Service
from tests.e2e.cluster import busybox_context, containers_of, until
from tests.e2e.internet import Namespace, Uplink
from tests.e2e.lab_cluster import SERVE
from tests.e2e.routed_cluster import RoutedCluster

SERVICE, IMAGE = "echo_web", "echo"
DOMAIN_URL, PORT_URL = "https://echo.internal/cgi-bin/echo", "http://node:8080/cgi-bin/echo"
SECRET = "tangerine-42,"
LARGE_BODY = SECRET * 20_000
"""Fills many packets of the largest size."""
_SCRIPT = r"""#!/bin/sh
body=$(head -c "$CONTENT_LENGTH")
printf 'Content-Type: text/plain\r\n\r\n%s %s' "$NODE" "$body"
"""
_WEB = {
    "build": ".",
    "image": IMAGE,
    "command": SERVE,
    "init": True,
    "environment": {"NODE": "{{.Node.Hostname}}"},
    "ports": ["8080:80"],
    "deploy": {"mode": "global"},
    "x-pyswarm": {"domains": ["echo.internal"]},
}


class EchoStack:
    """Each task answers a request with its node's name and the request's body."""

    def __init__(self, swarm: RoutedCluster) -> None:
        """Build the image on the manager, and deploy the stack."""
        self.swarm = swarm
        self.names = list(swarm.internet.sites)
        self.pairs = list(itertools.permutations(self.names, 2))
        context = busybox_context(swarm.directory, "COPY echo /www/cgi-bin/echo\n")
        (context / "echo").write_text(_SCRIPT)
        (context / "echo").chmod(0o755)
        (context / "compose.yml").write_text(json.dumps({"services": {"web": _WEB}}))
        swarm.cli("stack", "deploy", "-c", "compose.yml", "echo", cwd=context)
        tasks = swarm.wait_running(SERVICE, len(self.names))
        self.tasks = dict(zip(swarm.where(tasks), tasks, strict=True))
        self._network = cast(Network, swarm.ask(lambda client: client.get(Network, "echo_default")))
        service = cast(Service, swarm.ask(lambda client: client.get(Service, SERVICE)))
        vips = {vip.network_id: vip.addr for vip in service.endpoint.virtual_ips}
        self._vip = vips[self._network.id].partition("/")[0]

    def visit(self, entry: str, url: str, body: str) -> str:
        """Post to a node from its own network. Returns the name of the node that echoed the body, or ""."""
        site = self.swarm.internet.sites[entry]
        return _post(site.router, site.local_address, url, body)

    def call_service(self, source: str) -> str:
        """Post to the service's VIP from the task on `source`. Returns the name of the node that answered, or ""."""
        return _post(self._container(source), self._vip, "http://web/cgi-bin/echo", SECRET)

    def reaches(self, source: str, target: str, body: str = SECRET, seconds: float = 30) -> bool:
        """Return whether the task on `source` gets an echo from the task on `target`."""
        url = "http://task/cgi-bin/echo"
        return _post(self._container(source), self._address(target), url, body, seconds) == target

    def send_datagram(self, source: str, target: str) -> None:
        """Send the secret from one task to another by UDP, which unlike TCP sends it without a working path."""
        udp_socket = partial(socket.socket, type=socket.SOCK_DGRAM)
        with namespaces.run_in(self._container(source).path, udp_socket) as sender:
            sender.sendto(SECRET.encode(), (self._address(target), 9))

    @contextlib.contextmanager
    def open_request(self, source: str, target: str) -> Iterator[None]:
        """Start a request between two tasks, and complete it with a large body after the block."""
        connection = http.client.HTTPConnection(self._address(target), timeout=30)
        with contextlib.closing(connection):
            namespaces.run_in(self._container(source).path, connection.connect)
            connection.request("POST", "/cgi-bin/echo", headers={"Content-Length": str(len(LARGE_BODY))})
            yield
            connection.send(LARGE_BODY.encode())
            assert connection.getresponse().read().decode() == f"{target} {LARGE_BODY}"

    def _container(self, name: str) -> Namespace:
        pid = containers_of(self.swarm.lab.machine(name))[self.tasks[name].id]
        return Namespace(Path(f"/proc/{pid}/ns/net"))

    def _address(self, name: str) -> str:
        attachments = {attachment.network_id: attachment for attachment in self.tasks[name].networks}
        return attachments[self._network.id].addresses[0].partition("/")[0]

    def wait_for_tasks(self) -> None:
        """Wait until each task reaches all others."""
        for source, target in self.pairs:
            until(partial(self.reaches, source, target, seconds=3), f"the task on {source} reaches {target}")

    def wait_for_visits(self, entry: str, url: str, body: str) -> None:
        """Post to a node until the tasks of all nodes have echoed the body."""
        silent = set(self.names)

        def all_answered() -> bool:
            silent.discard(self.visit(entry, url, body))
            return not silent

        until(all_answered, f"{url} on {entry} reaches every node")

    def wait_for_paths(self, *homes: str) -> None:
        """Wait until the nodes report the paths among `homes` as relayed, and all others as direct."""
        expected = {pair: "relayed" if set(pair) <= set(homes) else "direct" for pair in self.pairs}
        until(lambda: self.swarm.path_states() == expected, f"the paths are {expected}")

    def time_address_change(self, name: str, address: str) -> float:
        """Change a site's public address. Returns the seconds until its task and all others reach each other."""

        def wait(pair: tuple[str, str]) -> None:
            until(partial(self.reaches, *pair, seconds=0.5), f"traffic returns between {pair}")

        start = time.monotonic()
        self.swarm.internet.change_address(name, address)
        with ThreadPoolExecutor(len(self.pairs)) as pool:
            list(pool.map(wait, (pair for pair in self.pairs if name in pair)))
        return time.monotonic() - start

    def check_no_payload_is_readable(self) -> None:
        with self.swarm.internet.capture() as packets:
            failed = [pair for pair in self.pairs if not self.reaches(*pair, LARGE_BODY)]
        assert not failed, f"large bodies are lost between {failed}"
        assert len(packets) > 2 * len(LARGE_BODY) * len(self.pairs), "the capture has all of the traffic"
        readable = packets.count(SECRET.encode())
        assert readable == 0


@contextlib.contextmanager
def echo_cluster(*uplinks: Uplink) -> Iterator[EchoStack]:
    """Form a cluster with one machine for each uplink, and deploy the stack."""
    swarm = RoutedCluster("i", *uplinks)
    try:
        swarm.init()
        stack = EchoStack(swarm)
        stack.wait_for_tasks()
        yield stack
    except Exception:
        swarm.print_logs()
        raise
    finally:
        swarm.leave()


def _post(client: Namespace, address: str, url: str, body: str, seconds: float = 30) -> str:
    response = client.request(address, url, body, seconds)
    node, _, echo = response.partition(" ")
    return node if echo == body else ""
