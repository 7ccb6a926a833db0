"""Clients that keep sending HTTP/1.1, HTTP/2 and WebSocket traffic to a domain, and record every failure."""

import asyncio
import subprocess
import threading
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence

import aiohttp

from tests.e2e.cluster import until

PAUSE = 0.1
REQUEST_TIMEOUT = 60
"""Seconds allowed for a request. The test is about lost requests, not slow ones."""


class Traffic:
    """Sends requests through each of the `nodes` (IP addresses) for as long as the `with` block lasts."""

    def __init__(self, nodes: Sequence[str], host: str, *, posts: bool = True, steady_host: str = "") -> None:
        """Without `posts`, it sends only requests that the proxy may repeat. One WebSocket per node stays open to
        `steady_host`, whose task must keep running."""
        self.done: Counter[tuple[str, str]] = Counter()
        self.failures: list[str] = []
        self._host, self._steady_host = host, steady_host
        self._stopping = threading.Event()
        kinds = [self._get, self._get_http2]
        kinds += [self._post, self._post_http2, self._short_websocket] if posts else []
        kinds += [self._long_websocket] if steady_host else []
        self._clients = [(kind, node) for kind in kinds for node in nodes]
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()))

    def __enter__(self) -> Traffic:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()

    def check(self, step: str) -> None:
        """Wait until every client has had another response, and fail if any request has failed so far."""
        before = {(kind.__name__, node): self.done[kind.__name__, node] for kind, node in self._clients}
        until(
            lambda: self.failures or all(self.done[key] > before[key] for key in before),
            f"traffic after {step}",
        )
        assert not self.failures, f"after {step}: {self.failures[:10]}"

    async def _run(self) -> None:
        await asyncio.gather(*(self._repeat(kind, node) for kind, node in self._clients))

    async def _repeat(self, kind: Callable[[aiohttp.ClientSession, str], Awaitable[int]], node: str) -> None:
        timeout = aiohttp.ClientTimeout(total=REQUEST_TIMEOUT)
        async with aiohttp.ClientSession(timeout=timeout, headers={"Host": self._host}) as session:
            session._retry_connection = False  # it would hide a lost request
            while not self._stopping.is_set():
                try:
                    count = await kind(session, node)
                    self.done[kind.__name__, node] += count
                except Exception as error:
                    self.failures.append(f"{kind.__name__} through {node}: {error!r}")
                await asyncio.sleep(PAUSE)

    async def _get(self, session: aiohttp.ClientSession, node: str) -> int:
        async with session.get(f"http://{node}/slow", raise_for_status=True) as response:
            await response.read()
        return 1

    async def _post(self, session: aiohttp.ClientSession, node: str) -> int:
        async with session.post(f"http://{node}/slow", data=b"order", raise_for_status=True) as response:
            await response.read()
        return 1

    async def _get_http2(self, session: aiohttp.ClientSession, node: str, *options: str) -> int:
        """Send several requests over one TLS connection."""
        count = 10
        curl = await asyncio.create_subprocess_exec(
            *("curl", "-sSk", "--noproxy", "*", "--resolve", f"{self._host}:443:{node}", "--rate", "10/s"),
            *(
                "--max-time",
                str(REQUEST_TIMEOUT),
                "-o",
                "/dev/null",
                "-w",
                "%{http_version} %{http_code}\n",
                *options,
            ),
            f"https://{self._host}/?[1-{count}]",
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        lines = (await curl.communicate())[0].decode().splitlines()
        assert lines == ["2 200"] * count, lines
        return count

    async def _post_http2(self, session: aiohttp.ClientSession, node: str) -> int:
        return await self._get_http2(session, node, "-d", "order")

    async def _short_websocket(self, session: aiohttp.ClientSession, node: str) -> int:
        async with session.ws_connect(f"http://{node}/") as stream:
            await _echo(stream)
        return 1

    async def _long_websocket(self, session: aiohttp.ClientSession, node: str) -> int:
        async with session.ws_connect(f"http://{node}/", headers={"Host": self._steady_host}) as stream:
            while not self._stopping.is_set():
                await _echo(stream)
                self.done["_long_websocket", node] += 1
                await asyncio.sleep(PAUSE)
        return 0


async def _echo(stream: aiohttp.ClientWebSocketResponse) -> None:
    await stream.send_str("hello")
    assert await stream.receive_str(timeout=REQUEST_TIMEOUT) == "hello"
