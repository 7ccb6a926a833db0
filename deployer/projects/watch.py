"""Syncs, rebuilds or restarts a project's services when files change (hot reload): the work of `watch`."""

import logging
import os
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Protocol

from deployer.file_watch import new_tree
from deployer.projects import specs as local
from deployer.projects.apply import apply
from deployer.projects.containers import containers, desired_count, short_name, stage
from deployer.projects.options import UpOptions
from deployer.projects.plan.starts import restart_of
from deployer.projects.scope import Scope
from deployer.projects.sync import run_command, sync_files
from deployer.projects.up import bring_up
from deployer.projects.watch_rules import PendingActions, Rule, plan
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.concurrency import within
lazy from compose.convert import StackSpecs
lazy from pyswarm.objects import Service, Task

log = logging.getLogger(__name__)

_START_TIMEOUT = 30.0


class WatchDisplay(Protocol):
    """Receives the progress of a `Watcher`."""

    def enabled(self) -> None: ...
    def would_apply(self, work: PendingActions) -> None: ...
    def syncing(self, work: PendingActions) -> None: ...
    def command_output(self, stdout: bytes, stderr: bytes) -> None: ...
    def restarting(self, service: str) -> None: ...
    def restarted(self, service: str) -> None: ...
    def rebuilding(self, service: str) -> None: ...
    def rebuilt(self, service: str) -> None: ...


class Watcher:
    """Applies file changes to the services of one project."""

    def __init__(
        self,
        scope: Scope,
        specs: StackSpecs,
        rules: Sequence[Rule],
        display: WatchDisplay,
        *,
        guard: Callable[[Scope], None],
        quiet: bool,
    ) -> None:
        """`guard` runs before each change, and raises an error to prevent it. `quiet` hides the output of builds."""
        self._scope = scope
        self._specs = specs
        self._rules = rules
        self._display = display
        self._guard = guard
        self._quiet = quiet

    async def run(self) -> None:
        """Watch for changes until cancelled."""
        with closing(new_tree({rule.path for rule in self._rules})) as tree:
            await self._initial()
            self._display.enabled()
            while True:
                actions = plan(self._rules, await tree.batch())
                for work in actions:
                    try:
                        await self._act(work)
                    except PyswarmError as error:
                        self._scope.display.warn(f"{work.service}: {error}")
                if actions:
                    log.debug("batch complete: %s", actions)

    async def _initial(self) -> None:
        """Perform the first sync for rules with `initial_sync`, once their containers are running."""
        names = sorted({rule.service for rule in self._rules if rule.initial})
        await self._scope.refresh()
        await self._wait_for_start(names)
        paths = [
            str(Path(folder) / name)
            for rule in self._rules
            if rule.initial and rule.action.startswith("sync")
            for folder, _, files in os.walk(rule.path)
            for name in files
        ]
        for work in plan([rule for rule in self._rules if rule.initial], paths):
            await self._copy(work)

    async def _wait_for_start(self, names: Sequence[str]) -> None:
        while any(self._is_starting(name) for name in names):
            await self._scope.await_snapshot()

    async def _act(self, work: PendingActions) -> None:
        if self._scope.options.dry_run:
            self._display.would_apply(work)
            return
        await self._scope.refresh()
        self._guard(self._scope)
        if work.rebuild:
            await self._rebuild(work.service)
            return
        # A starting container would miss the change. One that cannot start must not hold up later changes.
        await within(_START_TIMEOUT, self._wait_for_start([work.service]))
        await self._copy(work)
        for command in work.commands:
            for task in self._tasks(work.service):
                code, printed, errors = await run_command(self._scope.client, task.id, command)
                self._display.command_output(printed, errors)
                if code:
                    self._scope.display.warn(f"{work.service}: {' '.join(command)}: exit code {code}")
        if work.restart:
            self._display.restarting(work.service)
            services = self._services(work.service)
            await apply(self._scope, [restart_of(self._scope.observed, services, None, rereads_files=False)])
            self._display.restarted(work.service)

    def _services(self, name: str) -> list[Service]:
        return [each for each in self._scope.observed.chosen(()) if short_name(each) == name]

    def _tasks(self, name: str) -> list[Task]:
        found = containers(self._services(name), self._scope.tasks)
        return [each.task for each in found if each.is_running]

    def _is_starting(self, name: str) -> bool:
        """Return whether a container of the service is still starting."""
        services = self._services(name)
        found = containers(services, self._scope.tasks)
        return any(stage(each.task) == "waiting" for each in found) or (
            not found and any(map(desired_count, services))
        )

    async def _copy(self, work: PendingActions) -> None:
        if not work.copies:
            return
        self._display.syncing(work)
        for task in self._tasks(work.service):
            await sync_files(self._scope.client, task.id, work.copies)

    async def _rebuild(self, name: str) -> None:
        self._display.rebuilding(name)
        running = next((service.spec.mode.replicas for service in self._services(name)), 1)
        up_options = UpOptions(
            build=True, quiet_build=self._quiet, quiet_pull=True, scales=(f"{name}={running}",)
        )
        await bring_up(self._scope, local.select_services(self._specs, [name]), up_options)
        self._display.rebuilt(name)
