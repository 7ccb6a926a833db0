"""Exec in running containers: POST /containers/ID/exec creates an exec instance, and /exec/ID/start runs it."""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from engine_api.containers.logs_stats import find, find_current, live
from engine_api.containers.view import Container
from engine_api.events.local_events import publish_container_event
from engine_api.http.request import Call, Route, done, json_response
from engine_api.http.streams import Connection
from engine_api.structs.fields import as_bool, as_int, as_list, as_object, as_text, as_texts
from pyswarm.api import FOLLOWED, ExecInputMessage, ExecStart
from pyswarm.api.node_commands import CheckUser
from pyswarm.client import Client
from pyswarm.docker.container_state import not_started
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.objects import Task
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import Background, run_concurrently, until_first
from pyswarm.remote import node_client
from pyswarm.remote.detach_keys import DETACH_KEYS, Keys
from pyswarm.remote.terminal_session import Session
from pyswarm.rules.secrets.values import hide_text

MAX_EXECS = 1_000
"""Number of exec instances remembered, with their exit codes."""
NOT_STARTED = 126
"""Exit code of a command that its node refused to start."""
AFTER_THE_HEAD = 0.2
"""Seconds to wait between sending the response headers and writing an error, because docker-py loses data that arrives
together with the headers."""
_ATTACHED = {"stdout": "AttachStdout", "stderr": "AttachStderr"}


@dataclass(slots=True)
class Exec:
    """An exec instance, before, during and after its run."""

    id: str
    container: Container
    start: ExecStart
    keys: str
    streams: Sequence[str]
    """The streams (stdout, stderr) that the client attaches to."""
    session: Session = field(default_factory=Session)
    running: bool = False
    exit_code: int | None = None


class Execs:
    """The exec instances created through this manager. Like dockerd's, they are kept only in memory."""

    def __init__(self) -> None:
        self._detached = Background()
        self._execs: OrderedDict[str, Exec] = OrderedDict()
        self._ids = RandomIds()

    def add(self, container: Container, start: ExecStart, keys: str, streams: Sequence[str]) -> Exec:
        instance = Exec(self._ids.new_id(), container, start, keys, streams)
        self._execs[instance.id] = instance
        while len(self._execs) > MAX_EXECS:
            self._execs.popitem(last=False)
        return instance

    async def detach(self, call: Call, instance: Exec) -> None:
        """Start a detached command, which keeps running without this process. Returns once it is running or has failed
        to start."""
        started = asyncio.Event()
        work = self._detached.start(_run_detached(call, instance, started), f"exec {instance.id}")
        instance.running = True
        async with run_concurrently(started.wait()) as (waiting,):
            await until_first(work, waiting)
        if work.done():
            work.result()

    def active_ids(self, id: str) -> list[str]:
        """Return the ids of the container's exec instances that have not exited."""
        return [
            each.id for each in self._execs.values() if each.container.id == id and each.exit_code is None
        ]

    def get(self, id: str) -> Exec:
        found = self._execs.get(id)
        if found is None:
            raise NotFound(f"No such exec instance: {id}")
        return found


KEY = web.AppKey("execs", Execs)


async def create(call: Call) -> web.Response:
    container = await find_current(call.client, call.part("id"))
    await call.require("operator", f"exec in {container.name}", container.stack)
    task = live(container)
    if task.status.paused:
        raise Conflict(f"container {container.name} is paused, unpause the container before exec")
    body = as_object(await call.body(), "body")
    argv = as_texts(body.get("Cmd"), "Cmd")
    if not argv:
        raise Invalid("No exec command specified")
    size = _size(body.get("ConsoleSize"))
    start = ExecStart(
        task=task.id,
        argv=argv,
        env=as_texts(body.get("Env"), "Env"),
        user=as_text(body.get("User"), "User"),
        working_dir=as_text(body.get("WorkingDir"), "WorkingDir"),
        tty=as_bool(body.get("Tty"), "Tty"),
        stdin=as_bool(body.get("AttachStdin"), "AttachStdin"),
        privileged=as_bool(body.get("Privileged"), "Privileged"),
        rows=size[0],
        cols=size[1],
    )
    if start.user and (problem := await _user_problem(call.client, task, start.user)):
        raise Invalid(problem)
    keys = as_text(body.get("DetachKeys"), "DetachKeys")
    Keys(keys or DETACH_KEYS)
    streams = [name for name, key in _ATTACHED.items() if as_bool(body.get(key), key)]
    instance = call.request.app[KEY].add(container, start, keys, streams)
    publish_container_event(call, container, f"exec_create: {_event_command(argv)}", execID=instance.id)
    return json_response({"Id": instance.id}, 201)


async def _user_problem(client: Client, task: Task, user: str) -> str:
    """Ask the container's node whether the `user` of a `docker exec` is valid in the container. Returns the error text,
    or "" if the user is valid or the node does not answer. An invalid user is then reported when the exec starts."""
    with suppress(PyswarmError):
        return await node_client.ask(client, CheckUser(task=task.id, user=user), node=task.node_id)
    return ""


def _event_command(argv: Sequence[str]) -> str:
    """Format a command as Docker's exec events do, always with a space after the program, but hide its arguments."""
    return f"{argv[0]} {hide_text(' '.join(argv[1:]))}"


def _size(value: object) -> tuple[int, int]:
    """Parse a ConsoleSize into (rows, columns)."""
    found = as_list(value, "ConsoleSize")
    return (as_int(found[0], "ConsoleSize"), as_int(found[1], "ConsoleSize")) if len(found) == 2 else (0, 0)


async def _requested(call: Call) -> Exec:
    """Return the exec instance that the path names. Its id is no secret: `docker inspect` shows it to viewers."""
    instance = call.request.app[KEY].get(call.part("id"))
    await call.require("operator", "use this exec instance", instance.container.stack)
    return instance


async def start(call: Call) -> web.StreamResponse:
    instance = await _requested(call)
    body = as_object(await call.body(), "body")
    if instance.running or instance.exit_code is not None:
        text = f"exec {instance.id} has already run"
        if as_bool(body.get("Detach"), "Detach"):
            raise Conflict(text)
        second = Connection(call.request, terminal=as_bool(body.get("Tty"), "Tty"))  # Watchtower starts twice
        await second.write("stdout", f"{text}\r\n".encode())
        return second.close()
    live(await find(call.client, instance.container.id))
    publish_container_event(
        call, instance.container, f"exec_start: {_event_command(instance.start.argv)}", execID=instance.id
    )
    if all(size := _size(body.get("ConsoleSize"))):
        await instance.session.resize(*size)
    if as_bool(body.get("Detach"), "Detach"):
        await call.request.app[KEY].detach(call, instance)
        return done()
    # This Tty decides whether the output is framed; whether the command has a terminal was set at create.
    connection = Connection(call.request, terminal=as_bool(body.get("Tty"), "Tty"), wanted=instance.streams)
    instance.running = True
    keys = Keys(instance.keys or DETACH_KEYS) if instance.start.tty else None
    try:
        instance.exit_code = await instance.session.talk(call.client, instance.start, connection, keys)
        if keys is not None and keys.complete:
            publish_container_event(call, instance.container, "exec_detach", execID=instance.id)
    except PyswarmError as error:  # the status has already been sent
        instance.exit_code = None if isinstance(error, Unavailable) else NOT_STARTED
        await asyncio.sleep(AFTER_THE_HEAD)
        await connection.write(next(iter(instance.streams), ""), f"{error}\r\n".encode())
    finally:
        instance.running = False
        instance.exit_code = 137 if instance.exit_code is None else instance.exit_code
        publish_container_event(
            call, instance.container, "exec_die", execID=instance.id, exitCode=str(instance.exit_code)
        )
    return connection.close()


async def _run_detached(call: Call, instance: Exec, started: asyncio.Event) -> None:
    """Run a detached command, setting `started` when it starts and recording its exit code."""

    async def inputs() -> AsyncIterator[ExecInputMessage]:
        yield ExecInputMessage(start=instance.start, kind="start")
        yield ExecInputMessage(kind="detach", data=FOLLOWED)
        await asyncio.Event().wait()

    try:
        async with aclosing(call.client.exec(inputs())) as messages:
            async for message in messages:
                started.set()
                if message.kind == "exit":
                    instance.exit_code = int(message.data or b"0")
                    return
    except Invalid as error:
        instance.exit_code = not_started(str(error))
        raise
    finally:
        instance.running = False
        if instance.exit_code is not None:
            publish_container_event(
                call, instance.container, "exec_die", execID=instance.id, exitCode=str(instance.exit_code)
            )


async def resize(call: Call) -> web.Response:
    instance = await _requested(call)
    size = call.size()
    live(await find(call.client, instance.container.id))
    await instance.session.resize(*size)
    return done()


async def inspect(call: Call) -> web.Response:
    instance = await _requested(call)
    return json_response(_exec_json(instance))


def _exec_json(instance: Exec) -> dict[str, Any]:
    start = instance.start
    return {
        "ID": instance.id,
        "Running": instance.running,
        "ExitCode": instance.exit_code,
        "ProcessConfig": {
            "tty": start.tty,
            "entrypoint": start.argv[0],
            "arguments": list(start.argv[1:]),
            "privileged": start.privileged,
            "user": start.user,
        },
        "OpenStdin": start.stdin,
        "OpenStderr": "stderr" in instance.streams,
        "OpenStdout": "stdout" in instance.streams,
        "CanRemove": False,
        "ContainerID": instance.container.docker_id,
        "DetachKeys": instance.keys,
        "Pid": 0,
    }


ROUTES = (
    Route("POST", "/containers/{id}/exec", create),
    Route("POST", "/exec/{id}/start", start),
    Route("POST", "/exec/{id}/resize", resize),
    Route("GET", "/exec/{id}/json", inspect),
)
