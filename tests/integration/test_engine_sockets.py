"""The Engine API's listeners: access control by address and certificate, and clients that only hold a connection
open."""

import asyncio
import ssl
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp
import pytest

from engine_api import main
from engine_api.http.request import Backend
from manager.sockets.engine import EngineSockets
from pyswarm.client import Client
from pyswarm.host import nodeconfig
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Cluster, Grant, User
from pyswarm.plumbing.clock import SystemClock
from pyswarm.transport import pki
from pyswarm.transport.local_socket import listen
from pyswarm.transport.pki import Subject
from tests.lane import free_port
from tests.unit.cli_manager import CliManager
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

ROOT = pki.create_root(time.time())


def certificate(directory: Path, subject: Subject) -> tuple[Path, Path]:
    """Files with a new certificate of the cluster's CA, and its key."""
    pair = pki.issue(ROOT, subject, time.time())
    files = directory / f"{subject.role}.pem", directory / f"{subject.role}.key"
    for file, data in zip(files, (pair.cert, pair.key), strict=True):
        file.write_bytes(data)
    return files


@asynccontextmanager
async def opened(directory: Path) -> AsyncGenerator[NodeConfig]:
    """Open the sockets, with addresses for remote clients and for Prometheus."""
    config = NodeConfig(
        node_id="m",
        cluster_id="c",
        state_dir=str(directory),
        run_dir=str(directory),
        docker_addr=f"127.0.0.1:{free_port()}",
        metrics_addr=f"127.0.0.1:{free_port()}",
    )
    config.certs.mkdir()
    (config.certs / "ca.pem").write_bytes(ROOT.cert)
    for file, name in zip(
        certificate(directory, Subject("m", "manager", "c")), ("node.pem", "node.key"), strict=True
    ):
        file.rename(config.certs / name)
    nodeconfig.save(config)
    eve = User(id="eve", name="eve", grants=(Grant(),))
    with CliManager(directory, objects=[Cluster(id="c", users=(eve,))]):
        there = EngineSockets(config, f"unix:{config.socket}")
        await there.start()
        try:
            yield config
        finally:
            await there.stop()
    assert not config.docker_socket.exists()


async def test_remote_clients_need_the_certificate_of_a_context(tmp_path: Path) -> None:
    async with opened(tmp_path) as config, aiohttp.ClientSession() as http:

        async def status(
            role: pki.Role | None, name: str = "x", ask: str = "GET", path: str = "services"
        ) -> int:
            context = ssl.create_default_context(cadata=ROOT.cert.decode())
            if role is not None:
                context.load_cert_chain(*certificate(tmp_path, Subject(name, role, "c")))
            url = f"https://{config.docker_addr}/{path}"
            async with http.request(ask, url, json={}, ssl=context) as response:
                return response.status

        assert await status("client") == 200
        assert await status("worker") == 403
        assert await status("manager") == 403
        with pytest.raises(aiohttp.ClientError):
            await status(None)
        # A user's certificate is limited to that user's role.
        assert await status("user", "eve") == 200
        assert await status("user", "eve", "POST", "secrets/create") == 403
        assert await status("user", "eve", "POST", "session") == 403
        assert await status("user", "somebody") == 403


async def test_prometheus_has_an_address_of_its_own(tmp_path: Path) -> None:
    async with opened(tmp_path) as config, aiohttp.ClientSession() as http:
        async with http.get(f"http://{config.metrics_addr}/metrics") as answer:
            assert "swarm_manager_services_total 0.0" in (await answer.text()).splitlines()


@asynccontextmanager
async def served(directory: Path) -> AsyncGenerator[tuple[str, asyncio.Task[None]]]:
    """Run the server without the manager that normally starts it. Yields its socket and its task."""
    path = directory / "docker.sock"
    config = NodeConfig(node_id="m", cluster_id="c", run_dir=str(directory))
    with CliManager(directory), listen(path, None) as listening:
        async with Client.local(config.socket) as client, asyncio.timeout(DEADLINE):
            server = main.Server(Backend(client, config, SystemClock()), {"local": listening})
            running = asyncio.create_task(server.run())
            yield str(path), running
            running.cancel()
            await asyncio.wait([running])


async def test_an_idle_connection_without_a_request_is_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    hang_up, due = main._hang_up, asyncio.Queue()
    monkeypatch.setattr(main, "HANDSHAKE_TIMEOUT", 0.05)
    # A connection's time is up only once the test has sent what it meant to send.
    monkeypatch.setattr(main, "_hang_up", lambda *arguments: due.put_nowait(arguments))
    async with served(tmp_path) as (path, _):
        async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(path)) as http:
            async with http.get("http://docker/events") as events:
                hang_up(*await due.get())
                for sent in (b"", b"GET /_ping HTTP/1.1\r\nX-Slow: "):
                    reader, writer = await asyncio.open_unix_connection(path)
                    writer.write(sent)
                    hang_up(*await due.get())
                    assert await reader.read() == b""
                    writer.close()
                assert not events.content.at_eof() and not events.content.exception(), (
                    "a stream without events was taken for a silent client"
                )


async def test_the_server_exits_when_it_has_no_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    was_used, connected, periods = main.Server._was_used, asyncio.Event(), asyncio.Queue()

    async def once_connected(*arguments) -> bool:
        await connected.wait()
        periods.put_nowait(used := await was_used(*arguments))
        return used

    monkeypatch.setattr(main, "IDLE", 0.05)
    monkeypatch.setattr(main.Server, "_was_used", once_connected)
    async with served(tmp_path) as (path, running):
        async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(path)) as http:
            async with http.get("http://docker/events") as events:
                assert events.status == 200
                connected.set()
                for _ in range(3):
                    assert await periods.get() and not running.done(), (
                        "the server exits with a client connected"
                    )
        await running


async def test_a_stream_ends_with_its_client(tmp_path: Path) -> None:
    def answering() -> bool:
        return any("_handle_request" in repr(task.get_coro()) for task in asyncio.all_tasks())

    async with served(tmp_path) as (path, _):
        async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(path)) as http:
            events = await http.get("http://docker/events")
            assert answering()
            events.close()
            while answering():  # noqa: ASYNC110 - aiohttp has no event for a finished handler
                await asyncio.sleep(0.01)
