"""`pyswarm compose up` in the foreground: streams all logs until every container has exited or the user presses Ctrl-C.

The first Ctrl-C (or SIGTERM) stops the services as `compose stop` does; the second kills their processes."""

import asyncio
from collections.abc import Awaitable, Sequence
from typing import Any, Literal

import click

from cli.compose.display import coloured
from cli.compose.logs import LogFollower, Printer
from cli.compose.scope import note
from cli.signals import INTERRUPTS, handling
from deployer.projects.apply import apply
from deployer.projects.containers import (
    Container,
    container_of,
    containers,
    exit_code,
    short_name,
    slots,
)
from deployer.projects.plan.stops import stop_of
from deployer.projects.scope import Scope
from deployer.projects.startup import check_dependency
from deployer.projects.steps import Start
from deployer.projects.stopping import signal_tasks
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.docker.container_state import began
from pyswarm.logs.ordering import lines_of
from pyswarm.objects import Service, alive
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.rules.tasks.restarts import followed
from pyswarm.rules.tasks.up_to_date import up_to_date

INTERRUPTED = 130
MARGIN = 1.0
"""Logs are requested from this many seconds before the command started, in case a node's clock is behind this
machine's."""


class Foreground:
    """Runs `compose up` in the foreground: streams the logs, reports exits and handles Ctrl-C."""

    def __init__(
        self,
        scope: Scope,
        start: Start,
        shown: Sequence[str],
        *,
        since: float,
        prefix: bool = True,
        monochrome: bool = False,
        timestamps: bool = False,
        abort: Literal["", "exit", "failure"] = "",
        code_from: str = "",
        grace: float | None = None,
        named: Sequence[str] = (),
    ) -> None:
        self._named = named
        """The services on the command line. If there are any, Ctrl-C and an abort leave their dependencies running."""
        self._scope = scope
        self._start = start
        self._shown = frozenset(shown)
        chosen = named or shown
        self._watched = frozenset((*chosen, code_from) if chosen else map(short_name, start.services))
        """The services whose exits end the command. The others, such as an unattached migration, may come and go."""
        self._since = since - MARGIN
        self._abort = abort
        self._exit_code_from = code_from
        self._grace = grace
        self._logged = [service for service in self._services() if short_name(service) in self._shown]
        self._printer = Printer(
            self._logged,
            prefix=prefix,
            colours=coloured() and not monochrome,
            timestamps=timestamps,
            split_streams=True,
        )
        earlier = (task for task in scope.tasks if task.status.timestamp < self._since)
        self._printed_hooks = {(task.id, result) for task in earlier for result in task.status.hooks}
        self._interrupts = 0
        self._interrupted = asyncio.Event()
        self._exited: set[str] = {task.id for task in scope.tasks if not alive(task.status.state)}
        """The ids of the tasks whose exit was seen, or came before this command's starts."""
        self._started_at: dict[str, float] = {}
        """By task id. Another time means that a command has restarted the container."""
        self._abort_cause: tuple[Container, int] | None = None
        """The container whose exit causes the others to be stopped, and its exit code."""

    async def run(self, *work: Awaitable[None]) -> int:
        """Stream the logs until the containers exit, and return the exit code.

        `work` are coroutines, such as the file watcher, that run concurrently and keep the command running
        even if no container is left. If one of them fails, its error is raised.
        """
        shown = self._logged
        request = LogsRequest(services=tuple(each.id for each in shown), follow=True, since=self._since)
        log = LogFollower(self._scope.client, request, self._printer.write)
        with handling(INTERRUPTS, lambda _: self._interrupt()):
            following = [log.follow()] if shown else []
            async with run_concurrently(*following, *work) as running:
                await asyncio.sleep(0)  # lets the file watcher begin, since scripts wait for the next line
                if shown:
                    names = (
                        f"{short_name(each)}-{slot}" for each in shown for slot in range(1, slots(each) + 1)
                    )
                    click.echo(f"Attaching to {', '.join(names)}")
                await self._watch(running, keep_running=bool(work))
                if shown:
                    await log.drain(1.2)
                return self._code()

    def _services(self) -> list[Service]:
        return [service for service in self._scope.services if service.id in self._start.members]

    def _interrupt(self) -> None:
        self._interrupts += 1
        self._interrupted.set()

    async def _watch(self, running: Sequence[asyncio.Future[None]], *, keep_running: bool) -> None:
        """Start the containers, and report their exits until `compose up` should end.

        On Ctrl-C, or when a container's exit triggers an option such as --abort-on-container-exit, stop the services
        and return. Unless `keep_running` is set, also return once every watched container has exited for good.
        """
        async with run_concurrently(apply(self._scope, [self._start])) as (starting,):
            while not self._interrupts:
                self._print_hook_output()
                all_exited = self._report_exits()
                if self._abort_cause is not None:
                    break
                for work in (starting, *running):
                    if work.done():
                        work.result()
                if all_exited and starting.done() and not keep_running:
                    return
                await self._tick(starting)
        if self._abort_cause is None:
            click.echo("\nGracefully stopping... (press Ctrl+C again to force)", err=True)
            await self._stop()
            return
        click.echo("Aborting on container exit...", err=True)
        try:
            self._check_dependents(self._abort_cause[0])
        finally:
            await self._stop()

    def _check_dependents(self, exited: Container) -> None:
        """Raise NotStarted if this exit has failed the condition of a service that has not started yet."""
        for member in self._start.members.values():
            if self._scope.latest(member.service).spec.stopped:
                for dependency in member.conditions:
                    if dependency.required and dependency.service == exited.task.service_name:
                        check_dependency(dependency, exited, self._scope.tasks, self._scope.clock.now())

    async def _tick(self, starting: asyncio.Future[Any]) -> None:
        """Wait for a new snapshot, for Ctrl-C, or for the end of the starts."""
        async with run_concurrently(self._scope.await_snapshot(), self._interrupted.wait()) as (
            snapshot,
            pressed,
        ):
            await until_first(snapshot, pressed, *([] if starting.done() else [starting]))
            if snapshot.done():
                snapshot.result()
        self._interrupted.clear()

    def _print_hook_output(self) -> None:
        """Print the output of the `post_start` and `pre_stop` hooks that have ended. It is not part of the logs."""
        for container in containers(self._logged, self._scope.tasks):
            task = container.task
            for result in task.status.hooks:
                if result.output and (task.id, result) not in self._printed_hooks:
                    self._printed_hooks.add((task.id, result))
                    nanos = int(self._scope.clock.now() * 1e9)
                    output = LogMessage(
                        task_id=task.id,
                        service_id=task.service_id,
                        slot=task.slot,
                        nanos=nanos,
                        data=result.output.encode(),
                    )
                    self._printer.write(lines_of(output))

    def _report_exits(self) -> bool:
        """Report the containers that exited since the last check, and return whether all watched ones have."""
        services = self._services()
        selected = containers(services, self._scope.tasks)
        restarted = [
            container_of(service, task)
            for service in services
            for task in self._scope.tasks
            if task.service_id == service.id and up_to_date(service, task) and followed(task, service)
        ]
        for container in (*restarted, *selected):
            task, status = container.task, container.task.status
            if status.started_at and self._started_at.get(task.id, status.started_at) != status.started_at:
                self._report_exit(container, status.previous_exit_code)
            if status.started_at:
                self._started_at[task.id] = status.started_at
            if began(status) and not alive(status.state) and task.id not in self._exited:
                self._exited.add(task.id)
                self._report_exit(container, exit_code(task))
        return all(each.has_finished for each in selected if each.service in self._watched)

    def _report_exit(self, container: Container, code: int) -> None:
        click.echo(f"{container.short} exited with code {code}")
        aborts = self._abort == "exit" or (self._abort == "failure" and code != 0)
        if aborts and self._abort_cause is None and container.service in self._watched:
            self._abort_cause = (container, code)

    async def _stop(self) -> None:
        """Stop the named services, or all, and kill them if Ctrl-C is pressed again."""
        names, handled = self._named, min(self._interrupts, 1)
        await self._scope.refresh()
        services = [service for service in self._services() if not names or short_name(service) in names]
        exited = [
            container for container in containers(services, self._scope.tasks) if container.has_finished
        ]
        async with run_concurrently(
            apply(self._scope, [stop_of(self._scope.observed, services, self._grace)])
        ) as (stopping,):
            while not stopping.done():
                self._interrupted.clear()
                if self._interrupts > handled:
                    handled = self._interrupts
                    click.echo("Killing...", err=True)
                    await self._kill([service.id for service in services])
                async with run_concurrently(self._interrupted.wait()) as (pressed,):
                    await until_first(stopping, pressed)
            failures = stopping.result().hook_failures
        for container in exited:
            self._scope.report("Container", container.name, "Stopped")
        self._print_hook_output()
        for failure in failures:
            note(failure)

    async def _kill(self, ids: Sequence[str]) -> None:
        tasks = await self._scope.client.tasks(self._scope.label)
        live_tasks = [task for task in tasks if task.service_id in ids and alive(task.status.state)]
        await signal_tasks(self._scope, live_tasks, "SIGKILL")

    def _code(self) -> int:
        """Return the exit code of `compose up`.

        With --exit-code-from, it is that service's exit code. Otherwise it is the code of the container whose exit
        stopped the others (as with --abort-on-container-exit), or else `INTERRUPTED` after Ctrl-C, or else 0.
        """
        if self._abort_cause is not None and self._exit_code_from in ("", self._abort_cause[0].service):
            return self._abort_cause[1]
        if self._exit_code_from:
            codes = [
                exit_code(container.task)
                for container in containers(self._scope.services, self._scope.tasks)
                if container.service == self._exit_code_from and container.task.status.exit_code is not None
            ]
            return codes[0] if codes else (INTERRUPTED if self._interrupts else 143)
        return INTERRUPTED if self._interrupts else 0
