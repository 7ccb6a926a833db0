"""`pyswarm stack key`: the public key to which a stack's SOPS files are encrypted."""

from typing import TypedDict

import click

from cli.app import connected
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.project import stack_argument
from cli.releases.project import previews_option, stored_name
lazy from pyswarm.client import Client


class StackKey(TypedDict):
    key: str


@click.command(cls=OwnCommand)
@stack_argument("stack")
@previews_option
@connected
async def key(client: Client, stack: str, previews: bool) -> Result[StackKey]:
    """Print the public age key for a stack's SOPS files.

    The first call creates the key. The stack need not exist yet."""
    public_key = await client.stack_key(stored_name(stack, previews), create=True)
    return Result(data=StackKey(key=public_key), text=public_key)
