"""Runs the real command line against the simulated cluster. The cluster's time passes while a command waits."""

import asyncio
import io
import re
import shlex
import signal
from collections.abc import Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar, copy_context
from dataclasses import dataclass, field
from functools import partial
from unittest.mock import patch

from cli.app import App
from cli.consent import with_consent
from cli.main import run
from pyswarm.status.risks import RISK_NAMES
from pyswarm.transport.rpc import Peer
from pyswarm.transport.sync_grpc import NotUnderstood
from tests.sim.stacks.cluster import ADMIN, StackCluster
from tests.sim.stacks.refusals import Command, running

PATIENCE = 900.0
"""Seconds after which the user presses Ctrl-C."""
INTERRUPTED, KILLED = 130, 137


@dataclass(frozen=True, slots=True)
class Result:
    code: int
    stdout: str
    text: str
    """Both streams, without line breaks."""
    is_overdue: bool
    """Whether the user ran out of patience."""
    changed: set[str]
    """The services and volumes that the command itself has changed."""

    @property
    def refused(self) -> list[str]:
        """The risks that a refusal tells the user to accept."""
        return _list_accepted(self.text.partition("To go ahead anyway")[2]) if self.code in (1, 4) else []


def _list_accepted(text: str) -> list[str]:
    if text.startswith("volume restore --force"):
        return list(RISK_NAMES)
    return [name for names in re.findall(r"--accept ([\w,-]+)", text) for name in names.split(",")]


class _App(App):
    def __init__(self, terminal: Terminal, peer: Peer) -> None:
        super().__init__(host="unix:///simulated", state_dir=terminal.cluster.directory)
        self._terminal, self._peer = terminal, peer

    @asynccontextmanager
    async def connection(self, *, synchronous=False):
        if synchronous:
            raise NotUnderstood("the command has to use the event loop")
        process = _PROCESS.get()
        async with self._terminal.cluster.client(self._peer, lambda: process.is_killed) as client:
            yield with_consent(client)


@dataclass
class _Process:
    """What a command would have to itself as a process, so that two can run at once."""

    stdout: bytearray = field(default_factory=bytearray)
    both: bytearray = field(default_factory=bytearray)
    click_contexts: list = field(default_factory=list)
    signal_handlers: dict[int, Callable[[], None]] = field(default_factory=dict)
    task: asyncio.Task | None = None
    is_overdue: bool = False
    is_killed: bool = False

    def interrupt(self) -> None:
        self.signal_handlers.get(signal.SIGINT, self.task.cancel)()

    def give_up(self) -> None:
        self.is_overdue = True
        self.task.cancel()


_PROCESS = ContextVar[_Process]("process")


class _Output(io.BytesIO):
    """Standard output or standard error of the command that writes."""

    def __init__(self, *, is_stdout: bool) -> None:
        super().__init__()
        self._is_stdout = is_stdout

    def write(self, data: bytes) -> int:
        if (process := _PROCESS.get(None)) and not process.is_killed:
            process.both += data
            process.stdout += data if self._is_stdout else b""
        return len(data)


class _ClickState:
    """Stands in for click's thread-local stack of contexts."""

    stack = property(lambda _: _PROCESS.get(_Process()).click_contexts)
    __dict__ = property(lambda self: {"stack": self.stack})


class Terminal:
    def __init__(self, cluster: StackCluster, loop: asyncio.AbstractEventLoop) -> None:
        self.cluster, self.loop = cluster, loop
        self._waiting: list[_Process] = []
        self._colleague: asyncio.Future[Callable[[], None]] = loop.create_future()

    def run(self, command: str, peer: Peer = ADMIN, input: str = "") -> Result:
        process, own = _Process(), Command(_list_accepted(command))
        with running(own):
            context = copy_context()
        context.run(_PROCESS.set, process)
        with (
            patch("asyncio.run", self._complete),
            patch("click.globals._local", _ClickState()),
            patch.multiple(self.loop, add_signal_handler=_add_handler, remove_signal_handler=_remove_handler),
            patch.multiple(
                "sys",
                stdin=io.TextIOWrapper(io.BytesIO(input.encode()), "utf-8"),
                stdout=io.TextIOWrapper(_Output(is_stdout=True), "utf-8", write_through=True),
                stderr=io.TextIOWrapper(_Output(is_stdout=False), "utf-8", write_through=True),
            ),
        ):
            code = context.run(run, ["-H", "unix:///simulated", *shlex.split(command)], _App(self, peer))
        text = " ".join(process.both.decode().split())
        self.cluster.raise_errors()
        assert code != 2 and "a bug in pyswarm" not in text, f"{command}: {text}"
        code = KILLED if process.is_killed else code
        return Result(code, process.stdout.decode(), text, process.is_overdue, own.changed)

    def interrupt(self) -> bool:
        """Press Ctrl-C, and return whether a command was running."""
        for process in self._waiting:
            process.interrupt()
        return bool(self._waiting)

    def kill(self) -> bool:
        """Send SIGKILL, and return whether a command was running."""
        for process in self._waiting:
            process.is_killed = True
            process.task.cancel()
        return bool(self._waiting)

    def overlap(self, action: Callable[[], None]) -> None:
        """Let a colleague run commands now, beside the command that is waiting."""
        self._colleague.set_result(action)

    def _complete(self, command):
        """Stand in for `asyncio.run`."""
        process = _PROCESS.get()
        process.task = self.loop.create_task(command)
        patience = self.loop.call_later(PATIENCE, process.give_up)
        self._waiting.append(process)
        try:
            return self._run_until(process.task)
        except asyncio.CancelledError:
            raise KeyboardInterrupt from None
        finally:
            patience.cancel()
            self._waiting.pop()

    def _run_until(self, task: asyncio.Task):
        while not task.done():
            self.loop.run_until_complete(asyncio.wait((task, self._colleague), return_when="FIRST_COMPLETED"))
            if self._colleague.done():
                action, self._colleague = self._colleague.result(), self.loop.create_future()
                try:
                    action()
                except Exception as error:  # the waiting command would report it as its own
                    self.cluster.fail(error)
        return task.result()

    def wait(self, seconds: float) -> None:
        self._run_until(self.loop.create_task(asyncio.sleep(seconds)))
        self.cluster.raise_errors()


def _add_handler(number: int, handler: Callable, *args: object) -> None:
    _PROCESS.get().signal_handlers[number] = partial(copy_context().run, handler, *args)


def _remove_handler(number: int) -> None:
    _PROCESS.get().signal_handlers.pop(number, None)
