"""`pyswarm preview`: lists and removes previews, and lets them use other objects. `deploy --preview` makes one."""

from collections.abc import Sequence
from typing import Annotated, Literal

import click

from cli.app import connected, current_app, format_option, frees_space, quiet_option, warn
from cli.completers import complete_stacks
from cli.lazy import LazyGroup
from cli.output.answers import OwnCommand
from cli.output.results import Listing, Result, listing
from cli.output.status import state, waiting_branches
from cli.output.table import Layout, row
from cli.removal import Removed, wait_for_data
from cli.summaries import fetch_summaries
from pyswarm.api import AllowInPreviewsRequest
from pyswarm.docker import human
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import PermissionDenied
from pyswarm.operations.removal import wait_until_gone
from pyswarm.rules.domains.descriptions import utc
lazy from pyswarm.client import Client

LAYOUT = Layout(
    columns=("Name", "Stack", "State", "Created", "URL"),
    others=("Branch", "Expires", "Of", "Private"),
    quiet="Name",
)


@click.group(cls=LazyGroup, entries={})
def preview() -> None:
    """Manage previews, the short-lived copies of a stack. `pyswarm deploy --preview NAME` makes one."""


@preview.command("ls", cls=OwnCommand)
@click.argument("stack", required=False, shell_complete=complete_stacks())
@format_option
@quiet_option("Only display names.")
@connected
async def list_previews(
    client: Client, stack: str | None, format: str, quiet: bool
) -> Annotated[Result[Listing], LAYOUT]:
    """List the previews of all stacks, or of one."""
    names = [record.id for record in await client.previews() if stack in (None, record.id)]
    summaries, now = await fetch_summaries(client, names), current_app().now()
    rows = [
        row(
            Stack=each.name,
            Name=details.name,
            State=state(each),
            Created=human.ago(details.created_at, now),
            URL=next((address.url for address in each.addresses), ""),
            Branch=details.branch,
            Expires=utc(details.expires_at) if details.expires_at else "",
            Of=details.of,
            Private=details.private,
        )
        for summary in summaries
        for each in summary.previews
        if (details := each.preview)
    ]
    notes = [line for summary in summaries for line in waiting_branches(summary)]
    return listing(rows, LAYOUT, format, quiet, notes)


@preview.command("rm", cls=OwnCommand)
@click.argument("stack", shell_complete=complete_stacks())
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the removal.")
@frees_space
@connected
async def remove(client: Client, stack: str, names: Sequence[str], detach: bool) -> Result[Removed]:
    """Remove previews, with their volumes, variables and images.

    A branch gets its preview again with its next push. A preview that does not exist is no error."""
    user = (await client.info()).user
    if user is not None and not any(grant.covers("deployer", stack) for grant in user.grants):
        raise PermissionDenied(
            f"{user.name} may not remove previews of {stack}: this requires the deployer role for it"
        )
    active = [each for record in await client.previews() if record.id == stack for each in record.active]
    existing = {each.stack: each for each in active} | {each.name: each for each in active}
    for name in names:
        if name not in existing:
            warn(f"Stack {stack} has no preview {name}{did_you_mean(name, sorted(existing))}")
    previews = list(dict.fromkeys(existing[name] for name in names if name in existing))
    for each in previews:
        await client.remove_stack(each.stack, only_preview=True)
        click.echo(f"Removing preview {each.name} of {each.of}, with its volumes")
    for each in () if detach else previews:
        await wait_until_gone(client, each.stack, warn, current_app().clock)
        await wait_for_data(client, each)
    return Result(data=Removed(removed=[each.stack for each in previews]))


@preview.command(cls=OwnCommand)
@click.argument("stack", shell_complete=complete_stacks())
@click.argument("kind", type=click.Choice(("network", "volume", "secret", "config")), metavar="KIND")
@click.argument("name")
@click.option("--revoke", is_flag=True, help="Withdraw the permission. Running previews keep the object.")
@connected
async def allow(
    client: Client,
    stack: str,
    kind: Literal["network", "volume", "secret", "config"],
    name: str,
    revoke: bool,
) -> Result:
    """Let a stack's previews use an external network, volume, secret or config. Needs the admin role.

    Everyone who can push a branch can then read and change what the object holds or leads to."""
    await client.allow_in_previews(AllowInPreviewsRequest(stack=stack, kind=kind, name=name, revoke=revoke))
    return Result(f"The previews of {stack} may {'no longer' if revoke else 'now'} use {kind} {name}")
