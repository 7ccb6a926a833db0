"""`pyswarm status` and `pyswarm stack status`: whether everything is fine, and where it is."""

import asyncio
import json
from dataclasses import asdict

import click

from cli.app import connected, current_app
from cli.backups.rehearsal import warn_if_rehearsal
from cli.commands.stack import suggestion
from cli.completers import complete_stacks
from cli.lazy import GoCommand
from cli.output.screen import allows_colour
from cli.output.status import cluster_screen, stack_screen
from cli.project import given_project, project_option, stack_argument
from cli.summaries import entrance, fetch_snapshot
from pyswarm.diagnosis.backup_protection import protection
from pyswarm.diagnosis.stacks import summarize
from pyswarm.errors import NoSuchObject
from pyswarm.remote.overview import summarize_cluster
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client
lazy from pyswarm.remote.wait import last_lines

_LOG_LINES = 5
_format_option = click.option(
    "--format", type=click.Choice(("table", "json")), default="table", help="Output format."
)


@click.command(cls=GoCommand)
@click.argument("name", metavar="[STACK]", required=False, shell_complete=complete_stacks())
@project_option
@_format_option
@connected
async def status(client: Client, name: str | None, format: str) -> None:
    """Show each stack's health, revision and URLs, and the cause of any problem.

    Nodes and backups appear if they need attention. With STACK, show that stack's URLs, services and volumes."""
    if given_project() and name not in (None, given_project()):
        raise click.UsageError("Name the stack either as an argument or with -p.")
    if name is None and not given_project():
        await _show_cluster(client, format)
    else:
        await _show_stack(client, name or given_project(), format)


@click.command("status", cls=GoCommand)
@stack_argument()
@_format_option
@connected
async def stack_status(client: Client, name: str, format: str) -> None:
    """Show a stack's health, revision, URLs, services and volumes, and the cause of any problem."""
    await _show_stack(client, name, format)


async def _show_cluster(client: Client, format: str) -> None:
    async with current_app().learning_managers(client):
        info, cluster = await fetch_snapshot(client, gather=asyncio.gather)
    now = cluster.now
    backups = protection(info.require_cluster(), info.state_backup, (), cluster.known.services.values(), now)
    overview = summarize_cluster(cluster, info.require_cluster().spec, backups, entrance(info))
    _echo(json.dumps(asdict(overview), indent=2) if format == "json" else cluster_screen(overview, now))
    await warn_if_rehearsal(client, info)


async def _show_stack(client: Client, name: str, format: str) -> None:
    check_name(name)
    async with current_app().learning_managers(client):
        info, cluster = await fetch_snapshot(client, name, asyncio.gather)
    stack = summarize(name, cluster, entrance(info))
    if not (stack.services or stack.previews or stack.preview) and stack.level == "healthy":
        raise NoSuchObject("stack", name, await suggestion(client, name))
    if format == "json":
        _echo(json.dumps(asdict(stack), indent=2))
    else:
        tasks = (problem.log_of for problem in stack.problems if problem.log_of)
        logs = {task: (await last_lines(client, task))[-_LOG_LINES:] for task in tasks}
        _echo(stack_screen(stack, current_app().now(), logs))
    await warn_if_rehearsal(client, info)


def _echo(text: str) -> None:
    click.echo(text, color=None if allows_colour() else False)
