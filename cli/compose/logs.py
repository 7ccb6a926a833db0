"""`pyswarm compose logs` and the log output of `up`. Each line is prefixed with its container's name, in its service's
color."""

import asyncio
import math
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace

import click

from cli.app import show_warning
from cli.commands import logs as plain
from cli.compose.display import colour, coloured
from cli.compose.scope import ComposeCommand, in_project
from deployer.projects.containers import containers, desired_count, is_one_off, short_name, slots
from deployer.projects.observed import Observed
from deployer.projects.scope import Scope
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.errors import NoSuchObject, Unavailable
from pyswarm.logs.ordering import Part
from pyswarm.logs.position import Position
from pyswarm.logs.time_options import with_times
from pyswarm.objects import Service, alive
from pyswarm.plumbing.concurrency import end, first_result, until_first
from pyswarm.remote.log_lines import label_lines, print_lines
from pyswarm.remote.resuming import log_parts
from pyswarm.rules.backups.times import parse_range
lazy from pyswarm.client import Client

RESET = "\x1b[0m"
QUIET = 0.4
"""Seconds without a new line after which the log of stopped containers counts as fully read."""


class Printer:
    """Prints log lines as Docker Compose does: `web-1  | text`, with the bars aligned."""

    def __init__(
        self,
        services: Sequence[Service],
        *,
        prefix: bool = True,
        colours: bool = False,
        timestamps: bool = False,
        split_streams: bool = False,
    ) -> None:
        """Create the printer. With `split_streams`, the containers' stderr goes to standard error, as in `compose
        up`; otherwise everything goes to standard output, as in `compose logs`.
        """
        self._prefix, self._colours, self._timestamps, self._split_streams = (
            prefix,
            colours,
            timestamps,
            split_streams,
        )
        self._names: dict[str, str] = {}
        self._colour: dict[str, str] = {}
        self._width = 0
        for service in services:
            self.add(service)

    def add(self, service: Service) -> None:
        """Give a service its prefix and the next color."""
        self._names[service.id] = service.spec.name if is_one_off(service) else f"{short_name(service)}-%d"
        self._colour[service.id] = colour(len(self._colour))
        self._width = max(self._width, len(self._name(service.id, slots(service))))

    def _name(self, service_id: str, slot: int) -> str:
        return self._names.get(service_id, service_id).replace("%d", str(slot or 1))

    def _label(self, source: LogMessage) -> str:
        label = f"{self._name(source.service_id, source.slot).ljust(self._width)}  | "
        return f"{self._colour.get(source.service_id, '')}{label}{RESET}" if self._colours else label

    def write(self, part: Part) -> None:
        if not isinstance(part, LogMessage):
            label = self._label if self._prefix else None
            texts = label_lines(part, label, timestamps=self._timestamps, label_first=True)
            print_lines(part, texts, split_streams=self._split_streams)
        elif part.warning:
            show_warning(part.warning)


class LogFollower:
    """Follows the logs of some services, and resumes if the manager becomes unavailable."""

    def __init__(self, client: Client, request: LogsRequest, write: Callable[[Part], None]) -> None:
        self._client, self._request, self._write = client, request, write
        self._parts = 0

    async def follow(self) -> None:
        """Write log lines until cancelled."""
        position = Position(self._request)
        while True:
            async for part in log_parts(self._client, self._request, position=position, retry_for=math.inf):
                self._parts += 1
                self._write(part)
            await asyncio.sleep(QUIET)

    async def drain(self, timeout: float = 3.0) -> None:
        """Wait until no more lines arrive, for at most `timeout` seconds."""
        for _ in range(int(timeout / QUIET)):
            before = self._parts
            await asyncio.sleep(QUIET)
            if self._parts == before:
                return


async def _print_lines(
    client: Client, request: LogsRequest, printer: Printer, position: Position | None = None
) -> None:
    async for part in log_parts(client, request, position=position):
        printer.write(part)


def _may_write(observed: Observed, service_ids: Collection[str]) -> bool:
    """Return whether one of the services has a container that runs, or that is going to start or restart."""
    return any(task.service_id in service_ids and alive(task.status.state) for task in observed.tasks) or any(
        service.spec.cron or (desired_count(service) and not observed.has_finished(service))
        for service in observed.services
        if service.id in service_ids
    )


async def follow_project(scope: Scope, names: Sequence[str], request: LogsRequest, printer: Printer) -> None:
    """Print the requested logs, and those of the selected services that are created meanwhile, until the last
    container exits. If none runs at first, wait for the next start, as Docker Compose does."""
    followed = set(request.services)
    readers: dict[asyncio.Task[None], tuple[LogsRequest, Position]] = {}

    def read(wanted: LogsRequest) -> asyncio.Task[None]:
        position = Position(wanted)
        reader = asyncio.create_task(_print_lines(scope.client, wanted, printer, position))
        readers[reader] = (wanted, position)
        return reader

    first, has_run = read(request), _may_write(scope.observed, followed)
    try:
        while True:
            with suppress(Unavailable):  # the log streams decide when to give up
                await scope.refresh()
            for service in scope.observed.chosen((), one_offs=not names):
                if service.id not in followed and (not names or short_name(service) in names):
                    followed.add(service.id)
                    printer.add(service)
                    read(replace(request, services=(service.id,), tail=-1))
            if _may_write(scope.observed, followed):
                has_run = True
            elif has_run or not scope.services:
                await until_first(first, timeout=QUIET)  # a removed container's log cannot be read again
                break
            with suppress(Unavailable):
                await first_result(scope.wait_for_change(), until_first(*readers))
            if first.done():
                first.result()
                return
            for ended in [reader for reader in readers if reader.done()]:
                del readers[ended]
                with suppress(NoSuchObject):  # a new service may be gone before its log is opened
                    ended.result()
    finally:
        await end(*readers)
    for wanted, position in readers.values():
        with suppress(NoSuchObject):
            await _print_lines(scope.client, replace(wanted, follow=False), printer, position)


@click.command(cls=ComposeCommand)
@click.option("-f", "--follow", is_flag=True, help="Follow log output.")
@click.option("--index", type=int, default=0, help="Index of the container if service has multiple replicas.")
@click.option("--no-color", is_flag=True, help="Produce monochrome output.")
@click.option("--no-log-prefix", is_flag=True, help="Don't print prefix in logs.")
@click.option(
    "--since",
    default="",
    metavar="TIME",
    help="Show logs since this time, such as 14:32, 'yesterday 18:00' or 42m (ago).",
)
@click.option("-n", "--tail", default="all", help="Number of lines to show for each container.")
@click.option("-t", "--timestamps", is_flag=True, help="Show timestamps.")
@click.option("--until", default="", metavar="TIME", help="Show logs before this time.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(guarded=False)
async def logs(
    scope: Scope,
    follow: bool,
    index: int,
    no_color: bool,
    no_log_prefix: bool,
    since: str,
    tail: str,
    timestamps: bool,
    until: str,
    names: tuple[str, ...],
) -> None:
    """View output from containers."""
    services = scope.observed.chosen(names, one_offs=not names)
    if not services:
        return
    now = scope.clock.now()
    tasks: tuple[str, ...] = ()
    if index:
        tasks = tuple(
            container.task.id
            for container in containers(services, scope.tasks)
            if container.task.slot == index
        )
        if not tasks:
            service_or_project = names[0] if names else scope.name
            raise NoSuchObject("container", service_or_project, f" has no container with index {index}")
    request = LogsRequest(
        services=() if tasks else tuple(service.id for service in services),
        tasks=tasks,
        follow=follow,
        tail=plain.parse_tail(tail),
    )
    request = with_times(request, *parse_range(since, until, now), timestamps=timestamps, now=now)
    printer = Printer(
        services, prefix=not no_log_prefix, colours=coloured() and not no_color, timestamps=timestamps
    )
    if follow and not index:
        await follow_project(scope, names, request, printer)
    else:
        await _print_lines(scope.client, request, printer)
