"""`pyswarm stack history`, `diff` and `rollback`."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Annotated, Any

import click

from cli.app import (
    connected,
    current_app,
    format_option,
    quiet_option,
    read_only,
    reveal_option,
    show_warning,
    warn,
)
from cli.commands.stack import suggestion
from cli.consent import risk_options
from cli.output.answers import OwnCommand
from cli.output.results import HAS_CHANGES, Listing, Result, listing
from cli.output.table import Layout, is_fitted, row
from cli.parsing.parameters import DURATION
from cli.project import stack_argument
from pyswarm.api import DeployResponse, PlanRestoreRequest, RevisionContent
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Row
from pyswarm.errors import NoSuchObject, NotFound
from pyswarm.objects import StackRevision
from pyswarm.operations.volumes.warnings import reporting_left_data
from pyswarm.plumbing.printable import escaped
from pyswarm.rules.stacks.failed_releases import failure_text
from pyswarm.rules.stacks.names import action_line, check_name
from pyswarm.rules.stacks.revisions import (
    author_of,
    current,
    description,
    short_commit,
    warnings,
    with_broken_commits,
)
lazy from cli.output.deploy import deploy_display
lazy from cli.output.outcome import ChangedStack, conclude, conclude_briefly
lazy from cli.releases.restore import plan_and_restore
lazy from cli.releases.results import Compared, DataPlan
lazy from compose.plan import describe_plan, plan_stack, render_text
lazy from compose.revisions import file_diffs, plan_inputs
lazy from compose.short_digests import with_short_digests
lazy from deployer.rollout import Rollout
lazy from pyswarm.client import Client

HISTORY = Layout(
    columns=("Revision", "Deployed", "Status", "Author", "Commit", "Description", "Error"),
    others=("Current", "DeployedAt", "State", "Trigger", "Images", "Output", "Warnings", "Accepted"),
    quiet="Revision",
)
REVISION = click.IntRange(1, 2**63 - 1)
_COLOURS = {"+": "green", "-": "red", "@": "cyan"}


async def history_of(client: Client, name: str) -> Sequence[StackRevision]:
    """Return the stack's revisions, oldest first. Raises NotFound if it has none."""
    check_name(name)
    if revisions := await client.revisions(name):
        return revisions
    raise await _no_such_stack(client, name)


async def _no_such_stack(client: Client, name: str) -> NotFound:
    return NoSuchObject("stack", name, await suggestion(client, name))


@click.command(cls=OwnCommand)
@stack_argument()
@format_option
@click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
@quiet_option("Only display revision numbers.")
@read_only
async def history(
    client: Client, name: str, format: str, no_trunc: bool, quiet: bool
) -> Annotated[Result[Listing], HISTORY]:
    """List the revisions of a stack, newest first.

    A git commit that failed before it could become a revision is listed without a number.
    """
    check_name(name)
    revisions = await client.revisions(name)
    entries = with_broken_commits(name, revisions, await client.git_sources())
    if not entries:
        raise await _no_such_stack(client, name)
    full = no_trunc or format in ("json", "yaml")
    rows = [
        _row(each, each == current(revisions), full, is_fitted(format))
        for each in reversed(revisions if quiet else entries)
    ]
    return listing(rows, HISTORY, format, quiet)


def _row(revision: StackRevision, is_current: bool, full: bool, whole_error: bool) -> Row:
    error = failure_text(revision)

    def shorten(text: str, width: int) -> str:
        return text if full else human.ellipsis(" ".join(text.split()), width)

    return row(
        Revision=str(revision.number or "-"),
        Current=is_current,
        Deployed=human.ago(revision.started_at, current_app().now()),
        DeployedAt=datetime.fromtimestamp(revision.started_at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        State=revision.state,
        Status=revision.state + (" (current)" if is_current else ""),
        Author=author_of(revision),
        Trigger=revision.trigger,
        Commit=revision.commit if full else short_commit(revision),
        Description=shorten(description(revision), 40),
        Error=" ".join(error.split()) if whole_error else shorten(error, 60),
        Images=", ".join(revision.images),
        Warnings="; ".join(warnings(revision)),
        Output=revision.output,
        Accepted=", ".join(revision.accepted_risks),
    )


@click.command(cls=OwnCommand)
@stack_argument(following="revision")
@click.argument("first", metavar="[A]", type=REVISION, required=False)
@click.argument("second", metavar="[B]", type=REVISION, required=False)
@click.option("--exit-code", is_flag=True, help="Exit with 3 if there are differences.")
@reveal_option
@connected
async def diff(
    client: Client, name: str, first: int | None, second: int | None, exit_code: bool, reveal: bool
) -> Result[Compared]:
    """Show what changed between two revisions of a stack.

    Without revisions, show what the newest revision changed. With only A, compare A with the current revision.
    """
    revisions = await history_of(client, name)
    if first is None:
        second = revisions[-1].number
        before = current(revisions[:-1])
        first = before.number if before is not None else 0
    elif second is None:
        second = (current(revisions) or revisions[-1]).number
    old = (await client.revision(name, first, reveal=reveal)).content if first else RevisionContent()
    new = (await client.revision(name, second, reveal=reveal)).content
    labels = f"revision {first}" if first else "nothing", f"revision {second}"
    warn(f"Comparing {labels[0]} with {labels[1]}")
    compared = _show_changes(revisions, old, new, labels, reveal)
    return Result(data=compared, exit_code=HAS_CHANGES if exit_code and compared["has_changes"] else 0)


def _show_changes(
    revisions: Sequence[StackRevision],
    old: RevisionContent,
    new: RevisionContent,
    labels: tuple[str, str],
    reveal: bool,
) -> Compared:
    """Print the changes to the files and then to the specs, and return them."""
    diffs = file_diffs(old, new, labels, reveal=reveal)
    for lines in diffs.values():
        for line in lines:
            click.secho("\t".join(map(escaped, line.split("\t"))), fg=_COLOURS.get(line[:1]))
        click.echo()
    plan = plan_stack(*plan_inputs(revisions[-1].stack, old, new), reveal=reveal)
    click.echo(render_text(with_short_digests(plan, revisions)), nl=False)
    if diffs and not reveal:
        warn("note: --reveal shows the files' lines, with their values")
    return Compared(**describe_plan(plan), has_changes=bool(diffs) or not plan.empty, files=diffs)


@click.command(cls=OwnCommand)
@stack_argument(following="revision")
@click.argument("number", metavar="[REVISION]", type=REVISION, required=False)
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for the services to converge.")
@click.option("--dry-run", is_flag=True, help="Show the plan without changing anything.")
@click.option("--keep-secrets", is_flag=True, help="Keep the current values of secrets that have changed.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress the plan and progress output.")
@click.option(
    "--skip-step",
    "skipped_steps",
    metavar="SERVICE",
    multiple=True,
    help="Count this awaited step, such as a migration, as completed without running it.",
)
@click.option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1.")
@click.option(
    "--with-data", is_flag=True, help="Also return the data to its checkpoint from before the deploy."
)
@reveal_option
@risk_options
@connected
async def rollback(
    client: Client, name: str, number: int | None, dry_run: bool, reveal: bool, **options: Any
) -> Result[ChangedStack] | Result[DataPlan] | Result[Compared]:
    """Return a whole stack to an earlier revision, by default the last one that worked.

    Services, configs and secrets are restored in one transaction. Data is touched only with --with-data.
    """
    if options["with_data"]:
        return await _roll_back_with_data(client, name, number or 0, dry_run, reveal=reveal, **options)
    revisions = await history_of(client, name)
    keep_secrets, skipped = options["keep_secrets"], options["skipped_steps"]
    planned = await client.rollback_stack(
        name, number or 0, dry_run=True, keep_secrets=keep_secrets, skipped_steps=skipped, reveal=reveal
    )
    assert planned.restored is not None, "a rollback's dry run returns the resulting stack"
    target = _revision_of(planned).restores
    warn(f"Rolling {name} back to revision {target} on {current_app().cluster_description}")
    if dry_run or not options["quiet"]:
        running = (await client.revision(name, reveal=reveal)).content
        compared = _show_changes(
            revisions, running, planned.restored, ("running", f"revision {target}"), reveal
        )
        if dry_run:
            for text in planned.warnings:
                show_warning(text)
            return Result(f"{name} would return to revision {target}", compared, text="")
    response = await client.rollback_stack(name, target, keep_secrets=keep_secrets, skipped_steps=skipped)
    left_data = response.left_data if options["detach"] else ()  # otherwise it is reported after the rollout
    for warning in (*(response.plain_warnings or ()), *left_data):
        show_warning(str(warning))
    for line in filter(None, (action_line(action, with_id=False) for action in response.actions)):
        click.echo(line)
    revision = _revision_of(response)
    if not options["detach"]:
        async with (
            reporting_left_data(client, show_warning, response.left_data, stack=name),
            deploy_display(quiet=options["quiet"], verify_lines=False) as show,
        ):
            await Rollout(client, show, options["timeout"]).follow(revision)
    headline = f"{name} is {'being ' if options['detach'] else ''}rolled back (revision {revision.number})"
    if options["detach"] or options["quiet"]:
        return await conclude_briefly(client, name, headline, revision=revision.number, quiet=True)
    return await conclude(client, name, headline, revision=revision.number, brief=True)


async def _roll_back_with_data(
    client: Client, name: str, number: int, dry_run: bool, *, quiet: bool, with_data: bool, **others: Any
) -> Result[ChangedStack] | Result[DataPlan]:
    if any(others.values()):
        raise click.UsageError(
            "--with-data cannot be combined with --detach, --keep-secrets, --skip-step, --timeout or --reveal"
        )
    check_name(name)
    request = PlanRestoreRequest(stack=name, goal="checkpoint", revision=number)
    return await plan_and_restore(client, request, dry_run=dry_run, quiet=quiet)


def _revision_of(response: DeployResponse) -> StackRevision:
    assert response.stack_revision is not None, "every rollback makes a revision"
    return response.stack_revision
