"""`pyswarm status` and `pyswarm stack status`: whether everything is fine, and where it is."""

import asyncio
from collections.abc import Sequence

import click

from cli.app import connected, current_app
from cli.backups.rehearsal import warn_if_rehearsal
from cli.commands.stack import suggestion
from cli.completers import complete_stacks
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.status import cluster_screen, stack_screen
from cli.project import given_project, project_option, stack_argument
from cli.summaries import entrance, fetch_snapshot
from pyswarm.diagnosis.backup_protection import protection
from pyswarm.diagnosis.stacks import Problem, StackSummary, summarize
from pyswarm.errors import NoSuchObject
from pyswarm.remote.overview import Overview, summarize_cluster
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client
lazy from pyswarm.remote.wait import last_lines

_LOG_LINES = 5
_format_option = click.option(
    "--format", type=click.Choice(("table", "json")), default="table", help="Output format."
)


@click.command(cls=OwnCommand)
@click.argument("name", metavar="[STACK]", required=False, shell_complete=complete_stacks())
@project_option
@_format_option
@connected
async def status(client: Client, name: str | None, format: str) -> Result[Overview] | Result[StackSummary]:
    """Show each stack's health, revision and URLs, and the cause of any problem.

    Nodes and backups appear if they need attention. With STACK, show that stack's URLs, services and volumes."""
    if given_project() and name not in (None, given_project()):
        raise click.UsageError("Name the stack either as an argument or with -p.")
    if name is None and not given_project():
        return await _summarize_cluster(client)
    return await _summarize_stack(client, name or given_project(), format)


@click.command("status", cls=OwnCommand)
@stack_argument()
@_format_option
@connected
async def stack_status(client: Client, name: str, format: str) -> Result[StackSummary]:
    """Show a stack's health, revision, URLs, services and volumes, and the cause of any problem."""
    return await _summarize_stack(client, name, format)


async def _summarize_cluster(client: Client) -> Result[Overview]:
    async with current_app().learning_managers(client):
        info, cluster = await fetch_snapshot(client, gather=asyncio.gather)
    now = cluster.now
    backups = protection(info.require_cluster(), info.state_backup, (), cluster.known.services.values(), now)
    overview = summarize_cluster(cluster, info.require_cluster().spec, backups, entrance(info))
    await warn_if_rehearsal(client, info)
    problems = [*overview.problems, *(problem for stack in overview.stacks for problem in stack.problems)]
    problems += (service.problem for service in overview.services if service.problem)
    advice = [problem.remedy for problem in problems]
    return Result(_describe(problems), overview, cluster_screen(overview, now), advice=advice)


async def _summarize_stack(client: Client, name: str, format: str) -> Result[StackSummary]:
    check_name(name)
    async with current_app().learning_managers(client):
        info, cluster = await fetch_snapshot(client, name, asyncio.gather)
    stack = summarize(name, cluster, entrance(info))
    if not (stack.services or stack.previews or stack.preview) and stack.level == "healthy":
        raise NoSuchObject("stack", name, await suggestion(client, name))
    tasks = [problem.log_of for problem in stack.problems if problem.log_of and format != "json"]
    logs = {task: (await last_lines(client, task))[-_LOG_LINES:] for task in tasks}
    await warn_if_rehearsal(client, info)
    advice = [
        *(problem.remedy for problem in stack.problems),
        *stack.warnings,
        stack.maintenance,
        stack.closed,
    ]
    return Result(
        _describe(stack.problems), stack, stack_screen(stack, current_app().now(), logs), advice=advice
    )


def _describe(problems: Sequence[Problem]) -> str:
    return "\n".join(f"{problem.about}: {problem.cause}" for problem in problems) or "Nothing needs attention"
