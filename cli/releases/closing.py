"""`pyswarm stack open` and `pyswarm stack close`."""

import click

from cli.app import connected, warn
from cli.lazy import GoCommand
from cli.output.wrap import paragraph
from cli.project import stack_argument
from pyswarm.api import SwitchStackResponse
from pyswarm.rules.stacks.names import check_name
from pyswarm.rules.tasks.closure import describe_closure
lazy from pyswarm.client import Client


@click.command("open", cls=GoCommand)
@stack_argument()
@connected
async def open_stack(client: Client, name: str) -> None:
    """Let a closed copy act on the world with its original's data.

    It can then send mail and call other servers, its schedules run, and its domains and ports admit whom its files say.
    It stays open at later refreshes from the same original. You need the operator role for both stacks.
    """
    check_name(name)
    _show(name, await client.open_stack(name))


@click.command("close", cls=GoCommand)
@stack_argument()
@click.option(
    "--from", "original", default="", metavar="STACK", help="Its original, if that is not on record."
)
@connected
async def close_stack(client: Client, name: str, original: str) -> None:
    """Keep a copy from acting on the world.

    Its tasks then reach only each other, its schedules pause, and only users with a role for its original get in.
    """
    check_name(name)
    _show(name, await client.close_stack(name, original))


def _show(stack: str, state: SwitchStackResponse) -> None:
    text = describe_closure(stack, state.closure) if state.closure else "Open."
    click.echo(paragraph(f"{stack}: {text}", rest="  "))
    for node in state.absent:
        warn(f"warning: node {node} is unreachable, so its tasks get the change only when it is back")
