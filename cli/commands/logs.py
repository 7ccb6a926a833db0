"""`pyswarm logs` and `pyswarm service logs`: the merged logs of a service's tasks, or of one task."""

import sys
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, TypedDict

import click

from cli.app import connected, current_app, show_warning, works_locally
from cli.completers import complete
from cli.output.answers import OwnCommand, emit
from cli.project import SERVICE, TASK, current_project, given_project, name_argument, short_names
from cli.reply import wants_json
from pyswarm.api import LogMessage, LogSearch
from pyswarm.errors import Invalid, NoSuchObject
from pyswarm.logs.batches import STREAM, TEXT
from pyswarm.logs.levels import LEVELS
from pyswarm.logs.ordering import Line
from pyswarm.logs.search import MAX_CONTEXT, Search
from pyswarm.logs.time_options import with_times
from pyswarm.remote.log_lines import Prefix, ShortPrefix, label_lines, log_sources, print_lines
from pyswarm.rules.backups.times import parse_range
lazy from engine_api.containers.replicas import run_ids
lazy from pyswarm.client import Client
lazy from pyswarm.remote.resuming import log_parts

_CONTEXT = click.IntRange(0, MAX_CONTEXT)


def parse_tail(text: str) -> int:
    if text == "all":
        return -1
    if not text.isdigit():
        raise Invalid(f'invalid value for --tail: {text}: use a number or "all"')
    return int(text)


class LogLine(TypedDict):
    time: str
    service: str
    slot: int
    task: str
    node: str
    stream: str
    text: str


@click.command(cls=OwnCommand, events=lambda: LogLine)
@name_argument(
    "names", (*TASK, "stack"), nargs=-1, metavar="[SERVICE|TASK|STACK]...", shell_complete=complete("service")
)
@click.option("-A", "--after-context", type=_CONTEXT, metavar="N", help="Also show N lines after each match.")
@click.option("--all", "everything", is_flag=True, help="Show the logs of all services.")
@click.option(
    "-B", "--before-context", type=_CONTEXT, metavar="N", help="Also show N lines before each match."
)
@click.option(
    "-C", "--context-lines", "around", type=_CONTEXT, metavar="N", help="Also show N lines around each match."
)
@click.option("--details", is_flag=True, help="Show extra details provided to logs.")
@click.option(
    "--grep",
    default="",
    metavar="REGEX",
    help="Only show lines that match, in RE2's syntax, with their stack traces (applied after --tail).",
)
@click.option("-f", "--follow", is_flag=True, help="Follow log output.")
@click.option(
    "--level",
    type=click.Choice((*LEVELS, "warn"), case_sensitive=False),
    help="Only show lines of this severity or higher, with their stack traces (applied after --tail).",
)
@click.option("--no-resolve", is_flag=True, help="Do not map IDs to Names in output.")
@click.option("--no-task-ids", is_flag=True, help="Do not include task IDs in output.")
@click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
@click.option("--raw", is_flag=True, help="Do not neatly format logs.")
@click.option(
    "--since",
    default="",
    metavar="TIME",
    help="Show logs since this time, such as 14:32, 'yesterday 18:00' or 42m (ago).",
)
@click.option("-n", "--tail", default="all", help="Number of past lines to show for each replica.")
@click.option("-t", "--timestamps", is_flag=True, help="Show timestamps.")
@click.option("--until", default="", metavar="TIME", help="Show logs before this time.")
@works_locally
@connected
async def logs(client: Client, names: tuple[str, ...], everything: bool, **options: Any) -> None:
    """Fetch the logs of services, tasks or whole stacks, merged by time.

    A service's logs include those of its replaced tasks. Without a name, show those of the project's stack."""
    if not names and (given_project() or not everything) and (project := current_project()):
        if not await short_names(client, project, SERVICE):
            raise NoSuchObject("stack", project)
        names = (project,)
    elif bool(names) == everything:
        raise click.UsageError("specify services, tasks or stacks, or use --all")
    await show_logs(client, names, **options)


async def show_logs(
    client: Client,
    names: tuple[str, ...],
    after_context: int | None,
    before_context: int | None,
    around: int | None,
    details: bool,
    grep: str,
    follow: bool,
    level: str | None,
    no_resolve: bool,
    no_task_ids: bool,
    no_trunc: bool,
    raw: bool,
    since: str,
    tail: str,
    timestamps: bool,
    until: str,
) -> None:
    """Print the logs of the named services, tasks and stacks, or of all services if `names` is empty."""
    del details  # pyswarm's log driver records no details, like Docker's json-file driver without labels.
    search = _parse_search(grep, level, before_context, after_context, around)
    async with current_app().learning_managers(client):
        sources = await log_sources(client, names)
    services, tasks = sources.services, sources.tasks
    runs = [id for task in tasks for id in await run_ids(client, task)]
    now = current_app().now()
    request = replace(
        sources.request(), tasks=tuple(runs), follow=follow, tail=parse_tail(tail), tail_until=bool(until)
    )
    request = with_times(
        replace(request, search=search),
        *parse_range(since, until, now),
        timestamps=timestamps or wants_json(),
        now=now,
    )
    nodes = {} if raw or no_resolve else {n.id: n.description.hostname for n in await client.nodes()}
    prefix = None
    if not raw:
        slots = max(
            [1, *(service.spec.mode.replicas for service in services), *(task.slot for task in tasks)]
        )
        prefix = Prefix(nodes, not no_resolve, not no_task_ids, no_trunc, slots)
        if sys.stdout.isatty() and sys.stderr.isatty() and not (no_resolve or no_trunc):
            replicas = (
                await client.tasks([("service", service.id) for service in services]) if services else ()
            )
            prefix = ShortPrefix(services, [*tasks, *replicas], nodes)
    async for part in log_parts(client, request):
        if isinstance(part, LogMessage):
            if part.warning:
                show_warning(part.warning)
        elif wants_json():
            emit(_describe_line(line, nodes) for line in part)
        else:
            print_lines(part, label_lines(part, prefix.of if prefix else None, timestamps=timestamps))


def _describe_line(line: Line, nodes: Mapping[str, str]) -> LogLine:
    time, source, text = line
    return LogLine(
        time=f"{time.decode()}Z",
        service=source.service_name,
        slot=source.slot,
        task=source.task_id,
        node=nodes.get(source.node_id, source.node_id),
        stream=text[STREAM].decode(),
        text=text[TEXT].decode(errors="replace"),
    )


def _parse_search(
    grep: str, level: str | None, before: int | None, after: int | None, around: int | None
) -> LogSearch | None:
    """Return the search that the flags ask for, if any. As in grep, -A and -B take precedence over -C."""
    if not (grep or level):
        if before or after or around:
            raise click.UsageError("-A, -B and -C need --grep or --level")
        return None
    search = LogSearch(
        pattern=grep,
        level="warning" if level == "warn" else level or "",
        before=(around or 0) if before is None else before,
        after=(around or 0) if after is None else after,
    )
    try:
        Search(search)
    except Invalid as error:
        raise Invalid(f"invalid value for --grep: {error}") from None
    return search
