"""Attaches clients to the streams of a container's main process, over a raw connection or a WebSocket."""

import asyncio
from collections import Counter
from collections.abc import Coroutine
from contextlib import aclosing, suppress
from dataclasses import replace

from aiohttp import web

from engine_api.containers.logs_stats import find, live, log_fragments
from engine_api.containers.view import Container
from engine_api.containers.watch import changes, follows
from engine_api.events.local_events import publish_container_event
from engine_api.http.request import Call, Route, done
from engine_api.http.streams import Connection, Socket
from pyswarm.api import ExecStart, LogsRequest
from pyswarm.api.node_commands import Resize
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.logs.batches import unpacked
from pyswarm.logs.ordering import in_batches, whole
from pyswarm.objects import Task, TaskState, terminal
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote import node_client
from pyswarm.remote.detach_keys import DETACH_KEYS, Keys
from pyswarm.remote.terminal_session import Session, TerminalUser
from pyswarm.specs import ContainerSpec

DISCONNECT_GRACE = 1.0
"""Seconds allowed, when an attached client disconnects, for its last input to reach the process and for the process's
reply to come back."""


class Attached:
    """The clients attached to each container, including those waiting for it to start."""

    def __init__(self) -> None:
        self._sessions: dict[str, list[Session]] = {}

    def add(self, container: str, session: Session) -> None:
        self._sessions.setdefault(container, []).append(session)

    def remove(self, container: str, session: Session) -> None:
        sessions = self._sessions[container]
        sessions.remove(session)
        if not sessions:
            del self._sessions[container]

    def sessions_of(self, container: str) -> list[Session]:
        return self._sessions.get(container, [])


KEY = web.AppKey("attached", Attached)


async def attach(call: Call) -> web.StreamResponse:
    """Attach to a container. If it is not running yet, attach as soon as it starts."""
    stream = call.flag("stream")
    container = await _attachable(call, stream=stream)
    wanted = {name for name in ("stdout", "stderr") if call.flag(name)}
    connection = Connection(call.request, terminal=container.spec.container.tty, wanted=wanted)
    await _join(call, container, connection, stream=stream)
    return connection.close()


async def attach_socket(call: Call) -> web.StreamResponse:
    """Attach over a WebSocket, for browsers. The output is not framed."""
    stream = call.flag("stream", True)
    container = await _attachable(call, stream=stream)
    socket = web.WebSocketResponse()
    await socket.prepare(call.request)
    await _join(call, container, Socket(socket), stream=stream)
    await socket.close()
    return socket


async def _attachable(call: Call, *, stream: bool) -> Container:
    """Return the container if it can be attached to. Raises NotFound or Conflict."""
    container = await find(call.client, call.part("id"))
    if stream:  # otherwise the request only reads the logs
        await call.require("operator", f"attach to {container.name}", container.stack)
    if not container.running and container.service is None:
        raise Conflict(f"container {container.name} is no longer running")
    Keys(call.text("detachKeys") or DETACH_KEYS)
    if container.state == "paused":
        raise Conflict(f"container {call.part('id')} is paused, unpause the container before attach")
    return container


async def _join(call: Call, container: Container, peer: TerminalUser, *, stream: bool) -> None:
    publish_container_event(call, container, "attach")
    logs = call.flag("logs")
    stdin = call.flag("stdin") and container.spec.container.open_stdin
    if stream and logs and container.running and container.has_log and not stdin:
        # A switch from the log to the process's streams would lose the output in between.
        await _follow_logs(call.client, container, peer)
    elif stream:
        await _join_process(call, container, peer, logs=logs, stdin=stdin)
    elif logs:
        await _replay_logs(call.client, container, peer)


async def _join_process(
    call: Call, container: Container, peer: TerminalUser, *, logs: bool, stdin: bool
) -> None:
    spec, session = container.spec.container, Session()
    keys = Keys(call.text("detachKeys") or DETACH_KEYS) if spec.tty else None
    attached = call.request.app[KEY]
    # The client has its response and may send `start`, which must find this session: await nothing before this line.
    attached.add(container.id, session)
    try:
        if logs and container.task is not None:
            await _replay_logs(call.client, container, peer)
        attached_client, since = CountingClient(peer), call.backend.clock.now()
        task = live(container) if container.running else await wait_for_start(call.client, container)
        if task is not None:
            request = ExecStart(task=task.id, attach=True, stdin=stdin, tty=spec.tty)
            with suppress(PyswarmError):  # it exited before we could attach: `start` and `wait` report how
                try:
                    await _run_session(
                        session.talk(call.client, request, attached_client, keys), attached_client, spec
                    )
                except Unavailable:
                    await _resume_from_logs(call.client, container, attached_client, since)
                if keys is not None and keys.complete:
                    publish_container_event(call, container, "detach")
    finally:
        attached.remove(container.id, session)


async def _run_session(
    session: Coroutine[None, None, int], attached_client: CountingClient, spec: ContainerSpec
) -> None:
    """Run an attach session until the container's process exits. If the container has neither `StdinOnce` nor a
    terminal, the session also ends shortly after the client closes its stdin, as in `echo x | docker attach`."""
    if spec.stdin_once or spec.tty:
        await session
        return
    async with run_concurrently(session, attached_client.input_ended.wait()) as (session_task, input_ended):
        await until_first(session_task, input_ended)
        await until_first(session_task, timeout=DISCONNECT_GRACE)
        if session_task.done():
            session_task.result()


class CountingClient:
    """Wraps an attached client, and counts the bytes sent to it on each stream."""

    def __init__(self, peer: TerminalUser) -> None:
        self._peer = peer
        self.sent: Counter[str] = Counter()
        self.input_ended = asyncio.Event()
        """Set when the client's input has ended."""

    async def write(self, stream: str, data: bytes) -> None:
        self.sent[stream] += len(data)
        await self._peer.write(stream, data)

    async def read(self) -> bytes:
        """Read the client's input (see `TerminalUser`)."""
        data = await self._peer.read()
        if not data:
            self.input_ended.set()
        return data


async def _resume_from_logs(
    client: Client, container: Container, attached_client: CountingClient, since: float
) -> None:
    """Continue the output from the container's logs after a leader change has cut the connection to the process."""
    known = Counter(attached_client.sent)
    now = await find(client, container.id)
    fragments = log_fragments(client, now, replace(_logs_of(now), follow=True, since=since))
    async with aclosing(in_batches(whole(fragments))) as batches:
        async for message in unpacked(batches):
            new = message.data[known[message.stream] :]
            known[message.stream] -= len(message.data) - len(new)
            if new:
                await attached_client.write(message.stream, new)


def _logs_of(container: Container) -> LogsRequest:
    standalone = container.service is not None
    return LogsRequest(services=(container.id,)) if standalone else LogsRequest(tasks=(container.id,))


async def _replay_logs(client: Client, container: Container, peer: TerminalUser) -> None:
    """Send the client the container's output so far."""
    async for message in client.logs(_logs_of(container)):
        if not message.warning:
            await peer.write(message.stream, message.data)


async def _follow_logs(client: Client, container: Container, peer: TerminalUser) -> None:
    """Send the client the container's stored and new output, until its process exits."""
    fragments = log_fragments(client, container, _logs_of(container), or_restart=True)
    async with aclosing(in_batches(fragments)) as batches:
        async for message in unpacked(batches):
            await peer.write(message.stream, message.data)


async def wait_for_start(client: Client, container: Container) -> Task | None:
    """Wait for the container's next task to become attachable and return it, or None if it never does."""
    known = container.task
    # A start or restart may be under way already.
    pending = known if known and not (known.status.started_at or terminal(known.status.state)) else None
    async with aclosing(changes(client, "task", "service", container.id)) as events:
        async for event in events:
            task = event.object.task
            if task is None:
                continue
            goes_ahead = (
                pending is not None and task.id == pending.id and task.desired_state <= TaskState.RUNNING
            )
            if not (goes_ahead or follows(task, known)):
                continue
            if event.action == "remove" or terminal(task.status.state):
                return None
            if task.status.state >= TaskState.STARTING:
                return task
    return None


async def resize(call: Call) -> web.Response:
    container, size = await find(call.client, call.part("id")), call.size()
    await call.require("operator", f"resize the terminal of {container.name}", container.stack)
    if not call.request.app[KEY].sessions_of(
        container.id
    ):  # a waiting client's session remembers the size itself
        request = Resize(task=live(container).id, rows=size[0], cols=size[1])
        with suppress(NotFound):  # the container has exited
            await node_client.ask(call.client, request, node=container.node)
    for session in call.request.app[KEY].sessions_of(container.id):
        await session.resize(*size)
    publish_container_event(call, container, "resize", height=call.text("h"), width=call.text("w"))
    return done()


ROUTES = (
    Route("POST", "/containers/{id}/attach", attach),
    Route("GET", "/containers/{id}/attach/ws", attach_socket),
    Route("POST", "/containers/{id}/resize", resize),
)
