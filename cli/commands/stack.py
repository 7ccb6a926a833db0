"""`pyswarm stack`: ls, ps, services and rm. The other subcommands are imported when they are used."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import click

from cli.app import (
    connected,
    current_app,
    filter_option,
    format_option,
    frees_space,
    quiet_option,
    read_only,
    task_options,
    warn,
)
from cli.completers import complete_stacks
from cli.consent import risk_options
from cli.lazy import Entry, LazyGroup
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.table import Layout, formatted, row, with_more_columns
from cli.parsing.parameters import DURATION
from cli.project import DeletedStackArgument, stack_argument
from pyswarm.api import RemoveStackRequest
from pyswarm.docker import human
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import NotFound
from pyswarm.identity.stack_names import stack_filter
from pyswarm.rules.stacks.names import action_line, check_name
lazy from cli.commands.service import show_tasks
lazy from cli.output import rows
lazy from cli.output.status import service_columns, stack_columns
lazy from cli.parsing import values
lazy from cli.removal import Removed, fetch_kept, reporting_kills, show_kept, wait_for_data
lazy from cli.summaries import fetch_services, fetch_summaries
lazy from pyswarm.client import Client
lazy from pyswarm.docker.gotemplate import Struct
lazy from pyswarm.operations.removal import wait_until_gone

STACKS = Layout(columns=("Name", "Services"), others=("Orchestrator", "Namespace"), quiet="Name")


ENTRIES = {
    "backups": Entry(
        "cli.releases.restore_points:backups", "List the times that a stack can be restored to."
    ),
    "cancel": Entry("cli.releases.cancel:cancel", "Cancel the deploy that is in progress."),
    "close": Entry("cli.releases.closing:close_stack", "Keep a copy from acting on the world."),
    "config": Entry(
        "cli.releases.deploy:config", "Output the final config file, after merges and interpolations."
    ),
    "copy": Entry("cli.releases.copy:copy", "Start a temporary stack with another's code and data."),
    "deploy": Entry("cli.releases.deploy:deploy", "Deploy a new stack or update an existing stack."),
    "deploy-log": Entry(
        "cli.releases.logs:deploy_log", "Show the build and pre_deploy output of a revision."
    ),
    "diff": Entry("cli.releases.history:diff", "Show what changed between two revisions of a stack."),
    "env": Entry("cli.releases.env:env", "Manage the variables that are stored with a stack."),
    "export": Entry("cli.releases.export:export", "Print or save the files of a stack's revision."),
    "git": Entry("cli.releases.git:git", "Manage the git repositories that stacks are deployed from."),
    "history": Entry("cli.releases.history:history", "List the revisions of a stack, newest first."),
    "import": Entry(
        "cli.releases.importing:import_",
        "Convert Traefik labels or a Coolify template to an ordinary Compose file.",
    ),
    "keep": Entry("cli.releases.copy:keep", "Keep a temporary copy until you remove it."),
    "key": Entry("cli.releases.key:key", "Print the public age key for a stack's SOPS files."),
    "logs": Entry("cli.releases.logs:stack_logs", "Fetch the logs of a stack's services."),
    "maintenance": Entry(
        "cli.releases.maintenance:maintenance", "Show visitors a maintenance page instead of a stack's sites."
    ),
    "open": Entry(
        "cli.releases.closing:open_stack", "Let a closed copy act on the world with its original's data."
    ),
    "plan": Entry("cli.releases.deploy:plan", "Show what a deploy would change, without changing anything."),
    "restart": Entry("cli.releases.restart:restart", "Restart a stack's services with a rolling update."),
    "restore": Entry("cli.releases.restore:restore", "Return a stack's code and data to an earlier time."),
    "rollback": Entry("cli.releases.history:rollback", "Return a whole stack to an earlier revision."),
    "run": Entry(
        "cli.releases.run:run",
        "Run a one-off command with a service's settings, or start a scheduled job now.",
    ),
    "status": Entry("cli.commands.status:stack_status", "Show a stack's health, URLs, services and volumes."),
}


@click.group(cls=LazyGroup, entries=ENTRIES, aliases={"up": "deploy", "down": "rm"})
def stack() -> None:
    """Manage stacks."""


async def suggestion(client: Client, name: str) -> str:
    """Return ` (did you mean shop?)` if another stack has a similar name, and "" otherwise."""
    return did_you_mean(name, sorted((await client.stacks()).keys() - {name}))


@stack.command("ls")
@format_option
@quiet_option("Only display stack names.")
@read_only
async def list_stacks(client: Client, format: str, quiet: bool) -> None:
    """List stacks, with their state and first URL. `--format` has only Docker's fields."""
    counts = await client.stacks()
    shown: Sequence[Struct] = [
        row(Name=name, Services=str(counts[name]), Orchestrator="Swarm", Namespace="")
        for name in sorted(counts, key=human.natural)
    ]
    layout = STACKS
    if not (format or quiet):
        summaries = await fetch_summaries(client, [each["Name"] for each in shown])
        shown, layout = with_more_columns(shown, layout, stack_columns(summaries, current_app().now()))
    click.echo(formatted(shown, layout, format, quiet), nl=False)


@stack.command()
@stack_argument()
@filter_option
@format_option
@quiet_option()
@read_only
async def services(client: Client, name: str, filters: tuple[str, ...], format: str, quiet: bool) -> None:
    """List the services in the stack, with their state, nodes and domains."""
    found, counts = await client.counted([stack_filter(name)])
    if not found:  # not an error in Docker, except for `stack ps`
        warn(f"Nothing found in stack: {name}{await suggestion(client, name)}")
        return
    if filters:
        matching = {service.id for service in await client.services(values.filters(filters))}
        found = [each for each in found if each.id in matching]
    shown, layout = rows.services(found, counts), rows.SERVICES
    if not (format or quiet):
        summaries = await fetch_services(client, name, [each["Name"] for each in shown])
        shown, layout = with_more_columns(shown, layout, service_columns(summaries))
        if "Domains" in layout.columns:
            layout = replace(layout, secondary=("Image", "Ports"))
    click.echo(formatted(shown, layout, format, quiet), nl=False)


@stack.command()
@stack_argument()
@task_options
@read_only
async def ps(
    client: Client,
    name: str,
    filters: tuple[str, ...],
    **shown: Any,
) -> None:
    """List the tasks in the stack."""
    label = [stack_filter(name)]
    tasks = await client.tasks(label)
    if not tasks and not await client.services(label):
        raise NotFound(f"nothing found in stack: {name}{await suggestion(client, name)}")
    if filters:
        matching = {task.id for task in await client.tasks(values.filters(filters))}
        tasks = tuple(task for task in tasks if task.id in matching)
    await show_tasks(client, tasks, with_health=True, **shown)


@stack.command("rm", cls=OwnCommand)
@click.argument(
    "names",
    cls=DeletedStackArgument,
    nargs=-1,
    required=True,
    metavar="STACK...",
    shell_complete=complete_stacks(),
)
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for stack removal.")
@click.option(
    "-v",
    "--volumes",
    is_flag=True,
    help="Also remove its volumes and variables. Backups stay.",
)
@click.option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1.")
@risk_options
@frees_space
@connected
async def remove(
    client: Client, names: tuple[str, ...], detach: bool, volumes: bool, timeout: float | None
) -> Result[Removed]:
    """Remove one or more stacks, and wait until their tasks have stopped.

    For seven days, `pyswarm stack restore` brings a stack back."""
    for name in names:
        check_name(name)
    await client.expect(RemoveStackRequest(stack=name, volumes=volumes) for name in names)
    removed: list[str] = []
    previews = {each.stack: each for record in await client.previews() for each in record.previews}
    for name in names:
        request = RemoveStackRequest(stack=name, volumes=volumes)
        kept = [] if name in previews else await fetch_kept(client, request)
        try:
            response = await client.remove_stack(name, volumes=volumes)
        except NotFound:
            warn(f"Nothing found in stack: {name}{await suggestion(client, name)}")
            continue
        warn(f"Removing stack {name} on {current_app().cluster_description}")
        for action in response.actions:
            click.echo(action_line(replace(action, action="remove")))
        removed.append(name)
        if name in previews:
            kind = "temporary copy" if previews[name].is_copy else "preview"
            warn(f"It is a {kind}, so its volumes and variables are deleted too")
        show_kept(kept)
    if not detach:
        async with reporting_kills(client, removed):
            for name in removed:
                await wait_until_gone(client, name, warn, current_app().clock, timeout=timeout)
        for name in previews.keys() & removed:  # only then is its name free again
            await wait_for_data(client, previews[name])
    return Result(data=Removed(removed=removed))
