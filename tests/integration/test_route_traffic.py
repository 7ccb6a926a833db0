"""What the agent concludes from a task's real sockets: whether its port is open, and whether requests remain."""

import asyncio
import os
import socket
import ssl
from pathlib import Path

import pytest

from node_agent.runtime.connections import has_outside_client
from node_agent.runtime.listeners import closed_port
from tests.integration.proxy_rig import certificate, plain, running, service
from tests.unit.timing import DEADLINE, until

pytestmark = pytest.mark.root


@pytest.mark.parametrize(
    ("host", "dual_stack", "shown"),
    [
        ("0.0.0.0", False, ""),
        ("127.0.0.2", False, ""),
        ("::", True, ""),
        ("::", False, "[::]"),
        ("::1", False, "[::1]"),
        ("127.0.0.1", False, "127.0.0.1"),
        ("::ffff:127.0.0.1", True, "127.0.0.1"),
    ],
)
def test_a_port_must_be_open_at_the_address_of_the_task(host: str, dual_stack: bool, shown: str) -> None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((host, 0), family=family, dualstack_ipv6=dual_stack) as server:
        port = server.getsockname()[1]
        cause = closed_port(os.getpid(), "127.0.0.2", [port])
    assert (cause.text if cause else "") == (shown and f"listens on {shown}:{port} only")


@pytest.mark.parametrize("reload", [False, True])
async def test_a_removed_task_keeps_only_connections_with_requests(tmp_path: Path, reload: bool) -> None:
    async with running(tmp_path) as rig, asyncio.timeout(DEADLINE):
        idle, busy, new = [await rig.app(name) for name in ("idle", "busy", "new")]
        finish = asyncio.Event()

        async def body():
            yield b"first"
            await finish.wait()

        await rig.serve(service("a", [plain("a.test")], idle), service("b", [plain("b.test")], busy))
        await asyncio.gather(*(rig.seen("a.test") for _ in range(8)))
        upload = asyncio.create_task(rig.seen("b.test", method="POST", data=body()))
        await until(lambda: busy.seen)
        pid = rig.pid
        await rig.serve(
            service("a", [plain("a.test", sticky=reload)], new), service("b", [plain("b.test")], new)
        )
        assert (rig.pid != pid) == reload
        await until(lambda: not has_outside_client(os.getpid(), [idle.port], ()))
        assert has_outside_client(os.getpid(), [busy.port], ())
        assert not has_outside_client(os.getpid(), [busy.port], ["127.0.0.2/8"]), "other tasks do not count"
        finish.set()
        assert (await upload)["task"] == "busy"
        await until(lambda: not has_outside_client(os.getpid(), [busy.port], ()))


@pytest.mark.parametrize("kind", ["https", "rejects the name", "http", "silent"])
async def test_an_https_port_must_answer_in_tls(tmp_path: Path, kind: str) -> None:
    class Application(asyncio.Protocol):
        def connection_made(self, transport):
            transport.write(b"HTTP/1.1 400 Bad Request\r\n\r\n" if kind == "http" else b"")

    own, context = certificate("localhost"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "task.pem").write_bytes(own.chain.encode() + own.key)
    context.load_cert_chain(tmp_path / "task.pem")
    if kind == "rejects the name":
        context.sni_callback = lambda *_: ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
    tls = None if kind in ("http", "silent") else context
    async with await asyncio.get_running_loop().create_server(Application, "127.0.0.2", 0, ssl=tls) as server:
        port = server.sockets[0].getsockname()[1]
        cause = await asyncio.to_thread(closed_port, os.getpid(), "127.0.0.2", [port], [port])
    assert (cause and cause.text) == (None if tls else f"does not serve HTTPS on port {port}")
