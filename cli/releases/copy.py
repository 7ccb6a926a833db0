"""`pyswarm stack copy` and `stack keep`: a temporary stack with another's code and data."""

import click

from cli.app import connected, current_app
from cli.backups.selection import parse_time
from cli.completers import complete_stacks
from cli.output.answers import OwnCommand
from cli.output.outcome import ChangedStack, conclude
from cli.output.replacing import showing_steps
from cli.output.results import Result
from cli.releases.results import DataPlan, show_plan
from pyswarm.api import CopyStackRequest
from pyswarm.next_steps import advised
from pyswarm.operations.copies import wording
from pyswarm.operations.copies.temporary import copy_stack, keep_copy, plan_copy
lazy from pyswarm.client import Client


@click.command(cls=OwnCommand)
@click.argument("original", metavar="STACK", shell_complete=complete_stacks())
@click.argument("name", metavar="COPY")
@click.option(
    "--at",
    metavar="TIME",
    help="Copy the stack as it was then, such as 14:32 or '10 minutes ago'. By default, now.",
)
@click.option(
    "--only",
    metavar="SERVICE",
    multiple=True,
    help="Start only this service and those it needs. Can be repeated.",
)
@click.option(
    "--except", "excluded", metavar="VOLUME", multiple=True, help="Leave this volume empty. Can be repeated."
)
@click.option("--no-scrub", is_flag=True, help="Do not run the stack's scrub commands on the copy.")
@click.option("--dry-run", is_flag=True, help="Show the plan without changing anything.")
@connected
async def copy(
    client: Client,
    original: str,
    name: str,
    at: str | None,
    only: tuple[str, ...],
    excluded: tuple[str, ...],
    no_scrub: bool,
    dry_run: bool,
) -> Result[ChangedStack] | Result[DataPlan]:
    """Start a temporary stack beside another, with its code and data of now or of an earlier time.

    The copy is closed to the outside, and gets none of the original's secret values. It is removed after a day."""
    request = CopyStackRequest(
        stack=name,
        original=original,
        at=0.0 if at is None else parse_time(at),
        only=only,
        excluded=excluded,
        skips_scrub=no_scrub,
    )
    plan = await plan_copy(client, request)
    cluster = current_app().cluster_description
    headline = f"Copying {original} on {cluster} to {name}, {wording.describe_time(plan)}"
    planned = show_plan(name, [headline, *(f"  {line}" for line in wording.describe_details(plan, request))])
    if dry_run:
        return planned
    async with showing_steps() as show:
        await copy_stack(client, request, plan, show)
    kind = "scrubbed copy" if plan.scrubbing else "copy"
    notes = list(wording.advise(plan, name))
    return await conclude(client, name, f"{name} is a {kind} of {original}", brief=True, notes=notes)


@click.command(cls=OwnCommand)
@click.argument("name", metavar="COPY", shell_complete=complete_stacks())
@connected
async def keep(client: Client, name: str) -> Result:
    """Keep a temporary copy until you remove it."""
    await keep_copy(client, name)
    return Result(advised(t"{name} stays until you run `pyswarm stack rm {name}`. It has no backups"))
