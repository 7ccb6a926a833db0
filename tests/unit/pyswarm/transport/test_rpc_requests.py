"""A request stream ends with its call, and its cleanup still runs."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Any

import grpc.aio
import pytest

from pyswarm.api import ExecInputMessage, ExecOutputMessage, LogsRequest, RemoveRequest, methods
from pyswarm.errors import Invalid, Unavailable
from pyswarm.transport.rpc import SERVER_OPTIONS, Peer, Stub, add_servicer, channel, identify_local
from tests.servicers import faked
from tests.unit.timing import DEADLINE, NEVER


class Handler:
    """Responds once, and then waits for the last request."""

    def __getattr__(self, name: str) -> Any:
        return self.exec

    async def exec(
        self, messages: AsyncIterator[ExecInputMessage], peer: Peer
    ) -> AsyncIterator[ExecOutputMessage]:
        yield ExecOutputMessage(kind="stdout")
        async for message in messages:
            if message.kind == "last":
                return


class Requests:
    """Yields one request, and then blocks for a long time."""

    def __init__(self) -> None:
        self.over = asyncio.Event()

    async def __call__(self) -> AsyncGenerator[ExecInputMessage]:
        try:
            yield ExecInputMessage()
            await asyncio.Event().wait()
        finally:
            self.over.set()


@asynccontextmanager
async def served() -> AsyncGenerator[tuple[grpc.aio.Server, Stub]]:
    server = grpc.aio.server(options=SERVER_OPTIONS)
    port = server.add_insecure_port("127.0.0.1:0")
    add_servicer(server, "Control", faked("Control", Handler()), identify_local)
    await server.start()
    opened = channel(f"ipv4:127.0.0.1:{port}")
    try:
        yield server, Stub(opened)
    finally:
        await opened.close(None)
        await server.stop(None)


@pytest.mark.parametrize("lost", [True, False])
async def test_requests_end_with_their_call(lost: bool) -> None:
    """Otherwise the generator of the requests would keep running without a reader. The same applies when the connection
    is lost."""
    requests = Requests()
    async with served() as (server, stub):
        async with aclosing(stub.duplex(methods.EXEC, requests())) as answers:
            await anext(answers)
            if lost:
                await server.stop(None)
                with pytest.raises(Unavailable):
                    await anext(answers)
        async with asyncio.timeout(DEADLINE):
            await requests.over.wait()


async def test_cleanup_after_the_last_request_runs_although_the_call_has_ended(monkeypatch) -> None:
    """For example, a node reports a command's result and then removes what it had set up for the command."""
    monkeypatch.setattr("pyswarm.transport.rpc.CLEANUP_GRACE", NEVER)
    over, done = asyncio.Event(), asyncio.Event()

    async def requests() -> AsyncGenerator[ExecInputMessage]:
        yield ExecInputMessage(kind="last")
        await over.wait()
        await asyncio.sleep(0.05)
        done.set()

    async with served() as (_, stub), asyncio.timeout(DEADLINE):
        async for _ in stub.duplex(methods.EXEC, requests()):
            pass
        over.set()
        await done.wait()


async def test_a_request_that_cannot_be_encoded_is_an_error_and_is_not_sent_empty() -> None:
    async def requests() -> AsyncGenerator[ExecInputMessage]:
        yield ExecInputMessage(kind="\udcff")

    async with served() as (_, stub):
        with pytest.raises(Invalid, match="cannot be sent"):
            await stub.unary(methods.REMOVE, RemoveRequest(kind="service", ref="\udcff"))
        with pytest.raises(Invalid, match="out of range"):
            await anext(stub.stream(methods.LOGS, LogsRequest(tail=10**20)))
        with pytest.raises(Invalid, match="cannot be sent"):
            [answer async for answer in stub.duplex(methods.EXEC, requests())]
