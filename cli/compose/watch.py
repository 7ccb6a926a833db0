"""`pyswarm compose watch`: syncs, rebuilds or restarts services when files change (hot reload), following
`develop.watch`.

inotify reports the changed paths. After a short quiet period they are matched against the rules, and each service gets
the strongest action that its rules request: rebuild, then restart, then sync."""

from __future__ import annotations

import asyncio
import contextlib
import io
import logging
import os
import posixpath
import signal
import sys
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, TYPE_CHECKING, Literal

import click

from cli.compose.changed_files import is_temporary, new_tree
from cli.compose.session import ComposeCommand, in_project, note, specs_of
from cli.compose.stack_guard import refuse_stack
from cli.exec_streams import output
from deployer.projects import specs as local
from deployer.projects.apply import apply
from deployer.projects.containers import containers, desired_count, short_name, stage
from deployer.projects.options import UpOptions
from deployer.projects.plan.starts import restart_of
from deployer.projects.scope import Scope
from deployer.projects.up import bring_up
from deployer.projects.wait import wait_until_started
from pyswarm.concurrency import within
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.generated_values import refuse_placeholders
from pyswarm.images.dockerignore import Pattern, excluded, ignored_by
from pyswarm.objects import Task

if TYPE_CHECKING:
    from compose.convert import StackSpecs
    from compose.project import Project
    from pyswarm.objects import Service, Task

log = logging.getLogger(__name__)

_ACTIONS = ("sync", "rebuild", "restart", "sync+restart", "sync+exec")
_START_TIMEOUT = 30.0
Patterns = Sequence[tuple[Pattern, bool]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """One entry of `develop.watch`."""

    service: str
    path: str
    """Absolute path of a directory or a file."""
    action: Literal["sync", "rebuild", "restart", "sync+restart", "sync+exec"]
    target: str = ""
    ignore: Patterns = ()
    """Patterns relative to `path`."""
    include: Patterns = ()
    command: tuple[str, ...] = ()
    """The command for sync+exec."""
    initial: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingActions:
    """The actions that one service needs after some changes."""

    service: str
    rebuild: bool = False
    restart: bool = False
    copies: tuple[tuple[str, str], ...] = ()
    """Pairs of (local path, container path). If the local path was deleted, the container path is deleted too."""
    commands: tuple[tuple[str, ...], ...] = ()


def rules(project: Project, names: Sequence[str] = ()) -> list[Rule]:
    """Return the watch rules of these services, or of all. Raises Invalid if there are none or one is invalid."""
    for name in names:
        local.checked(project, name)
    found: list[Rule] = []
    for name, service in sorted(project.services.items()):
        if (names and name not in names) or service.develop is None:
            continue
        context = service.build.context if service.build is not None else ""
        for index, each in enumerate(service.develop.watch):
            field_path = f"services.{name}.develop.watch[{index}]"
            if each.action not in _ACTIONS:
                raise Invalid(f"{field_path}.action: {each.action!r} is not one of {', '.join(_ACTIONS)}")
            if each.action.startswith("sync") and not each.target:
                raise Invalid(f"{field_path}: {each.action} needs a target: the path in the container")
            if each.action == "rebuild" and service.build is None:
                raise Invalid(f"{field_path}: rebuild needs a build section in service {name}")
            if each.action == "sync+exec" and (each.exec is None or not each.exec.command):
                raise Invalid(f"{field_path}: sync+exec needs exec.command")
            has_old_initial_sync = each.extensions.get("x-initialSync") is True
            if has_old_initial_sync:
                note(f"{field_path}: `x-initialSync` is deprecated: rename it to `initial_sync`")
            path = os.path.normpath(Path(project.directory) / each.path)
            found.append(
                Rule(
                    service=name,
                    path=path,
                    action=each.action,  # pyright: ignore[reportArgumentType]  # checked above
                    target=each.target,
                    ignore=(*_docker_ignore(context, path), *ignored_by(each.ignore)),
                    include=ignored_by(each.include),
                    command=tuple(each.exec.command or ()) if each.exec is not None else (),
                    initial=each.initial_sync or has_old_initial_sync,
                )
            )
    if not found:
        raise Invalid("none of the selected services is configured for watch: add a develop.watch section")
    return found


def _docker_ignore(context: str, path: str) -> Patterns:
    """Return the build context's `.dockerignore` patterns for a `develop.watch` rule that watches `path`.

    The patterns are relative to the context directory, so none are returned unless `path` is that directory.
    """
    file = Path(context) / ".dockerignore" if context.startswith("/") else None
    if file is None or os.path.normpath(context) != path or not file.is_file():
        return ()
    return ignored_by(file.read_text(errors="replace").splitlines())


def matched(rule: Rule, path: str) -> str | None:
    """Match a changed file against a `develop.watch` rule. Returns `path` relative to `rule.path` ("." if the two are
    the same), or None if the rule does not apply to the file."""
    relative = os.path.relpath(path, rule.path)
    if relative.startswith(".."):
        return None
    if is_temporary(path):
        return None
    if relative != ".":
        if excluded(relative, rule.ignore) or Path(relative).parts[0] == ".git":
            return None
        if rule.include and not excluded(relative, rule.include):
            return None
    return relative


def plan(rules: Sequence[Rule], paths: Iterable[str]) -> list[PendingActions]:
    """Return one PendingActions per service affected by the changed paths, sorted by service name. If several rules of
    a service match a path, the first wins."""
    actions: dict[str, dict[str, Rule]] = {}
    for path in sorted(set(paths)):
        for rule in rules:
            if matched(rule, path) is None:
                continue
            actions.setdefault(rule.service, {}).setdefault(path, rule)
    return [_pending_actions(service, actions[service]) for service in sorted(actions)]


def _pending_actions(service: str, changed: Mapping[str, Rule]) -> PendingActions:
    if any(rule.action == "rebuild" for rule in changed.values()):
        return PendingActions(service=service, rebuild=True)
    copies: list[tuple[str, str]] = []
    for path, rule in changed.items():
        if rule.action.startswith("sync"):
            relative = matched(rule, path) or "."
            target = rule.target if relative == "." else posixpath.join(rule.target, *Path(relative).parts)
            copies.append((path, target))
    commands = dict.fromkeys(rule.command for rule in changed.values() if rule.action == "sync+exec")
    return PendingActions(
        service=service,
        restart=any(rule.action.endswith("restart") for rule in changed.values()),
        copies=tuple(copies),
        commands=tuple(commands),
    )


# --------------------------------------------------------------------------------- applying changes


class Watcher:
    """Applies file changes to the services of one project."""

    def __init__(self, scope: Scope, specs: StackSpecs, found: Sequence[Rule], quiet: bool) -> None:
        self._scope = scope
        self._specs = specs
        self._rules = found
        self._quiet = quiet

    async def run(self) -> None:
        tree = new_tree({rule.path for rule in self._rules})
        try:
            await self._initial()
            click.echo("Watch enabled", err=True)
            while True:
                actions = plan(self._rules, await tree.batch())
                for work in actions:
                    try:
                        await self._act(work)
                    except PyswarmError as error:
                        note(f"{work.service}: {error}")
                if actions:
                    log.debug("batch complete: %s", actions)
        finally:
            tree.close()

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
            await self._scope.wait_for_change()
            await self._scope.refresh()

    async def _act(self, work: PendingActions) -> None:
        if self._scope.options.dry_run:
            click.echo(f"DRY-RUN MODE - {work}", err=True)
            return
        await self._scope.refresh()
        refuse_stack(self._scope)  # it may have been deployed as one since the watch began
        if work.rebuild:
            await self._rebuild(work.service)
            return
        # A starting container would miss the change. One that cannot start must not hold up later changes.
        await within(_START_TIMEOUT, self._wait_for_start([work.service]))
        await self._copy(work)
        for command in work.commands:
            for task in self._tasks(work.service):
                code, printed, errors = await output(self._scope.client, task.id, command)
                click.echo(printed.decode(errors="replace"), nl=False)
                click.echo(errors.decode(errors="replace"), nl=False, err=True)
                if code:
                    note(f"{work.service}: {' '.join(command)}: exit code {code}")
        if work.restart:
            click.echo(f'Restarting service "{work.service}" after changes were detected...', err=True)
            services = self._services(work.service)
            await apply(self._scope, [restart_of(self._scope.observed, services, None, rereads_files=False)])
            click.echo(f'service(s) ["{work.service}"] restarted', err=True)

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
        click.echo(
            f'Syncing service "{work.service}" after {len(work.copies)} changes were detected', err=True
        )
        gone = [
            container_path for local_path, container_path in work.copies if not os.path.lexists(local_path)
        ]
        for task in self._tasks(work.service):
            with archive(work.copies) as file:
                await unpack(self._scope, task, file, "/")
            if gone:
                code, _, errors = await output(self._scope.client, task.id, ("rm", "-rf", "--", *gone))
                if code:
                    raise CopyFailed(f"rm failed in the container: {errors.decode(errors='replace').strip()}")

    async def _rebuild(self, name: str) -> None:
        click.echo(f'Rebuilding service(s) ["{name}"] after changes were detected...', err=True)
        running = next((service.spec.mode.replicas for service in self._services(name)), 1)
        up_options = UpOptions(
            build=True, quiet_build=self._quiet, quiet_pull=True, scales=(f"{name}={running}",)
        )
        ids = await bring_up(self._scope, local.select_services(self._specs, [name]), up_options)
        await wait_until_started(self._scope, ids)
        click.echo(f'service(s) ["{name}"] successfully built and recreated', err=True)


def archive(copies: Sequence[tuple[str, str]]) -> IO[bytes]:
    """Pack the paths that still exist into a tar archive, owned by root, to be unpacked at /."""
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as tar:
        for local_path, container_path in copies:
            if not os.path.lexists(local_path):
                continue
            try:
                info = owned_by_root(tar.gettarinfo(local_path, arcname=container_path.lstrip("/")))
                if info.isreg():
                    with open(local_path, "rb") as data:
                        tar.addfile(info, data)
                else:
                    tar.addfile(info)
            except FileNotFoundError:
                continue
    file.seek(0)
    return file


async def watching(
    scope: Scope, specs: StackSpecs, names: Sequence[str] = (), *, quiet: bool = False
) -> None:
    """Watch for changes until cancelled."""
    await Watcher(scope, specs, rules(scope.observed.loaded(), names), quiet).run()


@click.command(cls=ComposeCommand)
@click.option("--no-up", is_flag=True, help="Do not build & start services before watching.")
@click.option(
    "--prune/--no-prune", default=False, help="Ignored: use `pyswarm image prune` to remove dangling images."
)
@click.option("--quiet", is_flag=True, help="Hide build output.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(needed=True, creates=True)
async def watch(scope: Scope, no_up: bool, prune: bool, quiet: bool, names: tuple[str, ...]) -> None:
    """Watch build context for service and rebuild/refresh containers when files are updated."""
    if prune:
        note("--prune has no effect: `pyswarm image prune` removes dangling images")
    project = scope.observed.loaded()
    found = rules(project, names)
    specs = specs_of(project)
    refuse_placeholders(specs)
    if not no_up:
        wanted = local.select_services(specs, local.closure(project, names)) if names else specs
        ids = await bring_up(scope, wanted, UpOptions(quiet_build=quiet, quiet_pull=True))
        await wait_until_started(scope, ids)
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, _exit_now)
    await Watcher(scope, specs, found, quiet).run()


def _exit_now() -> None:
    """Exit immediately on Ctrl-C, even during a cluster operation. There is nothing to undo."""
    with contextlib.suppress(OSError):
        sys.stderr.write("\n")
        sys.stderr.flush()
    os._exit(130)


class CopyFailed(PyswarmError):
    """tar failed in the container. The message is its error output."""


def owned_by_root(info: tarfile.TarInfo) -> tarfile.TarInfo:
    """Make a tar entry owned by root, as Docker Compose does without --archive."""
    info.uid = info.gid = 0
    info.uname = info.gname = ""
    return info


async def unpack(scope: Scope, task: Task, archive: IO[bytes], directory: str) -> None:
    """Unpack an archive in a directory of a container. Raises CopyFailed."""
    code, _, errors = await output(scope.client, task.id, ("tar", "-xf", "-", "-C", directory), stdin=archive)
    if code:
        raise CopyFailed(
            f"tar failed in the container: {errors.decode(errors='replace').strip() or f'exit code {code}'}"
        )
