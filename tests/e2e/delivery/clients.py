"""Sends requests with curl, Chromium and HTTPX, and reports the protocol and connection that each one really used.

Each client keeps its own rules for repeating a request."""

import asyncio
import itertools
import json
import shlex
import ssl
import subprocess
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Sequence
from concurrent.futures import Future
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx
from anyio.from_thread import BlockingPortal, start_blocking_portal
from playwright.async_api import Browser, Error, Page, async_playwright

from cli.machine.lab import Machine
from tests.e2e.browser import find_browser

SERVERS = ("gunicorn", "node")
_batches = itertools.count()


@dataclass(frozen=True)
class Request:
    batch: int
    client: str
    server: str
    method: str
    protocol: str
    connection: str

    @property
    def host(self) -> str:
        """Separate names keep Chromium from sharing a connection between the requests of a batch."""
        return f"{self.method.lower()}.{self.connection}.{self.server}.internal"

    @property
    def scheme(self) -> str:
        """Chromium always chooses HTTP/2 over TLS."""
        return "http" if (self.client, self.protocol) == ("chromium", "1.1") else "https"

    @property
    def origin(self) -> str:
        return f"{self.scheme}://{self.host}"

    @property
    def path(self) -> str:
        return f"/{self.batch}/{self.client}/{self.server}/{self.method}/{self.protocol}/{self.connection}"

    @property
    def body(self) -> str:
        return "one order" if self.method == "POST" else ""


@dataclass(frozen=True)
class Response:
    status: int
    """0 if the client gave up. `text` is then its error."""
    text: str
    protocol: str = ""
    reused: bool = False


Responses = dict[Request, Response]


def new_batch() -> list[Request]:
    """Return one request of every kind, each with a path that was never used before."""
    kinds = ("curl", "chromium", "httpx"), SERVERS, ("POST", "GET"), ("1.1", "2"), ("fresh", "reused")
    return [Request(*fields) for fields in itertools.product([next(_batches)], *kinds)]


class Clients:
    def __init__(self, portal: BlockingPortal, browser: Browser, address: str) -> None:
        self._portal, self._browser, self._address = portal, browser, address

    def send(self, requests: Sequence[Request]) -> Future[Responses]:
        """Send all requests at once, in the background. A connection to be reused first carries `GET /`."""
        return self._portal.start_task_soon(self._send, requests)

    async def _send(self, requests: Sequence[Request]) -> Responses:
        async with await self._browser.new_context() as context:  # it has no connections yet
            tab = _Tab(await context.new_page())
            await tab.watch_network()
            senders = {"curl": self._curl, "chromium": tab.fetch, "httpx": self._httpx}
            responses = await asyncio.gather(*(senders[request.client](request) for request in requests))
        return dict(zip(requests, responses, strict=True))

    async def _curl(self, request: Request) -> Response:
        options = [
            "-sk",
            "--noproxy",
            "*",
            "--connect-to",
            f"::{self._address}:",
            f"--http{request.protocol}",
        ]
        arguments = [*options, "-w", "%{stderr}%{json}", request.origin + request.path]
        if request.body:
            arguments += ["-d", request.body]
        if request.connection == "reused":
            arguments = [*options, "-o", "/dev/null", request.origin, "--next", *arguments]
        curl = await asyncio.create_subprocess_exec(
            "curl", "-q", *arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        text, report = await curl.communicate()
        if curl.returncode:
            return Response(0, f"exit code {curl.returncode}")
        transfer = json.loads(report)
        protocol = str(transfer["http_version"])
        return Response(transfer["http_code"], text.decode(), protocol, transfer["num_connects"] == 0)

    async def _httpx(self, request: Request) -> Response:
        steps: list[str] = []

        async def trace(step: str, _details: object) -> None:
            steps.append(step)

        name = {"sni_hostname": request.host}
        async with httpx.AsyncClient(
            base_url=f"{request.scheme}://{self._address}",
            headers={"Host": request.host},
            http2=request.protocol == "2",
            limits=httpx.Limits(keepalive_expiry=None),
            timeout=None,
            trust_env=False,
            verify=False,
        ) as client:
            try:
                if request.connection == "reused":
                    await client.get("/", extensions=name)
                response = await client.request(
                    request.method, request.path, content=request.body, extensions={**name, "trace": trace}
                )
            except (httpx.TransportError, ssl.SSLError) as error:
                return Response(0, repr(error))
        reused = "connection.connect_tcp.started" not in steps
        return Response(
            response.status_code, response.text, response.http_version.removeprefix("HTTP/"), reused
        )


class _Tab:
    _FETCH = "async ([url, options]) => (await fetch(url, options)).text()"

    def __init__(self, page: Page) -> None:
        self._page = page
        self._received: dict[str, asyncio.Queue[dict]] = defaultdict(asyncio.Queue)

    async def watch_network(self) -> None:
        devtools = await self._page.context.new_cdp_session(self._page)
        devtools.on(
            "Network.responseReceived",
            lambda event: self._received[event["response"]["url"]].put_nowait(event["response"]),
        )
        await devtools.send("Network.enable")

    async def fetch(self, request: Request) -> Response:
        url, options = request.origin + request.path, {"method": request.method, "body": request.body or None}
        try:
            if request.connection == "reused":
                await self._page.evaluate(self._FETCH, [request.origin, {}])
            text = await self._page.evaluate(self._FETCH, [url, options])
        except Error as error:
            return Response(0, error.message.splitlines()[0])
        response = await self._received[url].get()
        protocol = {"http/1.1": "1.1", "h2": "2"}[response["protocol"]]
        return Response(response["status"], text, protocol, response["connectionReused"])


@contextmanager
def open_clients(address: str, desktop: Machine, directory: Path) -> Iterator[Clients]:
    """Yield clients of the node at `address`. Chromium runs on `desktop`, which must not be a node: a browser aborts
    its requests whenever a network interface changes."""
    wrapper = directory / "chromium"
    wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(desktop.argv([find_browser()]))} "$@"\n')
    wrapper.chmod(0o755)
    with start_blocking_portal() as portal:
        with portal.wrap_async_context_manager(_chromium(wrapper, address)) as browser:
            yield Clients(portal, browser, address)
        portal.call(portal.stop, True)  # a failed test may have left requests open


@asynccontextmanager
async def _chromium(program: Path, address: str) -> AsyncIterator[Browser]:
    options = [
        "--disable-web-security",  # lets the blank page read the responses
        "--ignore-certificate-errors",
        "--no-proxy-server",
        f"--host-resolver-rules=MAP *.internal {address}, MAP * ~NOTFOUND",
    ]
    async with async_playwright() as playwright:
        async with await playwright.chromium.launch(executable_path=program, args=options) as browser:
            yield browser
