"""The `update` command of networks, secrets and configs, of which only the labels can change."""

from dataclasses import replace
from typing import TypedDict

import click

from cli.app import connected
from cli.completers import complete
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.parsing import values
from pyswarm.objects import Config, Kind, Network, Secret
lazy from pyswarm.client import Client


class Relabelled(TypedDict):
    id: str
    name: str


def update_command(kind: Kind, cls: type[Network | Secret | Config]) -> click.Command:
    @click.command("update", cls=OwnCommand, takes_values=("label_add",), help=f"Set a {kind}'s labels.")
    @click.argument("name", metavar=kind.upper(), shell_complete=complete(kind))
    @click.option(
        "--label-add", multiple=True, required=True, metavar="KEY=VALUE", help="Add or update a label."
    )
    @connected
    async def update(client: Client, name: str, label_add: tuple[str, ...]) -> Result[Relabelled]:
        before, added = await client.get(cls, name), values.pairs(label_add)
        await client.update(before, replace(before.spec, labels={**before.spec.labels, **added}))
        return Result(data=Relabelled(id=before.id, name=before.spec.name), text=before.spec.name)

    return update
