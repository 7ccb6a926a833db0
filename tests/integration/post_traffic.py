"""Sends numbered POSTs with curl through the proxy to a real web server, which is replaced meanwhile.

Like a browser, curl sends a request again if its connection is closed or its stream is refused. So the server's ledger
shows the requests that the proxy repeats, and those that it makes a client repeat."""

import asyncio
import os
import socket
import subprocess
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from pyswarm.objects import ProxyTarget
from pyswarm.specs import Route
from tests.integration.proxy_rig import PORTS, Rig, certificate, service
from tests.lane import free_port
from tests.unit.timing import until

APPS = Path(__file__).with_name("frameworks")
BURST = 500
PAUSES = (0, 0.01, 0, 0.05, 0, 0.1, 0, 0.2, 0, 0, 0.03, 0, 0.07, 0, 0, 0.15, 0, 0, 1.98)
"""The seconds after each burst. With curl's start, the last one ends as the servers' keep-alive time does."""
CONCURRENCY = (32, 4, 16)
BURSTS_PER_UPDATE = 20
_CERTIFICATE = certificate("shop.test")


@dataclass(frozen=True)
class Outcome:
    statuses: dict[str, int]
    """What curl got, by path; 0 is no response."""
    executions: Counter[str]

    @property
    def repeated(self) -> list[str]:
        return [path for path, count in self.executions.items() if count > 1]

    @property
    def failed(self) -> Counter[int]:
        """The statuses of the requests that no app has answered."""
        return Counter(
            status
            for path, status in self.statuses.items()
            if status not in (200, 500) or not self.executions[path]
        )


class Shop:
    """A domain with one task. `command` starts the task's server, with `{port}` for its port."""

    def __init__(self, rig: Rig, command: str, *, reuse: bool, packages: Path | None = None) -> None:
        self._rig, self._command = rig, command
        self._route = Route(host="shop.test", reuse_connections=reuse)
        self._ledger = rig.directory / "ledger"
        self._ledger.touch()
        self._environment = {**os.environ, "LEDGER": str(self._ledger), "PYTHONPATH": str(packages or "")}
        self._servers: dict[int, asyncio.subprocess.Process] = {}

    async def send(self, posts: int) -> Outcome:
        """Send the requests in bursts, over HTTP/1.1 and HTTP/2 in turn. Every other update also reloads HAProxy."""
        assert posts % BURST == 0, f"send a multiple of {BURST}"
        statuses: dict[str, int] = {}
        updates = asyncio.Lock()

        async def update(*, reload: bool) -> None:
            async with updates:
                await self._replace_task(reload=reload)

        async with AsyncExitStack() as stack:
            stack.push_async_callback(self._stop_all)
            await self._replace_task(reload=False)
            group = await stack.enter_async_context(asyncio.TaskGroup())
            for number in range(posts // BURST):
                if number % BURSTS_PER_UPDATE == 0:
                    group.create_task(update(reload=number // BURSTS_PER_UPDATE % 2 == 0))
                statuses |= await _send_burst(number)
                await asyncio.sleep(PAUSES[number % len(PAUSES)])
        assert len(statuses) == posts
        return Outcome(statuses, Counter(self._ledger.read_text().split()))

    async def _replace_task(self, *, reload: bool) -> None:
        """Start a server, and route to it. As an agent does, stop the old one once it has no connections."""
        old_ports, port = list(self._servers), free_port()
        self._servers[port] = await asyncio.create_subprocess_exec(
            *self._command.format(port=port).split(), cwd=APPS, env=self._environment
        )
        await until(lambda: _is_listening(port))
        if reload:
            self._route = replace(self._route, timeout=(self._route.timeout or 60) + 1)
        target = ProxyTarget(task_id=str(port), address="127.0.0.1", port=port)
        await self._rig.serve(service("shop", [self._route], target), certificates=(_CERTIFICATE,))
        for old_port in old_ports:
            await asyncio.sleep(0.1)  # an agent, too, waits for late connections
            await until(lambda old_port=old_port: not _has_connections(old_port))
            await self._stop(old_port)

    async def _stop(self, port: int) -> None:
        server = self._servers.pop(port)
        server.terminate()
        await server.wait()

    async def _stop_all(self) -> None:
        for port in list(self._servers):
            await self._stop(port)


async def _send_burst(number: int) -> dict[str, int]:
    protocol = ("--http2",) if number % 2 else ("--http1.1", "--parallel-immediate")
    process = await asyncio.create_subprocess_exec(
        *("curl", "-sk", "--no-progress-meter", "--noproxy", "*", "--max-time", "60", *protocol),
        *("--parallel", "--parallel-max", str(CONCURRENCY[number % len(CONCURRENCY)])),
        *("--resolve", f"shop.test:{PORTS[1]}:127.0.0.1", "--data", "an order"),
        *("-o", "/dev/null", "-w", "%{url} %{http_code}\n"),
        f"https://shop.test:{PORTS[1]}/[{number * BURST + 1}-{(number + 1) * BURST}]",
        stdout=subprocess.PIPE,
    )
    lines = (await process.communicate())[0].decode().splitlines()
    return {url[url.rindex("/") :]: int(status) for url, status in map(str.split, lines)}


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _has_connections(port: int) -> bool:
    return bool(subprocess.check_output(["ss", "-Htn", "state", "established", f"sport = :{port}"]))
