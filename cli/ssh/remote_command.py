"""Runs the commands that act on a machine itself, such as `leave`, on the server that `-H ssh://...` names."""

import functools
import sys
from collections.abc import Callable
lazy import json
lazy import subprocess

import click

from cli.app import current_app
from cli.lazy import find_invocation
from cli.output.answers import emit
from cli.reply import wants_json
from pyswarm.errors import Fatal, Invalid
lazy from cli.ssh.options import given_arguments, given_flags
lazy from pyswarm.contexts.ssh import connection
lazy from pyswarm.contexts.ssh.address import Address, parse_list

_AS_ROOT = (
    'PATH=$PATH:/usr/local/bin:/opt/pyswarm/bin; program=$(command -v pyswarm) || { echo "Error: pyswarm is not '
    'installed on $(uname -n): install it with pyswarm init ssh://HOST or pyswarm node add" >&2; exit 1; }; '
    '"$program" --version > /dev/null 2>&1 || { echo "Error: pyswarm does not run on $(uname -n): '
    'repair it with pyswarm init ssh://HOST or pyswarm node add" >&2; exit 1; }; '
    'set -- "$program" "$@"; '
    '[ "$(id -u)" = 0 ] || [ -t 0 ] || sudo -n "$program" --version > /dev/null 2>&1 || '
    'echo "If sudo needs a password, run this on a terminal, or use a login that needs none" >&2; '
    '[ "$(id -u)" = 0 ] || set -- sudo "$@"; exec "$@"'
)


def on_selected_machine[**P, T](command: Callable[P, T]) -> Callable[P, T]:
    """Decorate a top-level command so that, with `-H ssh://...`, it runs as root on that server.

    Selecting a context with SSH addresses does not make the command run remotely. A context can switch from one manager
    to another, so it does not identify a single machine.
    """

    @functools.wraps(command)
    def callback(*args: P.args, **kwargs: P.kwargs) -> T:
        host = current_app().host
        if not host.startswith("ssh://"):
            return command(*args, **kwargs)

        ctx, addresses = click.get_current_context(), parse_list(host)
        if len(addresses) > 1:
            raise Invalid(f"{ctx.command_path} acts on one machine: give --host one address")
        words = [*find_invocation(ctx).path.split(), *given_flags(without=())]
        if wants_json():
            code = _relay_answer(addresses[0], [*words, "--format=json", *given_arguments()])
        else:
            code = _run(addresses[0], [*words, *given_arguments()])
        raise click.exceptions.Exit(code)  # the server's command has rendered its result

    return callback


def _run(address: Address, arguments: list[str]) -> int:
    """Run `pyswarm ARGUMENTS` as root on the server at `address`, and return the exit code.

    The SSH session is attached to the local terminal, so that sudo and pyswarm can prompt the user.
    """

    terminal = sys.stdin.isatty() and sys.stdout.isatty()
    return connection.attach(address, ["sh", "-c", _AS_ROOT, "sh", *arguments], terminal=terminal).returncode


def _relay_answer(address: Address, arguments: list[str]) -> int:
    """Like `_run`, for a command that answers in JSON. Its next steps get the server's address."""
    done = connection.attach(address, ["sh", "-c", _AS_ROOT, "sh", *arguments], stdout=subprocess.PIPE)
    try:
        answer = json.loads(done.stdout.splitlines()[-1])  # a login script may have printed before it
    except IndexError, ValueError:
        raise Fatal(
            f"{address} has not answered in JSON, which needs root and pyswarm 0.11 or later there: "
            "see standard error"
        ) from None
    for step in answer["next"]:
        step["command"].insert(1, f"--host={address}")
    emit([answer])
    return done.returncode
