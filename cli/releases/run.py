"""`pyswarm stack run`: a one-off command with a service's settings, or a scheduled job's next run."""

import os
import shlex
from collections import Counter
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from typing import Any

import click

from cli.app import connected, current_app, show_warning, warn
from cli.compose.run import Foreground, has_input
from cli.exec_streams import terminals
from cli.first_run import OneOff, advise_before_deploy
from cli.output.answers import OwnCommand
from cli.output.results import Ran, Result, conclude_run
from cli.parsing import values
from cli.project import complete_stack_services, current_project, is_service_of_project, stack_argument
from cli.releases.services import find_services
from cli.reply import wants_json
from deployer.projects.containers import exit_code
from pyswarm.api import LogsRequest
from pyswarm.errors import Invalid, NoSuchObject, NotFound, PyswarmError
from pyswarm.identity.one_off import one_off, without_logging
from pyswarm.identity.stack_names import stack_filter, stack_of
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.operations.restarting import run_job
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote.changes import changes
from pyswarm.remote.resuming import log_lines
from pyswarm.remote.wait import NotConverged, reason_of
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.services.convergence.progress import Progress, assess
from pyswarm.rules.services.jobs import overlap_warnings
from pyswarm.rules.tasks.pending_reasons import current_step
from pyswarm.rules.tasks.states import of_service
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ServiceSpec, with_container
lazy from pyswarm.client import Client

_SEPARATE = "if it belongs to the container's command, put -- before that command"


def _before_command(args: list[str]) -> list[str]:
    return args[: args.index("--")] if "--" in args else args


class _RunCommand(OwnCommand):
    """Refuses options that were probably meant for the container's command, as in `db psql -h db`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        _, arguments = self._split_options(_before_command(args), interspersed=False)
        if "-h" in arguments[2:]:  # help would exit with 0 without running anything
            raise click.UsageError(f"-h is ambiguous here: {_SEPARATE}", ctx)
        words = tuple(args)
        rest = super().parse_args(ctx, args)
        command: tuple[str, ...] = ctx.params.get("command") or ()
        if command and "--" not in words and words[-len(command) :] != command and not ctx.resilient_parsing:
            raise click.UsageError(f"an option after {command[0]} is ambiguous: {_SEPARATE}", ctx)
        return rest

    def _omitted(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Take a single name before `--` for the project's service, even if a stack has that name too."""
        omitted = super()._omitted(ctx, args)
        if omitted or ctx.resilient_parsing:
            return omitted
        parsed, _, _ = self.make_parser(ctx).parse_args(list(_before_command(args)))
        names = [parsed[key] for key in ("name", "service") if isinstance(parsed.get(key), str)]
        if len(names) == 1 and parsed.get("help") is not True and is_service_of_project(ctx, names[0]):
            return [current_project(ctx)]
        return []


@click.command(cls=_RunCommand, takes_values=["env"])
@click.option("--entrypoint", help="Override the entrypoint of the image.")
@click.option("-e", "--env", multiple=True, help="Set environment variables.")
@click.option("-T", "--no-tty", is_flag=True, help="Do not allocate a terminal.")
@click.option("-u", "--user", default="", help="Run the command as this user.")
@click.option("-w", "--workdir", default="", help="Working directory inside the container.")
@stack_argument(following="service")
@click.argument("service", metavar="SERVICE", shell_complete=complete_stack_services)
@click.argument("command", nargs=-1, type=click.UNPROCESSED, metavar="[-- COMMAND [ARGS]...]")
@connected
async def run(
    client: Client, name: str, service: str, command: tuple[str, ...], **options: Any
) -> Result[Ran]:
    """Run a command once with a service's image, environment, secrets, networks and volumes.

    The exit code is the command's. If the service is a scheduled job and you give no command or options, the job
    runs immediately.
    """
    try:
        (found,) = await find_services(client, name, [service])
    except NoSuchObject:
        if advice := await advise_before_deploy(client, name, service, OneOff(_as_words(options), command)):
            raise NotFound(advice) from None
        raise
    tasks = await client.tasks([stack_filter(name)])
    for warning in overlap_warnings(tasks, await client.nodes(), [found.spec.name]):
        show_warning(warning)
    if found.spec.cron is not None and not command and not any(options.values()):
        code = await _run_job(client, found)
    else:
        tty = not options["no_tty"] and terminals() and not wants_json()
        stdin = tty or has_input()
        spec = one_off(found.spec, f"run-{RandomIds().new_id()[:10]}", command)
        spec = with_container(
            _overridden(spec, command, options), tty=tty, open_stdin=stdin, attach_first=True
        )
        job = await client.create(without_logging(spec), resolve_image="never")
        assert isinstance(job, Service), "the manager returns the service that it created"
        code = await Foreground(client, job, _Watcher(client, job), tty, stdin).run(remove=True)
    return conclude_run(code)


def _as_words(options: Mapping[str, Any]) -> list[str]:
    """Return the options of `stack run` as the user could have typed them."""
    words = ["-T"] if options["no_tty"] else []
    words += ["--entrypoint", options["entrypoint"]] if options["entrypoint"] is not None else []
    for entry in options["env"]:
        words += ["-e", entry]
    words += ["-u", options["user"]] if options["user"] else []
    words += ["-w", options["workdir"]] if options["workdir"] else []
    return words


def _overridden(spec: ServiceSpec, command: tuple[str, ...], options: Mapping[str, Any]) -> ServiceSpec:
    """Return the service spec with the `stack run` options for entrypoint, environment, user and working directory
    applied. As in Docker, overriding the entrypoint also drops the service's own command."""
    container = spec.task.container
    if options["entrypoint"] is not None:
        try:
            spec = with_container(spec, command=tuple(shlex.split(options["entrypoint"])), args=command)
        except ValueError as error:
            raise Invalid(f"--entrypoint {options['entrypoint']!r}: {error}") from None
    env = values.environment(options["env"], (), os.environ)
    names = {entry.partition("=")[0] for entry in env}
    kept = (entry for entry in container.env if entry.partition("=")[0] not in names)
    return with_container(
        spec,
        env=(*kept, *env),
        user=options["user"] or container.user,
        dir=options["workdir"] or container.dir,
    )


class _Watcher:
    """Watches one run of a job service, and gives up if no node is found for its task in time."""

    def __init__(self, client: Client, job: Service) -> None:
        self._client = client
        self.filter = stack_filter(stack_of(job))
        unpaused = job.job_status and replace(job.job_status, paused_at=0.0, rehearsed_since=0.0)
        self._job = replace(job, spec=replace(job.spec, cron=None), job_status=unpaused)
        self._deadline = ProgressDeadline(current_app().now())
        self._warned = False
        self._shown_steps: set[str] = set()

    async def progress(self) -> tuple[Progress, list[Task]]:
        """Return the run's progress and its tasks. Raises NotConverged if it cannot start."""
        await self._client.get(Service, self._job.id)  # raises NotFound if it was removed meanwhile
        tasks = of_service(self._job, await self._client.tasks([("service", self._job.id)]))
        now, nodes = current_app().now(), {node.id: node for node in await self._client.nodes()}
        found = assess(self._job, tasks, now, Known(nodes))
        reasons = "".join(f"\n  {reason_of(lag)}" for lag in found.lagging)
        if not self._warned and (found.awaits_data or any(lag.needs == "place" for lag in found.lagging)):
            self._warned = True
            warn(f"Waiting for a {'volume' if found.awaits_data else 'node'}:{reasons}")
        if not self._warned and found.awaits_disk:
            self._warned = True
            warn(f"The run cannot start yet:{reasons}")
        for task in tasks:
            if task.status.state == TaskState.PREPARING and task.node_id in nodes:
                self._show_step(task, nodes[task.node_id])
        if self._deadline.over([found], [self._job], now):
            raise NotConverged(f"{found.name} did not complete:{reasons}")
        return found, tasks

    def _show_step(self, task: Task, node: Node) -> None:
        """Print a slow step of the task's preparation once, and again whenever more of its image has arrived."""
        if not (step := current_step(task)):
            return
        amount = f" ({task.status.image_transfer})" if task.status.image_transfer else ""
        line = f"Waiting for node {node.description.hostname}: {step}{amount}"
        if line not in self._shown_steps:
            self._shown_steps.add(line)
            warn(line)

    async def task(self) -> Task | None:
        """Return the task of the job run that is being watched, or None if it has no task yet."""
        _, tasks = await self.progress()
        return next(iter(tasks), None)


async def _run_job(client: Client, job: Service) -> int:
    """Start a scheduled job's next run, print its output, and return the exit code of its failed task or else 0."""
    job = await run_job(client, job)
    warn(f"Started a run of {job.spec.name}")
    watcher, printer = _Watcher(client, job), _Printer(client)
    async with AsyncExitStack() as following:
        followed: set[str] = set()
        results = changes(client, watcher.progress, watcher.filter)
        found, tasks = await anext(results)
        while found.verdict == "going":
            for id in {task.id for task in tasks if task.status.started_at} - followed:
                followed.add(id)
                await following.enter_async_context(run_concurrently(printer.print(id, follow=True)))
            found, tasks = await anext(results)
    for task in tasks:
        await printer.print(task.id, follow=False)
    if found.verdict == "stable":
        return 0
    warn(f"The run failed: {found.why}")
    return next((exit_code(task) for task in tasks if task.id == found.failing_task), 1) or 1


class _Printer:
    """Prints a task's log. If the same log is requested again, the lines that were already printed are skipped."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._printed: Counter[tuple[str, str]] = Counter()

    async def print(self, task: str, *, follow: bool) -> None:
        seen: Counter[tuple[str, str]] = Counter()
        with suppress(PyswarmError):  # the exit code matters more than a log that its node cannot deliver
            async for message in log_lines(self._client, LogsRequest(tasks=(task,), follow=follow)):
                key = task, message.stream
                seen[key] += not message.warning
                if seen[key] > self._printed[key]:
                    self._printed[key] = seen[key]
                    click.echo(message.data, nl=False, err=message.stream == "stderr")
