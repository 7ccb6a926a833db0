"""`pyswarm stack key`: the public key to which a stack's SOPS files are encrypted."""

import click

from cli.app import connected
from cli.project import stack_argument
from cli.releases.project import previews_option, stored_name
lazy from pyswarm.client import Client


@click.command()
@stack_argument("stack")
@previews_option
@connected
async def key(client: Client, stack: str, previews: bool) -> None:
    """Print the public age key for a stack's SOPS files.

    The first call creates the key. The stack need not exist yet."""
    click.echo(await client.stack_key(stored_name(stack, previews), create=True))
