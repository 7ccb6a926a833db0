"""`pyswarm stack restore`: returns a stack's code and data to an earlier time."""

import click

from cli.app import connected, current_app, show_warning
from cli.backups.selection import parse_time
from cli.consent import confirm_plan, risk_options, show_risks
from cli.output.answers import OwnCommand
from cli.output.outcome import ChangedStack, conclude, conclude_briefly
from cli.output.replacing import showing_steps
from cli.output.results import Result
from cli.project import stack_argument
from cli.releases.refresh import plan_and_refresh
from cli.releases.results import DataPlan, show_plan
from pyswarm.api import PlanRefreshRequest, PlanRestoreRequest, RestorePlan
from pyswarm.next_steps import advised
from pyswarm.operations.backups import restore_wording as wording
from pyswarm.operations.backups.stack_restore import find_restore_risks, plan_restore, restore_stack
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client


@click.command(cls=OwnCommand)
@stack_argument()
@click.option(
    "--at",
    metavar="TIME",
    help="Return to this time or the latest before it, such as 14:32, 'yesterday 18:00' or '10 minutes ago'.",
)
@click.option("--undo", is_flag=True, help="Return to what the last restore, load, upgrade or copy replaced.")
@click.option(
    "--from",
    "source",
    metavar="STACK",
    help="Take a copy of this other stack's data instead, by default as it is now.",
)
@click.option(
    "--only",
    metavar="VOLUME",
    multiple=True,
    help="Restore only this volume, even from a copy that is older than the time. Can be repeated.",
)
@click.option(
    "--except",
    "excluded",
    metavar="VOLUME",
    multiple=True,
    help="Leave this volume as it is. Can be repeated.",
)
@click.option("--dry-run", is_flag=True, help="Show the plan without changing anything.")
@risk_options
@connected
async def restore(
    client: Client,
    name: str,
    at: str | None,
    undo: bool,
    source: str | None,
    only: tuple[str, ...],
    excluded: tuple[str, ...],
    dry_run: bool,
) -> Result[ChangedStack] | Result[DataPlan]:
    """Return a stack's code and data to an earlier time, by default the newest that can be reached.

    `pyswarm stack backups` lists the times. Without a time, only lost volumes go back, if there are any. The stack runs
    until its data is ready, and then pauses for the switch. What it replaces is kept. A removed stack comes back for
    seven days."""
    if at is not None and undo:
        raise click.UsageError("specify either --at or --undo")
    if source is not None and undo:
        raise click.UsageError("specify either --from or --undo")
    check_name(name)
    until = 0.0 if at is None else parse_time(at)
    if source is not None:
        check_name(source)
        refresh = PlanRefreshRequest(stack=name, source=source, at=until, only=only, excluded=excluded)
        return await plan_and_refresh(client, refresh, dry_run=dry_run)
    request = PlanRestoreRequest(
        stack=name, goal="undo" if undo else "time", at=until, only=only, excluded=excluded
    )
    return await plan_and_restore(client, request, dry_run=dry_run)


async def plan_and_restore(
    client: Client, request: PlanRestoreRequest, *, dry_run: bool, quiet: bool = False
) -> Result[ChangedStack] | Result[DataPlan]:
    async with showing_steps() as show:
        plan = await plan_restore(client, request, show)
    planned = show_plan(plan.stack, _describe_plan(plan, request), quiet=quiet and not dry_run)
    for text in plan.warnings:
        show_warning(text)
    if dry_run:
        show_risks(await find_restore_risks(client, plan))
        return planned
    # This asks before the status line begins, which would overwrite the question.
    confirm_plan(client, await find_restore_risks(client, plan))
    async with showing_steps() as show:
        restored = await restore_stack(client, plan, show)
    headline, notes = wording.describe_outcome(plan), [str(data) for data in restored.beyond_undo]
    if restored.way_back:
        notes.append(advised(t"To undo this, run `{restored.way_back}`"))
    if quiet:
        return await conclude_briefly(client, plan.stack, headline, quiet=True, notes=notes)
    return await conclude(client, plan.stack, headline, brief=True, notes=notes)


def _describe_plan(plan: RestorePlan, request: PlanRestoreRequest) -> list[str]:
    app = current_app()
    text = wording.describe_plan(plan, request.at, app.now())
    width = max(len(title) for title, _ in text.rows)
    details = (text.deviation, *(f"{title:{width}}  {fate}" for title, fate in text.rows), text.pause)
    lines = [f"Restoring {plan.stack} on {app.cluster_description} to {text.goal}"]
    return lines + [f"  {detail}" for detail in details if detail]
