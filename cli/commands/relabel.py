"""The `update` command of networks, secrets and configs, of which only the labels can change."""

from dataclasses import replace

import click

from cli.app import connected
from cli.completers import complete
from cli.lazy import LazyGroup
from cli.parsing import values
from pyswarm.objects import Config, Kind, Network, Secret
lazy from pyswarm.client import Client


def update_command(kind: Kind, cls: type[Network | Secret | Config]) -> click.Command:
    @click.command("update", cls=LazyGroup.command_class, help=f"Set a {kind}'s labels.")
    @click.argument("name", metavar=kind.upper(), shell_complete=complete(kind))
    @click.option(
        "--label-add", multiple=True, required=True, metavar="KEY=VALUE", help="Add or update a label."
    )
    @connected
    async def update(client: Client, name: str, label_add: tuple[str, ...]) -> None:
        before = await client.get(cls, name)
        await client.update(
            before, replace(before.spec, labels={**before.spec.labels, **values.pairs(label_add)})
        )
        click.echo(before.spec.name)

    return update
