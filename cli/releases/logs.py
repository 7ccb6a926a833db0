"""`pyswarm stack deploy-log`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from cli.app import read_only, warn
from cli.commands.stack import stack_argument
from cli.lazy import GoCommand
from cli.releases.history import REVISION
from pyswarm.validation.stacks import check_name

if TYPE_CHECKING:
    from pyswarm.client import Client

_HEADINGS = {
    "build": "Build",
    "pre_deploy": "pre_deploy of {}",
    "task": "Last lines of the failed task of {}",
}


@click.command("deploy-log", cls=GoCommand)
@stack_argument
@click.argument("number", metavar="[REVISION]", type=REVISION, required=False)
@click.option("--commit", default="", help="Select the deploy of this git commit, even if its build failed.")
@read_only
async def deploy_log(client: Client, name: str, number: int | None, commit: str) -> None:
    """Show the build and pre_deploy output of a revision, by default of the newest deploy."""
    check_name(name)
    if number and commit:
        raise click.UsageError("give either a revision or --commit")
    log = await client.release_log(name, number or 0, commit=commit.lower())
    for section in log.sections:
        click.secho(f"==> {_HEADINGS[section.phase].format(section.service)}", bold=True)
        click.echo(section.text.removesuffix("\n"))
    release = f"Revision {log.number}" if log.number else f"Commit {log.commit[:7]}"
    if log.running:
        warn(f"{release} is still being deployed")
    elif not log.sections:
        warn(f"{release} has no build or pre_deploy output")
