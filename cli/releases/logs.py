"""`pyswarm stack logs` and `pyswarm stack deploy-log`."""

from typing import Any

import click

from cli.app import connected, read_only
from cli.commands.logs import LogLine, logs, show_logs
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.project import complete_stack_services, stack_argument
from cli.releases.history import REVISION
from cli.releases.services import find_services
from pyswarm.api import LogsRequest, ReleaseLog
from pyswarm.errors import NotFound
from pyswarm.identity.stack_names import member_key, member_name
from pyswarm.plumbing.printable import plain_lines
from pyswarm.remote.log_lines import has_logs
from pyswarm.rules.stacks.checkpoints import STEP
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client

_HEADINGS = {
    "build": "Build",
    "pre_deploy": "pre_deploy of {}",
    "task": "Last lines of the failed task of {}",
}


_LOG_OPTIONS = [each for each in logs.params if each.name not in ("names", "everything", "project_name")]


@click.command("logs", cls=OwnCommand, params=_LOG_OPTIONS, events=lambda: LogLine)
@stack_argument(following="service")
@click.argument("services", nargs=-1, metavar="[SERVICE...]", shell_complete=complete_stack_services)
@connected
async def stack_logs(client: Client, name: str, services: tuple[str, ...], **options: Any) -> None:
    """Fetch the logs of a stack's services, merged by time."""
    try:
        await find_services(client, name, ())
    except NotFound:
        if not await has_logs(client, LogsRequest(stacks=(name,))):
            raise
    names = [await _full_name(client, name, service) for service in services]
    await show_logs(client, tuple(dict.fromkeys(names)) or (name,), **options)


async def _full_name(client: Client, stack: str, name: str) -> str:
    """Return the full name of a stack's service, which may have been removed."""
    try:
        (service,) = await find_services(client, stack, [name])
    except NotFound:
        full_name = member_name(stack, member_key(stack, name))
        if await has_logs(client, LogsRequest(services=(full_name,))):
            return full_name
        raise
    return service.spec.name


@click.command("deploy-log", cls=OwnCommand)
@stack_argument(following="revision")
@click.argument("number", metavar="[REVISION]", type=REVISION, required=False)
@click.option("--commit", default="", help="Select the deploy of this git commit, even if its build failed.")
@read_only
async def deploy_log(client: Client, name: str, number: int | None, commit: str) -> Result[ReleaseLog]:
    """Show the build and pre_deploy output of a revision, by default of the newest deploy."""
    check_name(name)
    if number and commit:
        raise click.UsageError("give either a revision or --commit")
    log = await client.release_log(name, number or 0, commit=commit.lower())
    lines: list[str] = []
    for section in log.sections:
        heading = (
            "Checkpoint" if section.service == STEP else _HEADINGS[section.phase].format(section.service)
        )
        lines += (click.style(f"==> {heading}", bold=True), "\n".join(plain_lines(section.text)))
    release = f"Revision {log.number}" if log.number else f"Commit {log.commit[:7]}"
    sources = () if log.number else await client.git_sources()
    errors = {entry.commit: entry.error for source in sources if source.id == name for entry in source.broken}
    notes: list[str] = []
    if log.running:
        notes = [f"{release} is still being deployed"]
    elif error := errors.get(log.commit):
        notes = plain_lines(f"{release} cannot be deployed: {error}")
    elif not log.sections:
        notes = [f"{release} has no build or pre_deploy output"]
    return Result(data=log, text="".join(f"{line}\n" for line in lines), notes=notes)
