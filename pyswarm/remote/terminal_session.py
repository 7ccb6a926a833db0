"""Connects a user to a process in a container: input, output and terminal size."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from dataclasses import replace
from typing import Protocol

from pyswarm.api import ExecInputMessage, ExecStart
from pyswarm.client import Client
from pyswarm.docker.container_state import state
from pyswarm.errors import Conflict, NoSuchObject, NotFound
from pyswarm.objects import Service, Task, TaskState
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote.detach_keys import Keys
from pyswarm.remote.log_lines import near


class TerminalUser(Protocol):
    """The user's side of a session with a process."""

    async def write(self, stream: str, data: bytes) -> None: ...

    async def read(self) -> bytes:
        """Return the next input, or b"" at its end."""
        ...


class Session:
    """A session between a user and a process."""

    def __init__(self) -> None:
        self._inputs: asyncio.Queue[ExecInputMessage] = asyncio.Queue(64)
        self._size = (0, 0)
        self._started = False

    async def resize(self, rows: int, cols: int) -> None:
        """Resize the terminal. Before the process starts, this sets its initial size."""
        self._size = (rows, cols)
        if self._started:
            await self._inputs.put(ExecInputMessage(kind="resize", data=f"{rows}x{cols}".encode()))

    async def talk(
        self, manager: Client, start: ExecStart, connection: TerminalUser, keys: Keys | None
    ) -> int:
        """Connect the user to the process that `start` describes, and return its exit code. Typing the `keys` detaches,
        leaves the process running and returns 0."""
        feeders = [self._feed(connection, keys)] if start.stdin else []
        try:
            async with run_concurrently(*feeders), aclosing(manager.exec(self._messages(start))) as messages:
                async for message in messages:
                    if message.kind == "exit":
                        return int(message.data or b"0")
                    await connection.write(message.kind, message.data)
            return 0
        finally:
            self._started = False

    async def _messages(self, start: ExecStart) -> AsyncIterator[ExecInputMessage]:
        self._started = True
        rows, cols = self._size
        sized = replace(start, rows=rows or start.rows, cols=cols or start.cols)
        yield ExecInputMessage(start=sized, kind="start")
        while True:
            yield await self._inputs.get()

    async def _feed(self, connection: TerminalUser, keys: Keys | None) -> None:
        while data := await connection.read():
            data = keys.passed(data) if keys is not None else data
            if data:
                await self._inputs.put(ExecInputMessage(kind="stdin", data=data))
            if keys is not None and keys.complete:
                await self._inputs.put(ExecInputMessage(kind="detach"))
                return
        await self._inputs.put(ExecInputMessage(kind="eof"))


async def running_task(client: Client, name: str, *, or_finishing: bool = False) -> Task:
    """Return the task with this id or name or, if `name` is a service, its first running task.

    The task's container must be running or paused, but need not be healthy. Raises NotFound for an unknown name, and
    Conflict if there is no such container. With `or_finishing`, a task that was told to stop serves if no other runs.
    """
    try:
        task = await client.get(Task, name)
    except NotFound:
        try:
            service = await client.get(Service, name)
        except NotFound:
            raise NoSuchObject("task or service", name, await near(client, name)) from None
        up = await _running_tasks(client, [("service", service.id), ("desired-state", "running")])
        running = up or (await _running_tasks(client, [("service", service.id)]) if or_finishing else [])
        if not running:
            raise Conflict(f"service {name} has no running task") from None
        return min(running, key=lambda each: (each.status.state != TaskState.RUNNING, each.slot, each.id))
    if state(task) not in ("running", "paused"):
        raise Conflict(f"task {name} is not running: it is {task.status.state.name.lower()}")
    return task


async def _running_tasks(client: Client, filters: list[tuple[str, str]]) -> list[Task]:
    return [task for task in await client.tasks(filters) if state(task) in ("running", "paused")]
