"""The kinds of rows in the access table: how each sends its request, and tells a refusal from other answers."""

import asyncio
import dataclasses
import json
import re
from contextlib import AsyncExitStack, aclosing, closing
from dataclasses import KW_ONLY, dataclass
from string import Template
from types import SimpleNamespace

import aiohttp
import grpc.aio
from yarl import URL

from pyswarm import api
from pyswarm.api import methods
from pyswarm.errors import NotFound, PermissionDenied, PyswarmError, UnknownRequest, Unreachable
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.plumbing.message import own_fields
from tests.unit.access.cluster import NODE, REGISTRATION, until

CALLERS = ("viewer", "owner", "neighbour", "operator", "admin", "worker", "nobody")
"""The columns of the table."""
OK, REFUSED, NOT_FOUND, ERROR = "ok", "refused", "not found", "error"
"""An answer is one of these, with its text."""
REFUSAL = "may not|has no role|is not allowed"


@dataclass
class Row:
    expected: str
    _: KW_ONLY
    fails: str = ""
    """Text of the error with which the request ends for those who are allowed to make it."""
    waits: bool = False
    """Whether the answer waits for a container. The request then counts as allowed once it writes to the store."""
    deployer: str = ""
    """The symbol for a deployer of shop, if she is more than its viewer."""

    @property
    def for_deployer(self):
        """The symbols that a deployer of shop may get. By default, she is refused whatever a viewer is."""
        viewer, owner, *_ = self.expected.split()
        return {self.deployer} if self.deployer else {owner} if viewer == "+" else {"-", "?", "0"}

    @property
    def refused(self):
        """The callers who may not send the request."""
        return {name for name, symbol in zip(CALLERS, self.expected.split(), strict=False) if symbol == "-"}


async def attempt(cluster, row, caller):
    """Send a request to the sample objects, and return the kind of answer, its text, and whether it had an effect."""
    await cluster.restore()
    async with asyncio.timeout(60):
        if row.waits:
            async with run_concurrently(row.send(cluster, caller), until(cluster.store_written)) as (
                answer,
                effect,
            ):
                await until_first(answer, effect)
                kind, text = answer.result() if answer.done() else (OK, "")
        else:
            kind, text = await row.send(cluster, caller)
    if kind == ERROR and cluster.agent_reached():  # the scripted agent carries nothing out
        kind = OK
    return kind, text, cluster.store_written() or cluster.agent_reached()


def filled(value, values):
    """Replace `$name` in all the texts of a request."""
    if isinstance(value, str):
        return Template(value).substitute(values)
    if isinstance(value, dict):
        return {key: filled(item, values) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(filled(item, values) for item in value)
    if dataclasses.is_dataclass(value):
        fields = {field.name: filled(getattr(value, field.name), values) for field in own_fields(value)}
        return dataclasses.replace(value, **fields)
    return value


@dataclass
class Rpc(Row):
    name: str
    request: object = dataclasses.field(default_factory=api.Empty)

    async def send(self, cluster, caller):
        method = methods.METHOD[self.name]
        async with AsyncExitStack() as stack:
            values = {**cluster.values, "session": "of another node"}
            if caller.name == "worker" and method.service == "Dispatcher":
                session = caller.api.stream(methods.SESSION, REGISTRATION)
                await stack.enter_async_context(aclosing(session))
                values["session"] = (await anext(session)).session_id
                cluster.forget_effects()
            request = filled(self.request, values)
            try:
                return await _call(caller.api, method, request, cluster.render)
            except Unreachable:  # the TLS handshake needs a certificate, except on the join port
                assert caller.name == "nobody"
                return await _call(caller.join, method, request, cluster.render)


def _continues(request, message):
    """Return whether a stream has more to say about the present or the past."""
    if isinstance(request, api.EventsRequest):
        return message.action != ("replayed" if request.marked else "synced")
    return isinstance(request, api.LogsRequest | api.NodeCommand)


async def _call(stub, method, request, render):
    async def requests():
        yield request

    try:
        if not method.server_stream:
            return OK, render(await stub.unary(method, request))
        stream = stub.duplex(method, requests()) if method.client_stream else stub.stream(method, request)
        async with aclosing(stream):
            messages = []
            async for message in stream:
                messages.append(message)
                if not _continues(request, message):
                    break
            return OK, render(messages)
    except Unreachable:
        raise
    except PermissionDenied as error:
        return REFUSED, str(error)
    except PyswarmError as error:
        if isinstance(error, UnknownRequest):  # the port does not serve it
            return REFUSED, str(error)
        return NOT_FOUND if isinstance(error, NotFound) else ERROR, str(error)


@dataclass
class Verb(Row):
    name: str
    arguments: dict = dataclasses.field(default_factory=dict)

    async def send(self, cluster, caller):
        command = api.NodeCommand(node=NODE, verb=self.name, args=json.dumps(self.arguments), eof=True)
        return await Rpc("", "Control.Command", command).send(cluster, caller)


@dataclass
class Http(Row):
    """`name` is a method and a URL. The method `WS` opens a WebSocket."""

    name: str
    body: object = None
    headers: dict = dataclasses.field(default_factory=dict)
    to_the_end: bool = False
    """Whether a WebSocket's last message is its answer, instead of its first."""

    async def route(self, cluster):
        method, url = filled(self.name, cluster.values).split()
        request = SimpleNamespace(method={"WS": "GET"}.get(method, method), rel_url=URL(url))
        return (await cluster.apps[self.server].router.resolve(request)).route

    async def send(self, cluster, caller):
        method, url = filled(self.name, cluster.values).split()
        session, body = getattr(caller, self.server), filled(self.body, cluster.values)
        try:
            if method == "WS":
                async with session.ws_connect(url) as socket:
                    if self.to_the_end:
                        return _of_stream([message.data async for message in socket][-1])
                    return _of_stream(str((await socket.receive()).data))
            content = {"data": body} if isinstance(body, bytes) else {"json": body}
            async with session.request(method, url, headers=self.headers, **content) as response:
                if response.status == 101:
                    return await _call_buildkit(session, response.url) if url == "/grpc" else (OK, "")
                return _of_status(response.status, await _read(response))
        except aiohttp.WSServerHandshakeError as error:
            return _of_status(error.status, "")
        except aiohttp.ClientConnectionError as error:
            if (caller.name, self.server) != ("nobody", "engine"):
                raise
            return REFUSED, repr(error)  # the TLS handshake needs a certificate


async def _call_buildkit(session, url):
    """Every user may connect to /grpc, so the answer to a call shows who has access."""

    async def relay(*client):
        reader, writer = await asyncio.open_connection(url.host, url.port, ssl=session.connector._ssl)
        writer.write(b"POST /grpc HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
        await reader.readuntil(b"\r\n\r\n")
        await asyncio.gather(copy(reader, client[1]), copy(client[0], writer), return_exceptions=True)

    async def copy(reader, writer):
        with closing(writer):
            while data := await reader.read(4096):
                writer.write(data)

    # `async with` would wait for the relayed connection to end.
    with closing(await asyncio.start_server(relay, "127.0.0.1")) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with grpc.aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
            call = channel.unary_unary("/moby.buildkit.v1.Control/Info")(b"")
            return {"OK": OK, "PERMISSION_DENIED": REFUSED}[(await call.code()).name], await call.details()


async def _read(response):
    try:
        return (await response.read()).decode(errors="replace")
    except aiohttp.ClientPayloadError:
        return '{"error": "the stream was aborted"}'


def _of_status(status, text):
    if status < 400:
        return _of_stream(text)
    if re.search(REFUSAL, text):  # a refused pull is a 404, as in Docker
        return REFUSED, text
    return {401: REFUSED, 403: REFUSED, 404: NOT_FOUND}.get(status, ERROR), text


def _of_stream(text):
    """A stream that has begun reports an error as a message, which has only text."""
    if re.fullmatch(r'\{"failed":"revision \d+ of stack \S+ was removed"\}', text):
        return NOT_FOUND, text
    error = re.search(r'^\{"error(Detail)?":.*', text, re.MULTILINE)
    if error is None:
        return OK, text
    if re.search(REFUSAL, error[0]):
        return REFUSED, text
    return NOT_FOUND if re.search("no such|not found", error[0], re.IGNORECASE) else ERROR, text


class Engine(Http):
    server = "engine"


class Web(Http):
    server = "ui"
