"""`pyswarm stack restore --from`: gives a stack a copy of another's data."""

from collections.abc import Mapping

from cli.app import current_app, show_warning
from cli.consent import show_risks
from cli.output.outcome import ChangedStack, conclude
from cli.output.replacing import showing_steps
from cli.output.results import Result
from cli.releases.results import DataPlan, show_plan
from pyswarm.api import PlanRefreshRequest, RefreshedVolume, RefreshPlan, UnmatchedCause
from pyswarm.next_steps import advised
from pyswarm.operations.backups.refresh import find_refresh_risks, plan_refresh, refresh_stack
from pyswarm.operations.backups.restore_wording import describe_origin
from pyswarm.rules.backups.times import format_time
from pyswarm.rules.tasks.closure import open_command
lazy from pyswarm.client import Client

_UNMATCHED: Mapping[UnmatchedCause, str] = {
    "not-in-source": "stays as it is: {source} has no data under that name or at that path",
    "not-in-target": "is not copied: {stack} has no volume of that name or at that path",
    "shared": "stays as it is: a service outside {stack} uses it",
    "scattered": "stays as it is: it is not on one node's own disk in both stacks",
    "bind": "is neither copied nor replaced: it is a directory of its node",
    "excluded": "stays as it is: it is left out",
}


async def plan_and_refresh(
    client: Client, request: PlanRefreshRequest, *, dry_run: bool
) -> Result[ChangedStack] | Result[DataPlan]:
    async with showing_steps() as show:
        refresh = await plan_refresh(client, request, show)
    plan = refresh.plan
    planned = show_plan(plan.stack, _describe_plan(plan, request))
    for text in refresh.warnings:
        show_warning(text)
    risks = await find_refresh_risks(client, refresh)
    if dry_run:
        show_risks(risks)
        return planned
    # This asks before the status line begins, which would overwrite the question.
    assert client.consent is not None
    client.consent.announce(risks)
    async with showing_steps() as show:
        replaced = await refresh_stack(client, refresh, show)
    notes = [advised(t"To undo this, run `{replaced.way_back}`")] if replaced.way_back else []
    headline = f"{plan.stack} has a copy of the data of {plan.source}"
    return await conclude(client, plan.stack, headline, brief=True, notes=notes)


def _describe_plan(plan: RefreshPlan, request: PlanRefreshRequest) -> list[str]:
    time = (
        f"of {format_time(plan.past.at)}, from {describe_origin(plan.past)}" if plan.past else "as it is now"
    )
    lines = [
        f"Replacing the data of {plan.stack} on {current_app().cluster_description} with a copy of "
        f"{plan.source} {time}"
    ]
    if plan.past and int(request.at) > int(plan.past.at):
        lines.append(f"  That is the latest time up to {format_time(request.at)} that can be reached.")
    rows = [(volume.title, _describe_volume(volume)) for volume in plan.volumes]
    rows += [
        (d.title, _UNMATCHED[d.cause].format(stack=plan.stack, source=plan.source)) for d in plan.unmatched
    ]
    width = max(len(title) for title, _ in rows)
    lines += [f"  {title:{width}}  {text}" for title, text in rows]
    if any(volume.database for volume in plan.volumes) and not all(
        volume.database for volume in plan.volumes
    ):
        lines.append(
            "  Files are copied after the databases, so rows may lack those that are deleted in between."
        )
    lines.append(
        f"  {plan.source} is not changed. {plan.stack} keeps its code, domains, variables and passwords."
    )
    steps = (
        ("Stops {} for the switch, once the data is ready.", plan.stopped),
        ("Runs the migration of {}.", plan.migrating),
        (
            "Runs the scrub of {}. Until that has succeeded, only databases and migrations run.",
            plan.scrubbing,
        ),
        ("Runs {} on the copy.", plan.running),
        ("Pauses {}." if plan.is_closed else "Keeps running {} on schedule.", plan.jobs),
    )
    lines += [f"  {text.format(', '.join(names))}" for text, names in steps if names]
    if plan.is_closed:
        lines.append(
            f"  {plan.stack} will be closed, and reach nothing outside until `{open_command(plan.stack)}`."
        )
    else:
        lines.append(
            f"  {plan.stack} stays open, so its services can act on the copied data, as by sending mail. To prevent "
            f"that, first run `pyswarm stack close {plan.stack}`."
        )
    return lines


def _describe_volume(volume: RefreshedVolume) -> str:
    source = volume.source
    text = f"is replaced by {'a dump' if volume.database else 'a copy'} of {source.title}"
    if not volume.is_live:
        text += f" from {format_time(source.at)}"
    return f"{text}, which is older than the database" if source.is_too_old else text
