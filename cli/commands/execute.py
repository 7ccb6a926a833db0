"""`pyswarm exec`: run a command in a running task on any node."""

import fcntl
import os
import sys
import termios

import click

from cli.app import App, current_app, show_warning, works_locally
from cli.completers import complete
from cli.exec_streams import (
    attach,
)
from cli.lazy import GoCommand
from cli.parsing import values
from cli.project import TASK, full_name, name_argument
from pyswarm.api import ExecStart
from pyswarm.errors import Invalid
from pyswarm.remote.detach_keys import DETACH_KEYS, Keys
from pyswarm.remote.terminal_session import running_task
lazy from pyswarm.client import Client


@click.command(
    "exec",
    cls=GoCommand,
    context_settings={"allow_interspersed_args": False, "ignore_unknown_options": False},
)
@click.option("-d", "--detach", is_flag=True, help="Detached mode: run command in the background.")
@click.option(
    "--detach-keys",
    default=DETACH_KEYS,
    show_default=True,
    metavar="KEYS",
    help="Key sequence that detaches from a command started with -it.",
)
@click.option("-e", "--env", multiple=True, help="Set environment variables.")
@click.option("--env-file", multiple=True, help="Read in a file of environment variables.")
@click.option("-i", "--interactive", is_flag=True, help="Keep STDIN open even if not attached.")
@click.option("--privileged", is_flag=True, help="Give extended privileges to the command.")
@click.option("-t", "--tty", is_flag=True, help="Allocate a pseudo-TTY.")
@click.option(
    "-T", "--no-tty", is_flag=True, help="Do not assume -it on a terminal; pass redirected input on."
)
@click.option("-u", "--user", default="", help="Username or UID (format: <name|uid>[:<group|gid>]).")
@click.option("-w", "--workdir", default="", help="Working directory inside the container.")
@name_argument("name", TASK, metavar="TASK|SERVICE[.N]", shell_complete=complete("task"))
@click.argument("argv", nargs=-1, required=True, type=click.UNPROCESSED, metavar="COMMAND [ARG]...")
@works_locally
@click.pass_context
def exec_command(
    ctx: click.Context,
    detach: bool,
    detach_keys: str,
    env: tuple[str, ...],
    env_file: tuple[str, ...],
    interactive: bool,
    privileged: bool,
    tty: bool,
    no_tty: bool,
    user: str,
    workdir: str,
    name: str,
    argv: tuple[str, ...],
) -> None:
    """Execute a command in a running task.

    SERVICE.N selects replica number N; SERVICE selects any running task of the service. On a terminal, -it is
    the default.
    """
    is_docker_form = ctx.parent is not None and ctx.parent.info_name == "container"
    if argv[0] == "--" and not is_docker_form:  # click removes it only before the first argument
        argv = argv[1:]
    if not argv:
        raise click.UsageError("give a COMMAND after --")
    if tty and no_tty:
        raise click.UsageError("give either -t or -T")
    if not (detach or interactive or tty or no_tty) and _owns_terminal():
        interactive = tty = True
    redirected = not os.isatty(0)
    interactive = interactive or (no_tty and redirected)  # as in `docker compose exec -T`
    if tty and not detach and not sys.stdin.isatty():
        raise Invalid("the input device is not a TTY: omit -t")
    app: App = current_app()
    keys = Keys(detach_keys)

    async def work(client: Client) -> int:
        async with app.learning_managers(client), client.sharing_reads() as reader:
            task = await running_task(reader, await full_name(reader, name, TASK), or_finishing=True)
        start = ExecStart(
            task=task.id,
            argv=argv,
            env=values.environment(env, env_file, os.environ),
            user=user,
            working_dir=workdir,
            tty=tty,
            stdin=interactive and not detach,
            privileged=privileged,
        )
        return await attach(client, start, keys, detach=detach)

    code = app.run(work)
    if redirected and not (interactive or detach) and _has_unread_input():
        show_warning("the command did not get your input: add -i to pass it on")
    ctx.exit(code)


def _has_unread_input() -> bool:
    """Return whether data is waiting on standard input, without consuming it."""
    try:
        return any(fcntl.ioctl(0, termios.FIONREAD, bytes(4)))
    except OSError:  # closed, or a device such as /dev/null
        return False


def _owns_terminal() -> bool:
    """Return whether no standard stream is redirected, and this is not a background job, which the terminal would
    stop for reading from it."""
    if not all(stream and stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr)):
        return False
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:  # not the controlling terminal, so there is no job control
        return True
