"""`pyswarm stack open` and `pyswarm stack close`."""

from typing import TypedDict

import click

from cli.app import connected, show_warning
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.wrap import paragraph
from cli.project import stack_argument
from pyswarm.api import SwitchStackResponse
from pyswarm.rules.stacks.names import check_name
from pyswarm.rules.tasks.closure import describe_closure
lazy from pyswarm.client import Client


class Switched(TypedDict):
    stack: str
    closed: bool


@click.command("open", cls=OwnCommand)
@stack_argument()
@connected
async def open_stack(client: Client, name: str) -> Result[Switched]:
    """Let a closed copy act on the world with its original's data.

    It can then send mail and call other servers, its schedules run, and its domains and ports admit whom its files say.
    It stays open at later refreshes from the same original. You need the operator role for both stacks.
    """
    check_name(name)
    return _conclude(name, await client.open_stack(name))


@click.command("close", cls=OwnCommand)
@stack_argument()
@click.option(
    "--from", "original", default="", metavar="STACK", help="Its original, if that is not on record."
)
@connected
async def close_stack(client: Client, name: str, original: str) -> Result[Switched]:
    """Keep a copy from acting on the world.

    Its tasks then reach only each other, its schedules pause, and only users with a role for its original get in.
    """
    check_name(name)
    return _conclude(name, await client.close_stack(name, original))


def _conclude(stack: str, state: SwitchStackResponse) -> Result[Switched]:
    for node in state.absent:
        show_warning(f"node {node} is unreachable, so its tasks get the change only when it is back")
    message = f"{stack}: " + (describe_closure(stack, state.closure) if state.closure else "Open.")
    return Result(message, Switched(stack=stack, closed=bool(state.closure)), paragraph(message, rest="  "))
