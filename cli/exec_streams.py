"""Connects a command in a task to this process's streams and terminal."""

import asyncio
import contextlib
import os
import select
import shutil
import signal
import sys
import termios
import threading
import tty
from collections.abc import AsyncIterator, Generator
from concurrent.futures import CancelledError
from dataclasses import replace
from typing import IO

from cli.output.pipes import write_all
from cli.signals import handling
from pyswarm.api import ExecInputMessage, ExecStart
from pyswarm.errors import Conflict, PyswarmError, Unavailable
from pyswarm.remote.detach_keys import DETACH_KEYS, Keys
lazy from pyswarm.client import Client


def terminals() -> bool:
    """Return whether both standard input and standard output are terminals."""
    with contextlib.suppress(OSError):
        return os.isatty(0) and os.isatty(1)
    return False


@contextlib.contextmanager
def _raw(enabled: bool) -> Generator[None]:
    """Put the terminal in raw mode (no echo or line editing), and restore it afterwards."""
    if not enabled:
        yield
        return
    before = termios.tcgetattr(0)
    try:
        tty.setraw(0, termios.TCSANOW)  # the default would discard typed-ahead input
        yield
    finally:
        with contextlib.suppress(termios.error):  # the terminal has closed
            termios.tcsetattr(0, termios.TCSADRAIN, before)


async def attach(client: Client, start: ExecStart, keys: Keys | None = None, *, detach: bool = False) -> int:
    """Run the command attached to this process's streams and return its exit code. With `detach`, or when `keys` are
    typed on a terminal, detach and leave it running."""
    if start.tty:
        size = shutil.get_terminal_size()
        start = replace(start, rows=size.lines, cols=size.columns)
    queue: asyncio.Queue[ExecInputMessage] = asyncio.Queue(64)
    loop = asyncio.get_running_loop()
    if detach:
        queue.put_nowait(ExecInputMessage(kind="detach"))
    if start.stdin:
        typed = (keys or Keys(DETACH_KEYS)) if start.tty else None
        threading.Thread(target=_pump, args=(loop, queue, typed), daemon=True).start()
    resizes = (signal.SIGWINCH,) if start.tty else ()
    with handling(resizes, lambda _: _resize(queue)), _raw(start.tty and start.stdin):
        try:
            code = await _run(client, _inputs(start, queue), sys.stdout.buffer, sys.stderr.buffer)
        except Unavailable as error:
            if detach:
                raise
            raise ConnectionLost(f"lost the connection to the command ({error}). {_fate(start)}") from None
    if keys is not None and keys.complete:
        raise Conflict("read escape sequence: detached, the command keeps running")
    return code


class ConnectionLost(PyswarmError):
    """An attached command's stream was cut. It may still run, as the message says, so a retry is not safe."""

    error_code = "connection-lost"


def _fate(start: ExecStart) -> str:
    if start.hang_up or not start.attach:
        return "Its output is incomplete, and its node stops it"
    return "Its output is incomplete and it gets no more input, but it was not stopped"


async def _run(
    client: Client, inputs: AsyncIterator[ExecInputMessage], out: IO[bytes], err: IO[bytes]
) -> int:
    """Write a command's output as it arrives, and return its exit code."""
    async with contextlib.aclosing(client.exec(inputs)) as messages:
        async for message in messages:
            if message.kind == "exit":
                return int(message.data or b"0")
            await write_all(err if message.kind == "stderr" else out, message.data)
    raise Unavailable("the stream ended before the command's exit code arrived")


async def _inputs(
    start: ExecStart, queue: asyncio.Queue[ExecInputMessage]
) -> AsyncIterator[ExecInputMessage]:
    yield ExecInputMessage(start=start, kind="start")
    while True:
        yield await queue.get()


def _pump(loop: asyncio.AbstractEventLoop, queue: asyncio.Queue[ExecInputMessage], keys: Keys | None) -> None:
    """Copy standard input into the queue. Runs in a thread, because the event loop cannot poll a regular file."""

    def put(message: ExecInputMessage) -> None:
        asyncio.run_coroutine_threadsafe(queue.put(message), loop).result()

    with contextlib.suppress(RuntimeError, CancelledError):  # the command has ended with input left
        while data := _read_input():
            data = keys.passed(data) if keys is not None else data
            if data:
                put(ExecInputMessage(kind="stdin", data=data))
            if keys is not None and keys.complete:
                put(ExecInputMessage(kind="detach"))
                return
        put(ExecInputMessage(kind="eof"))


def _read_input() -> bytes:
    """Return the next input, or b"" if it has ended or cannot be read, as under nohup or on a closed terminal."""
    while True:
        try:
            return os.read(0, 32 * 1024)
        except BlockingIOError:
            select.select((0,), (), ())
        except OSError:
            return b""


def _resize(queue: asyncio.Queue[ExecInputMessage]) -> None:
    size = shutil.get_terminal_size()
    message = ExecInputMessage(kind="resize", data=f"{size.lines}x{size.columns}".encode())
    with contextlib.suppress(asyncio.QueueFull):
        queue.put_nowait(message)
