"""The agent's proxy with the real HAProxy on free ports, and web servers on loopback in place of tasks."""

import asyncio
import datetime
import os
import socket
import ssl
import subprocess
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp
from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from yarl import URL

from node_agent.network.port_owners import sockets
from node_agent.proxy.service import Proxy
from pyswarm.objects import ProxyCertificate, ProxyReport, ProxyService, ProxyTable, ProxyTarget
from pyswarm.plumbing.concurrency import end
from pyswarm.specs import PortConfig, Route
from tests import lane

PORTS = (lane.FIRST_PORT + 898, lane.FIRST_PORT + 899)
"""Below the ports that the kernel gives to clients, so that no connection takes one while the proxy is stopped."""


def certificate(*names: str, id: str = "") -> ProxyCertificate:
    """Return a self-signed certificate, with the empty lines that files often have."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"test {x509.random_serial_number()}")])
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    made = (
        x509.CertificateBuilder(
            subject, subject, key.public_key(), x509.random_serial_number(), now - day, now + day
        )
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    return ProxyCertificate(
        id=id or names[0],
        names=names,
        chain=made.public_bytes(pem).decode() + "\r\n\r\n",
        key=key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
    )


def plain(address: str, **options) -> Route:
    host, _, path = address.partition("/")
    return Route(host=host, path=f"/{path}", **{"tls": "off", **options})


@dataclass
class App:
    """A task that describes each request, and misbehaves at some paths."""

    name: str
    port: int = 0
    seen: list[str] = field(default_factory=list)
    connections: list[asyncio.Transport] = field(default_factory=list)
    """The connection of each request."""
    drops: bool = False
    """Whether it closes the connection instead of responding."""
    status: int = 200

    def target(self, weight: int = 100) -> ProxyTarget:
        return ProxyTarget(task_id=self.name, address="127.0.0.1", port=self.port, weight=weight)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.seen.append(request.method)
        self.connections.append(request.transport)
        if self.drops or request.path == "/drop":
            request.transport.close()
        if request.path == "/ws":
            stream = web.WebSocketResponse()
            await stream.prepare(request)
            async for message in stream:
                await stream.send_str(message.data)
            return stream
        if request.path == "/events":
            events = web.StreamResponse(
                headers={"Content-Type": request.query.get("type", "text/event-stream")}
            )
            await events.prepare(request)
            await events.write(b"data: first\n\n")
            while "busy" in request.query:
                await asyncio.sleep(0.05)
                await events.write(b"data: more\n\n")
        if request.path in ("/events", "/silent"):
            await asyncio.Event().wait()
        headers = {name.lower(): ",".join(request.headers.getall(name)) for name in request.headers}
        body = {"task": self.name, "path": request.raw_path, "size": len(await request.read()), **headers}
        return web.json_response(
            body, status=self.status, content_type=request.query.get("type", "application/json")
        )


def service(name: str, routes: list[Route], *targets: ProxyTarget | App, **more) -> ProxyService:
    found = tuple(each.target() if isinstance(each, App) else each for each in targets)
    return ProxyService(service_id=name, name=name, routes=tuple(routes), targets=found, **more)


async def _direct(endpoints):
    return {endpoint: endpoint for endpoint in endpoints}


class Loopback(aiohttp.abc.AbstractResolver):
    """Resolves every name to one address."""

    def __init__(self, address: str) -> None:
        self._found = {"host": address, "family": socket.AF_INET6 if ":" in address else socket.AF_INET}

    async def resolve(self, host, port=0, family=socket.AF_INET):
        return [{"hostname": host, "port": port, "proto": 0, "flags": 0, **self._found}]

    async def close(self) -> None:
        pass


def client(address: str = "127.0.0.1", **options) -> aiohttp.ClientSession:
    """Return a client that never repeats a request, so that it shows each one that the proxy loses."""
    connector = aiohttp.TCPConnector(resolver=Loopback(address), **options)
    session = aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar())
    session._retry_connection = False
    return session


class Rig:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.log = directory / "log" / "access.log"
        self.client = client()
        self._runners: list[web.BaseRunner] = []
        self.start_agent()

    def start_agent(self) -> None:
        self.proxy = Proxy(self.directory / "proxy", self.log, _direct, PORTS)
        self._running = asyncio.create_task(self.proxy.run())

    async def stop_agent(self) -> None:
        if self._running.done() and not self._running.cancelled():
            self._running.result()
        await end(self._running)

    async def reconnect(self, address: str = "127.0.0.1") -> None:
        await self.client.close()
        self.client = client(address)

    @property
    def pid(self) -> int:
        return self.proxy._haproxy.pid

    async def app(self, name: str) -> App:
        app, listener = App(name), socket.create_server(("127.0.0.1", 0))
        runner = web.ServerRunner(web.Server(app.handle, handler_cancellation=True), shutdown_timeout=0.1)
        await runner.setup()
        await web.SockSite(runner, listener).start()
        self._runners.append(runner)
        app.port = listener.getsockname()[1]
        return app

    async def serve(self, *services: ProxyService, **more) -> ProxyReport:
        self.proxy.take(ProxyTable(complete=True, services=services, **more))
        while not await self.proxy.settled():
            assert not self._running.done(), self._running.exception()
        return self.proxy._report

    async def report(self, wanted: Callable[[ProxyReport], object]) -> ProxyReport:
        async with asyncio.timeout(60):
            while not wanted(self.proxy._report):
                await self.proxy._reported.wait()
        return self.proxy._report

    def url(self, address: str, scheme: str = "http") -> str:
        host, _, path = address.partition("/")
        return f"{scheme}://{host}:{PORTS[scheme == 'https']}/{path}"

    async def fetch(
        self, address: str, method: str = "GET", trust: ProxyCertificate | None = None, **options
    ):
        """Send a request, over HTTPS if there is a certificate to trust. Returns the response, already read."""
        url = URL(self.url(address, "https" if trust else "http"), encoded=True)
        context = ssl.create_default_context(cadata=trust.chain) if trust else True
        response = await self.client.request(method, url, ssl=context, allow_redirects=False, **options)
        await response.read()
        return response

    async def seen(self, address: str, **options) -> dict:
        """Send a request, and return the task's description of it."""
        response = await self.fetch(address, **options)
        assert response.status == 200, await response.text()
        return await response.json()


@asynccontextmanager
async def running(directory: Path) -> AsyncGenerator[Rig]:
    rig = Rig(directory)
    try:
        yield rig
    finally:
        await rig.client.close()
        await rig.stop_agent()
        await rig.proxy.remove()
        for runner in rig._runners:
            await runner.cleanup()


REFUSING = ProxyTarget(task_id="refusing", address="127.0.0.1", port=1)


async def curl(rig, address, *arguments):
    host = address.partition("/")[0]
    process = await asyncio.create_subprocess_exec(
        *("curl", "-sk", "--noproxy", "*", "--resolve", f"{host}:{PORTS[1]}:127.0.0.1", "-o", "/dev/null"),
        *("-w", "%{http_version} %{http_code}", *arguments, rig.url(address, "https")),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
    )
    return (await process.communicate())[0].decode()


async def send_raw(*parts: str, port: int = PORTS[0]) -> str:
    """Send a request exactly as it is written, and return all that arrives until the connection closes."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write("".join(parts).encode())
        return (await asyncio.wait_for(reader.read(), 60)).decode()


def stopping(pid):
    """Return whether the process has closed its listening sockets."""
    listeners = {f"socket:[{n}]" for n in sockets(PortConfig(target_port=0, published_port=PORTS[0]))}
    return not listeners & {
        os.path.realpath(fd).rpartition("/")[2] for fd in Path(f"/proc/{pid}/fd").iterdir()
    }
