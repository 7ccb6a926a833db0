"""Runs a standalone container attached to this process's streams and signals."""

import sys
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager, suppress
from signal import SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, Signals

from cli.exec_streams import attach
from cli.signals import INTERRUPTS, handling
from engine_api.containers import lifecycle
from engine_api.containers.attach import wait_for_start
from engine_api.containers.view import Container, exit_code
from engine_api.containers.watch import wait_for_exit
from pyswarm.api import ExecStart
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.objects import Service, Task
from pyswarm.plumbing.concurrency import Background, run_concurrently
from pyswarm.remote.detach_keys import Keys

_FORWARDED = (*INTERRUPTS, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2)


def check_terminal(*, tty: bool, stdin: bool) -> None:
    if tty and stdin and not sys.stdin.isatty():
        raise Invalid("the input device is not a TTY: use -i without -t for piped input")


async def run_attached(
    client: Client, container: Container, service: Service, keys: Keys, *, stdin: bool, sig_proxy: bool = True
) -> int:
    """Start the container unless it runs, and return its exit code, or 0 if the user detaches. Raises NotStarted."""
    forwarded = _FORWARDED if sig_proxy else ()
    one_off = service.spec.standalone == "remove" and not container.running

    async def start() -> None:
        if not container.running:
            await lifecycle.start_stopped(client, container, service, attaching=True)

    async def stream() -> None:
        if task := container.task if container.running else await wait_for_start(client, container):
            tty = task.spec.container.tty
            request = ExecStart(
                task=task.id, attach=True, stdin=stdin, tty=tty, hang_up=one_off and tty and stdin
            )
            signals = [number for number in forwarded if number != SIGHUP or not request.hang_up]
            try:
                async with _forwarding(client, task, signals):
                    with suppress(NotFound, Conflict):  # it has already exited, or the user has detached
                        await attach(client, request, keys)
            except BrokenPipeError:
                if one_off:
                    with suppress(NotFound, Conflict):
                        await lifecycle.signal(client, Container(task=task), "SIGKILL")
                raise

    async with (
        run_concurrently(wait_for_exit(client, container, or_restart=True)) as (ended,),
        run_concurrently(start(), stream()) as (starting, streaming),
    ):
        await starting
        await streaming
        if keys.complete:
            return 0
        status = await ended
    with suppress(NotFound):
        await lifecycle.remove_if_exited(client, container)
    return exit_code(status)


@asynccontextmanager
async def _forwarding(client: Client, task: Task, signals: Sequence[Signals]) -> AsyncGenerator[None]:
    """Send this process's signals to the task's main process while the block runs."""
    sending = Background()

    def forward(number: Signals) -> None:
        sending.start(lifecycle.signal(client, Container(task=task), number.name))

    try:
        with handling(signals, forward):
            yield
    finally:
        await sending.end()
